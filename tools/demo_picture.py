"""Record docs/images/demo.svg: the terminal output of a batch on the demo's file, killed midway and restarted.

The output is real, except that its folder is shown as ~.

Usage: ``python -m tools.demo_picture``
"""

import fcntl
import io
import os
import pty
import re
import shlex
import signal
import struct
import subprocess
import sys
import tempfile
import termios
from collections.abc import Callable
from contextlib import chdir
from pathlib import Path
from typing import Final

from rich.console import Console
from rich.text import Text

ROOT: Final = Path(__file__).resolve().parent.parent
PICTURE: Final = ROOT / "docs" / "images" / "demo.svg"
WIDTH: Final = 100
KILLED_AT: Final = 0.4
COMMAND: Final = """\
wsaios batch run topics.csv --model all-MiniLM-L6-v2 --prompt '{text}' \\
    --labels compression,dates,mathematics,networking,processes --out labelled.csv"""
_INPUT_SCRIPTS: Final = (("collect.py", "functions.csv"), ("topics.py", "functions.csv", "topics.csv", "examples.csv"))
_COLOURS: Final = {"TERM": "xterm-256color", "COLORTERM": "truecolor"}
_PROMPT: Final = "[bold green]$[/] "
_ROWS: Final = re.compile(r"([\d,]+)/([\d,]+) rows")
_REDRAWN: Final = re.compile(r"\r|\x1b\[2K")
_CURSOR: Final = re.compile(r"\x1b\[\?\d+[hl]")
_FONTS: Final = re.compile(r"@font-face \{.*?\}\s*", re.DOTALL)


def main() -> None:
    """Run the command twice and write the picture."""
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        for script, *files in _INPUT_SCRIPTS:
            subprocess.run([sys.executable, ROOT / "demo" / script, *files], check=True)
        killed, _ = _record(lambda screen: _progress(screen) >= KILLED_AT)
        whole, status = _record(lambda _: False)
    if status:
        sys.exit(f"the command exited with status {status}:\n{whole}")
    console = Console(width=WIDTH, record=True, file=io.StringIO(), highlight=False)
    console.print(f"{_PROMPT}{COMMAND}")
    _draw(console, killed)
    console.print("Killed[dim]                    # kill -9, from another terminal[/]")
    console.print(f"{_PROMPT}{COMMAND}")
    _draw(console, whole.replace(folder, "~"))
    picture = _FONTS.sub("", console.export_svg(title="wsaios"))
    PICTURE.parent.mkdir(parents=True, exist_ok=True)
    PICTURE.write_text("\n".join(line.rstrip() for line in picture.splitlines()) + "\n", encoding="utf-8")
    print(f"written: {PICTURE.relative_to(ROOT)}")


def _record(should_kill: Callable[[str], bool]) -> tuple[str, int]:
    """Run the command in a pseudo-terminal until it exits or `should_kill(output)`. Return output and exit status."""
    process, terminal = pty.fork()
    if not process:
        command = [sys.executable, "-m", *shlex.split(COMMAND.replace("\\\n", ""))]
        os.execve(sys.executable, command, os.environ | _COLOURS)  # noqa: S606  # a program of this project
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", 50, WIDTH, 0, 0))
    screen = ""
    while piece := _read(terminal):
        screen += piece
        if should_kill(screen):
            os.killpg(process, signal.SIGKILL)
            break
    os.close(terminal)
    _, status = os.waitpid(process, 0)
    return screen, os.waitstatus_to_exitcode(status)


def _read(terminal: int) -> str:
    try:
        return os.read(terminal, 1 << 16).decode("utf-8", "replace")
    except OSError:
        return ""


def _progress(screen: str) -> float:
    found = _ROWS.findall(screen)
    done, total = (int(number.replace(",", "")) for number in found[-1]) if found else (0, 1)
    return done / total


def _draw(console: Console, screen: str) -> None:
    shown = screen.replace("\r\n", "\n").rstrip()
    for line in shown.split("\n"):
        console.print(Text.from_ansi(_CURSOR.sub("", _REDRAWN.split(line)[-1])), overflow="fold")


if __name__ == "__main__":
    main()
