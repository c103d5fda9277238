"""Shows the screen of a program that wants a terminal of 80 columns: presses keys, and prints the text that stands there at last.

Usage: screen.py KEYS SECONDS PROGRAM [ARGUMENT …]   one key after each second; SECONDS at least
The key # types the confirmation code that the screen shows, and Enter.
"""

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


class Screen:
    """As much of a terminal as our screen uses."""

    def __init__(self) -> None:
        self.lines: list[list[str]] = [[" "] * COLUMNS for _ in range(LINES)]
        self.row = self.column = 0
        self.rest = ""

    def feed(self, text: str) -> None:
        text = self.rest + text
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


def main(keys: str, seconds: float, program: list[str]) -> int:
    child, terminal = pty.fork()
    if child == 0:
        # The size is there before the program asks for it.
        time.sleep(0.2)
        os.execvp(program[0], program)
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", LINES, COLUMNS, 0, 0))
    screen, started, pressed = Screen(), time.monotonic(), 0
    while (now := time.monotonic() - started) < max(seconds, len(keys) + 1.5):
        if pressed < len(keys) and now > pressed + 1:
            code = re.search(r"type (\d+) and Enter", screen.text())
            if keys[pressed] != "#":
                os.write(terminal, keys[pressed].encode())
                pressed += 1
            elif code:
                os.write(terminal, f"{code[1]}\n".encode())
                pressed += 1
        if select.select([terminal], [], [], 0.1)[0]:
            screen.feed(os.read(terminal, 65536).decode(errors="replace"))
    shown = screen.text()
    os.write(terminal, b"q")
    # What comes after it must not hold it up.
    while select.select([terminal], [], [], 2)[0]:
        try:
            os.read(terminal, 65536)
        except OSError:
            break
    _, status = os.waitpid(child, 0)
    print(shown)
    return os.waitstatus_to_exitcode(status)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], float(sys.argv[2]), sys.argv[3:]))
