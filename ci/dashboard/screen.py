"""Runs a program in a terminal of 80 columns, performs steps on it, and prints the text that it shows at the end.

Usage: screen.py STEP... -- PROGRAM [ARGUMENT...]
Steps: wait=PATTERN  waits until the screen matches the regular expression
       keys=TEXT     types the text
       confirm       waits for the confirmation code on the screen, and types it and Enter
"""

import codecs
import fcntl
import os
import pty
import re
import select
import struct
import sys
import termios
import time

COLUMNS, LINES = 80, 30
# Only a failing test waits this long.
TIMEOUT_SECONDS = 120


class Screen:
    """Emulates the escape sequences that `validator monitor` uses."""

    def __init__(self) -> None:
        self.lines: list[list[str]] = [[" "] * COLUMNS for _ in range(LINES)]
        self.row = self.column = 0
        self.rest = ""
        self.decoder = codecs.getincrementaldecoder("utf-8")(errors="replace")

    def feed(self, output: bytes) -> None:
        text = self.rest + self.decoder.decode(output)
        at = 0
        while at < len(text):
            sequence = re.compile(r"\x1b\[([?0-9;]*)([A-Za-z])").match(text, at)
            if sequence:
                self.order(sequence[1], sequence[2])
                at = sequence.end()
            elif text[at] == "\x1b":
                break
            else:
                if text[at] >= " " and self.column < COLUMNS and self.row < LINES:
                    self.lines[self.row][self.column] = text[at]
                    self.column += 1
                at += 1
        self.rest = text[at:]

    def order(self, numbers: str, letter: str) -> None:
        if letter == "H":
            row, column = (numbers or "1;1").split(";")
            self.row, self.column = int(row) - 1, int(column) - 1
        elif letter == "K" and self.row < LINES:
            self.lines[self.row][self.column :] = [" "] * (COLUMNS - self.column)
        elif letter == "J":
            first = 0 if numbers == "2" else self.row
            self.lines[first:] = [[" "] * COLUMNS for _ in range(LINES - first)]

    def text(self) -> str:
        return "\n".join("".join(line).rstrip() for line in self.lines)


def read(terminal: int, seconds: float) -> bytes | None:
    """Returns the output that arrives within the time, or None once the program has exited."""
    if not select.select([terminal], [], [], seconds)[0]:
        return b""
    try:
        return os.read(terminal, 65536) or None
    except OSError:
        return None


def wait_for(pattern: str, terminal: int, screen: Screen) -> re.Match[str]:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (found := re.search(pattern, screen.text())):
        output = read(terminal, 1)
        if output is None or time.monotonic() > deadline:
            sys.exit(f"the screen never matched {pattern!r}:\n{screen.text()}")
        screen.feed(output)
    return found


def main(steps: list[str], program: list[str]) -> int:
    child, terminal = pty.fork()
    if child == 0:
        fcntl.ioctl(0, termios.TIOCSWINSZ, struct.pack("HHHH", LINES, COLUMNS, 0, 0))
        os.execvp(program[0], program)
    screen = Screen()
    # The last line of the first frame shows that the program reads single keys.
    wait_for("q quit", terminal, screen)
    for step in steps:
        name, _, value = step.partition("=")
        if name == "wait":
            wait_for(value, terminal, screen)
        elif name == "keys":
            os.write(terminal, value.encode())
        elif name == "confirm":
            code = wait_for(r"type (\d+) and Enter", terminal, screen)[1]
            os.write(terminal, f"{code}\n".encode())
        else:
            sys.exit(f"unknown step: {step}")
    # The program finishes its frame before it reads the key, and leaves the alternate screen when it exits.
    os.write(terminal, b"q")
    rest = b""
    while (output := read(terminal, TIMEOUT_SECONDS)) is not None:
        if not output:
            sys.exit("the program did not exit after the key q")
        rest += output
    screen.feed(rest.partition(b"\x1b[?1049l")[0])
    print(screen.text())
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


if __name__ == "__main__":
    split = sys.argv.index("--")
    sys.exit(main(sys.argv[1:split], sys.argv[split + 1 :]))
