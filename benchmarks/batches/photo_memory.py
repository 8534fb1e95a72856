"""The peak memory of ``batch run --attach`` with 1,000 photos of 2 MB, relative to that with 100.

Run it with ``python -m benchmarks.batches.photo_memory [PHOTOS]``. It needs about three times the photos' size on disk.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.targets import at_most, show_ratio

_PHOTO_BYTES: Final = 2_000_000


def peak_memory(photos: int, url: str) -> int:
    """Send this many different photos, and return the command's peak resident size, in the system's unit."""
    content = os.urandom(_PHOTO_BYTES)
    with tempfile.TemporaryDirectory() as folder:
        names = [f"{number}.jpg" for number in range(photos)]
        for name in names:
            Path(folder, name).write_bytes(b"\xff\xd8\xff" + name.encode() + content)
        Path(folder, "in.csv").write_text("\n".join(["photo", *names]))
        command = [sys.executable, "-m", "wsaios", "batch", "run", "in.csv", "--out", "out.jsonl", "--quiet"]
        command += ["--model", "openai:m", "--base-url", url, "--prompt", "Describe this.", "--attach", "photo"]
        with subprocess.Popen(command, cwd=folder) as process:
            _, status, usage = os.wait4(process.pid, 0)
        if status:
            raise subprocess.CalledProcessError(os.waitstatus_to_exitcode(status), command)
    return usage.ru_maxrss


def main(photos: int = 1000) -> None:
    """Print both peaks and their ratio."""
    with chat_server(20) as url:
        few, many = peak_memory(photos // 10, url), peak_memory(photos, url)
    show_ratio(f"peak memory, {photos:,} photos ÷ {photos // 10:,}", many, few, at_most(1.25))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
