"""How much of a load could run side by side, where no machine with many cores is at hand: by what its blocks say, and by what our threads took."""
from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from typing import Any

from node import Node

CORES = 16
# Threads of which a larger machine has more. The pool without a name has that of whoever used it first, so a name that many threads have counts as one of these.
POOLS = re.compile(r"execute-|door-|ballots-|shreds-|turbine-")

Line = dict[str, Any]


def of_blocks(node: Node, slots: Iterable[int]) -> Line:
    """Work is the cost units of all transactions; the critical path those of the longest row in which each has to wait for the one before."""
    work = path = on_many = failed = 0.0
    options = {"encoding": "json", "transactionDetails": "full", "maxSupportedTransactionVersion": 1, "rewards": False, "commitment": "confirmed"}
    for slot in slots:
        transactions = node.ask("getBlock", [slot, options])["transactions"]
        units, longest = sum(it["meta"]["costUnits"] for it in transactions), critical_path(transactions)
        work, path, on_many = work + units, path + longest, on_many + max(longest, units / CORES)
        failed += sum(it["meta"]["err"] is not None for it in transactions)
    return {"work_by_path": round(work / max(path, 1), 1), "busy_of_16_cores": round(work / max(on_many, 1), 1), "failed": int(failed)}


def critical_path(transactions: list[Any]) -> int:
    """The sender uses no lookup tables."""
    written: Counter[str] = Counter()
    used: Counter[str] = Counter()
    for transaction in transactions:
        message = transaction["transaction"]["message"]
        keys, header = message["accountKeys"], message["header"]
        signers = header["numRequiredSignatures"]
        writes = keys[: signers - header["numReadonlySignedAccounts"]] + keys[signers : len(keys) - header["numReadonlyUnsignedAccounts"]]
        end = max([used[key] for key in writes] + [written[key] for key in keys]) + transaction["meta"]["costUnits"]
        for key in keys:
            used[key] = max(used[key], end)
        for key in writes:
            written[key] = end
    return max(used.values(), default=0)


def of_threads(before: dict[int, tuple[str, float]], after: dict[int, tuple[str, float]]) -> Line:
    """The thread that took most of those of which there is one on any machine, and its share of the node's processor time: its inverse is the most cores that help."""
    took = [(name, cpu_s - before.get(thread, (name, 0.0))[1]) for thread, (name, cpu_s) in after.items()]
    names = Counter(name for name, _ in took)
    single = [(cpu_s, name) for name, cpu_s in took if names[name] == 1 and not POOLS.match(name)]
    cpu_s, name = max(single)
    return {"busiest_thread": name, "busiest_percent": round(100 * cpu_s / sum(cpu_s for _, cpu_s in took), 1)}
