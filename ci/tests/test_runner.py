"""Tests the control flow of ci/test in a scratch tree, where every command that it calls is a stand-in."""

import os
import shutil
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

CI = Path(__file__).resolve().parent.parent
COMMANDS = [
    "bin/cargo",
    "bin/python3",
    "ci/alerts/run",
    "ci/dashboard/run",
    "ci/faults/run",
    "ci/guide/run",
    "ci/interop/run",
    "ci/lint/run",
    "ci/pair/run",
    "ci/simd-backends",
    "scripts/install-deps",
    "target/debug/validator",
]
# A stand-in records its call and then runs $BEHAVIOUR, in which `await TEXT` waits until the record contains TEXT.
STAND_IN = """#!/usr/bin/env bash
call="${0#"$TREE"/} $*"
echo "$call" >>"$TREE/calls"
await() {
  for _ in $(seq 1200); do grep -qF "$1" "$TREE/calls" && return; sleep 0.05; done
  exit 99
}
eval "$BEHAVIOUR"
"""
SYSTEM_TOOLS = "bash cat chrt dirname env grep mktemp nice paste realpath renice rm seq sleep touch uname wc"


class RunnerTest(unittest.TestCase):
    def setUp(self):
        self.tree = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        for command in COMMANDS:
            self.write(command, STAND_IN)
        self.write("scripts/prove-deps", "#!/bin/sh\nexit 1\n")
        self.write("ci/test", (CI / "test").read_text())
        self.write("calls", "")
        for tool in SYSTEM_TOOLS.split():
            (self.tree / "bin" / tool).symlink_to(shutil.which(tool))

    def write(self, name, text):
        path = self.tree / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def start(self, *arguments, behaviour=""):
        return subprocess.Popen(
            [self.tree / "ci/test", *arguments],
            env={"PATH": str(self.tree / "bin"), "TREE": str(self.tree), "BEHAVIOUR": behaviour},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
            # This test may itself run with SIGINT ignored, which a child would inherit.
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509 (there are no threads)
        )

    def run_ci(self, *arguments, behaviour="", status=0):
        process = self.start(*arguments, behaviour=behaviour)
        output, _ = process.communicate(timeout=300)
        self.assertEqual(process.returncode, status, output)
        self.assertEqual("== done" in output, status == 0 and "--help" not in arguments, output)
        return output

    def calls(self):
        return (self.tree / "calls").read_text()

    def test_the_full_run_calls_every_check(self):
        self.run_ci()
        for call in [*COMMANDS, "cargo fmt", "xtask tidy", "cargo deny", "cargo build", "nextest run", "--mutants"]:
            self.assertIn(call, self.calls())

    def test_the_quick_run_leaves_out_the_slow_steps(self):
        self.run_ci("--quick")
        for call in ["cargo fmt", "ci/lint/run", "xtask tidy", "cargo build", "nextest run"]:
            self.assertIn(call, self.calls())
        for call in ["validator", "deny", "--mutants", "alerts"]:
            self.assertNotIn(call, self.calls())

    def test_a_named_step_runs_with_only_what_it_needs(self):
        self.run_ci("guide", "tidy")
        calls = [call.split()[:2] for call in self.calls().splitlines()]
        validator = str(self.tree / "target/debug/validator")
        self.assertEqual(calls, [["bin/cargo", "xtask"], ["bin/cargo", "build"], ["ci/guide/run", validator]])

    def test_the_full_run_plays_faults_on_loopback_and_in_two_cities(self):
        self.run_ci()
        faults = [call for call in self.calls().splitlines() if call.startswith("ci/faults/run")]
        self.assertEqual(["--two-cities" in call for call in faults], [False, False, True])

    def test_help_and_unknown_arguments_run_nothing(self):
        self.assertIn("demo-tower", self.run_ci("--help"))
        for argument in ["--fast", "tset", ""]:
            self.assertIn("no step or option", self.run_ci("tidy", argument, status=2))
        self.assertEqual(self.calls(), "")

    def test_background_steps_overlap_the_build_but_not_the_tests(self):
        self.run_ci(
            behaviour="""case $call in
              *'cargo build'*) await 'cargo deny'; echo 'build ended' >>"$TREE/calls" ;;
              *'cargo deny'*) await 'build ended'; sleep 0.3; echo 'deny ended' >>"$TREE/calls" ;;
            esac"""
        )
        self.assertLess(self.calls().index("deny ended"), self.calls().index("nextest run"))

    def test_cluster_steps_overlap_and_the_background_yields_to_the_foreground(self):
        self.run_ci(
            "faults",
            "guide",
            behaviour="""case $call in
              ci/faults*) echo "faults at $(nice)" >>"$TREE/calls"; await 'guide at' ;;
              ci/guide*) echo "guide at $(nice)" >>"$TREE/calls"; await 'faults at' ;;
            esac""",
        )
        self.assertIn(f"faults at {os.nice(0)}\n", self.calls())
        self.assertIn(f"guide at {min(os.nice(0) + 5, 19)}\n", self.calls())

    def test_a_failing_background_step_fails_the_run_and_shows_its_output(self):
        output = self.run_ci(behaviour="[[ $call != *'cargo deny'* ]] || { echo banned >&2; exit 3; }", status=1)
        self.assertIn("banned", output.split("== passed steps")[1])
        self.assertIn("== FAILED: deny", output)
        self.assertNotIn("nextest run", self.calls())

    def test_a_step_ends_at_its_first_failing_command(self):
        for step, failing, later in [("format", "fmt --all", "conformance"), ("pair", "validator book", "readme")]:
            output = self.run_ci(step, behaviour=f"[[ $call != *'{failing}'* ]]", status=1)
            self.assertIn(f"== FAILED: {step}", output)
            self.assertNotIn(later, self.calls())

    def test_a_failing_build_stops_the_run(self):
        self.assertIn("== FAILED: build", self.run_ci(behaviour="[[ $call != *'cargo build'* ]]", status=1))
        self.assertNotIn("nextest run", self.calls())

    def test_tools_are_installed_without_the_clippy_wrapper(self):
        self.run_ci(
            "--quick",
            behaviour="""case $call in
              *'cargo install'*) [[ -z ${RUSTC_WORKSPACE_WRAPPER:-} ]] ;;
              *'cargo build'*) [[ $RUSTC_WORKSPACE_WRAPPER == */ci/compile-and-lint ]] ;;
            esac""",
        )
        self.assertIn("cargo-nextest --version", self.calls())

    @unittest.skipUnless(os.uname().machine == "x86_64", "the SIMD backends exist only on x86-64")
    def test_simd_backends_are_reported_only_on_the_evidence_of_a_test(self):
        self.write("ci/simd-backends", (CI / "simd-backends").read_text())
        lines = "echo 'SIMD backend lattice-hash-avx2: ran'; echo 'SIMD backend turbine-shuffle-avx512: skipped'"
        output = self.run_ci("simd", behaviour=lines, status=1)
        self.assertIn("ran     lattice-hash-avx2", output)
        self.assertIn("SKIPPED turbine-shuffle-avx512", output)
        self.assertIn("no test reported on the backend ed25519-field-avx2", output)

    def test_ctrl_c_ends_the_background_steps_too(self):
        process = self.start("format", "build", behaviour="exec sleep 600")
        deadline = time.monotonic() + 60
        while self.calls().count("\n") < 2 and time.monotonic() < deadline:
            time.sleep(0.05)
        os.killpg(process.pid, signal.SIGINT)
        # The output ends only when every process that inherited it has ended.
        process.communicate(timeout=60)
        self.assertEqual(process.returncode, 130)
