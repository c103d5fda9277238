#!/usr/bin/env python3
"""Measures the secondary account indexes of Tandem and agave on the same token accounts, one node at a time.

Run it as `ci/bench/snapshot indexes`. Each wallet has ten accounts, and each mint a thousand. The same queries
run twice: with the accounts on disk (cold), and then with those accounts in the page cache (warm).
"""

import argparse
import base64
import http.client
import json
import os
import random
import re
import signal
import tempfile
import time
from pathlib import Path

from snapshot import RPC_PORT, Figures, Node, generate, node_of

TOKEN_PROGRAM = "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA"
INDEXES = ["program-id", "spl-token-owner", "spl-token-mint"]
BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"


def address(number: int, filler: int) -> bytes:
    """Returns the address that the generator gives to a wallet (filler 1) or a mint (filler 2)."""
    return number.to_bytes(8, "little") + bytes([filler] * 24)


def base58(key: bytes) -> str:
    number, text = int.from_bytes(key, "big"), ""
    while number:
        number, digit = divmod(number, 58)
        text = BASE58[digit] + text
    return "1" * (len(key) - len(key.lstrip(b"\0"))) + text


def time_queries(name: str, method: str, queries: list[list[object]], accounts_each: int) -> Figures:
    connection, times = http.client.HTTPConnection("127.0.0.1", RPC_PORT, timeout=120), []
    for params in queries:
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
        began = time.perf_counter()
        connection.request("POST", "/", body, {"content-type": "application/json"})
        answer = connection.getresponse().read()
        times.append((time.perf_counter() - began) * 1e3)
        if answer.count(b'"pubkey"') != accounts_each:
            raise SystemExit(f"{method} has not found {accounts_each} accounts: {answer[:300]!r}")
    times.sort()
    return {f"{name}_ms_median": times[len(times) // 2], f"{name}_ms_p99": times[len(times) * 99 // 100]}


def evict(node: Node) -> None:
    """Takes the node's account files out of the page cache, because the two clients leave different parts there."""
    os.sync()
    for path in node.ledger.glob("accounts/**/*"):
        if path.is_file():
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def query(accounts: int, cache: str) -> Figures:
    config, rng = {"encoding": "base64", "commitment": "processed"}, random.Random(0)
    wallets = (base58(address(rng.randrange(accounts // 10), 1)) for _ in range(3_000))
    by_wallet: list[list[object]] = [[wallet, {"programId": TOKEN_PROGRAM}, config] for wallet in wallets]
    mints = (base64.b64encode(address(rng.randrange(accounts // 1_000), 2)).decode() for _ in range(200))
    filters = ([{"dataSize": 165}, {"memcmp": {"offset": 0, "bytes": mint, "encoding": "base64"}}] for mint in mints)
    by_mint: list[list[object]] = [[TOKEN_PROGRAM, config | {"filters": each}] for each in filters]
    figures = time_queries(f"{cache}_wallet", "getTokenAccountsByOwner", by_wallet, 10)
    return figures | time_queries(f"{cache}_mint", "getProgramAccounts", by_mint, 1_000)


def heap_mb(node: Node) -> float:
    """Returns the resident memory without mapped files, after the allocator has had time to give some back."""
    node.memory_mb()
    return int(re.findall(r"RssAnon:\s+(\d+)", (node.proc() / "status").read_text())[0]) * 1024 / 1e6


def measure(node: Node, accounts: int, indexes: list[str]) -> Figures:
    flags = node.add_archive(0)
    more = ["--no-snapshots", *(word for index in indexes for word in ("--account-index", index))]
    figures = {"load_seconds": node.start(flags + more)["seconds"], "heap_mb": heap_mb(node)}
    if indexes:
        evict(node)
        figures |= query(accounts, "cold") | query(accounts, "warm")
    if node.client == "tandem":
        node.stop(signal.SIGTERM)
        figures["index_disk_mb"] = sum(run.stat().st_size for run in node.ledger.glob("accounts/*.run")) / 1e6
        figures["restart_seconds"] = node.start(flags[4:] + more)["seconds"]
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for program in ("peer", "validator", "generator"):
        parser.add_argument(f"--{program}", type=Path, required=True, help="set by ci/bench/snapshot")
    parser.add_argument("--accounts", type=int, default=1_000_000, help="a multiple of 1,000")
    parser.add_argument("--clients", nargs="+", choices=["agave", "tandem"], default=["agave", "tandem"])
    parser.add_argument("--work", type=Path, help="a folder in which the generated state is kept")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="tandem-bench.") as temporary:
        args.work = (args.work or Path(temporary)).resolve()
        state = generate(args, f"{args.accounts}-tokens", [args.accounts, 0, 0, 0, "tokens"], 8_192)
        for client in args.clients:
            for indexes in ([], INDEXES):
                with node_of(args, client, state) as node:
                    figures = {name: round(value, 2) for name, value in measure(node, args.accounts, indexes).items()}
                    print(json.dumps({"client": client, "indexes": len(indexes)} | figures), flush=True)


if __name__ == "__main__":
    main()
