#!/usr/bin/env python3
"""Checks that what worked in Tandem's releases works with VALIDATOR. docs/testing.md explains the method."""

import argparse
import os
import re
import shutil
import signal
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True

from cases import run_cases
from session import Session, Stuck

HERE = Path(__file__).resolve().parent
CANNOT_RUN = 77
# A release's file keeps only what this many runs have in common, so that it does not depend on timing.
RECORDING_RUNS = 3


def observe(validator: Path, expected: set[str]) -> set[str]:
    """Runs all cases, and returns what was seen. The folder stays if something expected was not seen."""
    folder = Path(tempfile.mkdtemp(prefix="tandem-older-"))
    session = Session(validator, folder, expected)
    try:
        run_cases(session)
    except Stuck as stuck:
        sys.exit(f"ci/older: {validator}: {stuck}; the logs are in {folder}")
    finally:
        session.close()
    if expected <= session.seen:
        shutil.rmtree(folder)
    else:
        print(f"The output of every case is in {folder}/cases.log")
    return session.seen


def record(validator: Path) -> set[str]:
    facts = set.intersection(*(observe(validator, set()) for _ in range(RECORDING_RUNS)))
    # A field's type, or a field within it, already says that the field exists.
    implied = {parent[1] for fact in facts if (parent := re.fullmatch(r"(.*\t[.[].*)(:\w+|\.[^.:[]+|\[])", fact))}
    return facts - implied


def read_facts(file: Path) -> set[str]:
    """Reads a file in which each case is followed by its facts, which are indented."""
    facts: set[str] = set()
    case = ""
    for line in file.read_text().splitlines():
        if line.startswith(" "):
            facts.update(f"{case}\t{fact}" for fact in line.split())
        elif line and not line.startswith("#"):
            case = line
    return facts


def format_facts(facts: set[str]) -> str:
    lines: list[str] = []
    last_case = None
    for case, fact in sorted(entry.split("\t") for entry in facts):
        if case != last_case:
            lines += [case, " "]
        elif len(lines[-1]) + len(fact) >= 120:
            lines.append(" ")
        lines[-1] += f" {fact}"
        last_case = case
    return "\n".join(lines)


def check(validator: Path) -> int:
    releases = {file.stem: read_facts(file) for file in sorted((HERE / "releases").glob("*.txt"))}
    if older := os.environ.get("TANDEM_OLDER"):
        releases[older] = record(executable(older))
    seen = observe(validator, set().union(*releases.values()))
    status = 0
    for name, facts in releases.items():
        broken = facts - seen
        print(f"{name}: {len(facts & seen)} facts hold, {len(broken)} are broken")
        if broken:
            print(format_facts(broken))
            status = 1
    return status


def executable(name: str) -> Path:
    path = Path(name).resolve()
    if not path.is_file() or not os.access(path, os.X_OK):
        print(f"ci/older: {name} is not an executable file", file=sys.stderr)
        sys.exit(2)
    return path


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, epilog="TANDEM_OLDER may name one more version's binary.")
    parser.add_argument("validator", metavar="VALIDATOR", help="the validator binary")
    parser.add_argument("--record", action="store_true", help="print VALIDATOR's file for ci/older/releases instead")
    args = parser.parse_args()
    validator = executable(args.validator)
    if not shutil.which("etcd"):
        print("etcd is not installed; scripts/install-deps installs it")
        return CANNOT_RUN
    # This lets `observe` stop the processes that it started.
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    if args.record:
        print(format_facts(record(validator)))
        return 0
    return check(validator)


if __name__ == "__main__":
    sys.exit(main())
