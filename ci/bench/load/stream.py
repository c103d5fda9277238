#!/usr/bin/env python3
"""Measures what the gRPC stream costs a voter under the mainnet-shaped load. `run` prepares what this needs.

  stream.py MODE [RATE [SECONDS]]

off: no --grpc-port. on: nobody subscribes. one: one unfiltered subscriber. crowd: 4 unfiltered, 100 filtered and 100
stalled subscribers. stopped: the stream stage's thread is stopped. $SUBSCRIBERS is the example of tandem-grpc.
"""
from __future__ import annotations

import ctypes
import json
import os
import subprocess
import sys
import time

from bench import ACCOUNTS, FIRST_SLOT, SENDER, WARM_UP_S, Line, save
from defi import REPLAY_THREADS, last_shred_times, quantiles, start_follower, start_leader, vote_times
from node import WORK, Node
from store import pair_flags

GRPC_PORT = 30_503
MEMORY_MB = 256
SUBSCRIBERS = {"one": ["1", "0", "0"], "crowd": ["4", "100", "100"]}
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207


def send(leader: Node, rate: float, seconds: float) -> None:
    identity = leader.keys / "identity-0.json"
    command = [SENDER, "send", "mainnet", leader.rpc_port, seconds, rate, identity, ACCOUNTS, WORK / "nonces"]
    subprocess.run([str(word) for word in command], check=True, stdout=subprocess.DEVNULL)


def trace_stream_stage(node: Node, *requests: int) -> None:
    thread = next(thread for thread, (name, _) in node.threads().items() if name == "stream")
    for request in requests:
        if ctypes.CDLL(None).ptrace(request, thread, None, None) != 0:
            raise SystemExit("the stream stage's thread cannot be traced")


def measure(leader: Node, follower: Node, mode: str, rate: float, seconds: float) -> Line:
    clients = None
    if mode in SUBSCRIBERS:
        # The clients share the machine with the nodes, so a crowd of them steps back.
        command = ["nice", "-n", "19" if mode == "crowd" else "0", os.environ["SUBSCRIBERS"]]
        command += [f"http://127.0.0.1:{GRPC_PORT}", str(int(seconds)), *SUBSCRIBERS[mode]]
        clients = subprocess.Popen(command, stdout=subprocess.PIPE)
    if mode == "stopped":
        trace_stream_stage(follower, PTRACE_SEIZE, PTRACE_INTERRUPT)
    before, lost, begin = follower.threads(), follower.slots_lost(), time.time()
    send(leader, rate, seconds)
    end = time.time()
    follower.wait_for_slot(leader.slot() + 2, 120)
    if mode == "stopped":
        trace_stream_stage(follower, PTRACE_DETACH)
    used = [(name, cpu_s - before.get(thread, (name, 0.0))[1]) for thread, (name, cpu_s) in follower.threads().items()]
    made, votes, ended = leader.frozen(), vote_times(follower), last_shred_times(leader)
    slots = {slot for slot, bank in made.items() if begin + WARM_UP_S <= bank.at <= end}
    landed = sum(bank.signatures for bank in made.values() if bank.at >= begin)
    parts = {
        "replay": sum(cpu_s for name, cpu_s in used if REPLAY_THREADS.match(name)),
        "stream": sum(cpu_s for name, cpu_s in used if name == "stream"),
        "grpc": sum(cpu_s for name, cpu_s in used if name == "tandem-grpc"),
    }
    return {
        "tps": round(landed / seconds), "votes": f"{len(slots & votes.keys())} of {len(slots)}",
        "leader_slots_lost": (follower.slots_lost() - lost).total(), "rss_mb": round(follower.rss_mb()),
        **{f"{part}_cpu_ms_per_1000": round(cpu_s / landed * 1e6, 1) for part, cpu_s in parts.items()},
        **quantiles("to_vote_ms", [(votes[slot] - ended[slot]) * 1e3 for slot in slots & votes.keys()]),
        **(json.loads(clients.communicate()[0]) if clients else {}),
    }  # fmt: skip


def main(mode: str, rate: str = "1000", seconds: str = "60") -> None:
    grpc = [] if mode == "off" else ["--grpc-port", str(GRPC_PORT), "--grpc-memory", f"{MEMORY_MB}MiB"]
    with pair_flags() as flags:
        leader, follower = start_leader("ours"), None
        try:
            leader.wait_for_slot(4, 90)
            follower = start_follower("ours", leader, [*grpc, *flags])
            leader.wait_for_slot(FIRST_SLOT // 2, 120)
            follower.wait_for_slot(leader.slot(), 90)
            send(leader, 100, 2)
            line = measure(leader, follower, mode, float(rate), float(seconds))
            save({"what": "stream", "who": "ours", "load": f"mainnet, stream {mode}"} | line)
        finally:
            if follower:
                follower.stop()
            leader.stop()


if __name__ == "__main__":
    if len(sys.argv) < 2 or sys.argv[1] not in ("off", "on", "one", "crowd", "stopped"):
        raise SystemExit(__doc__)
    main(*sys.argv[1:])
