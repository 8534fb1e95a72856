"""The CPU time and peak memory of ``batch run`` on a folder of 100,000 small documents, relative to 10,000.

Run it with ``python -m benchmarks.batches.many_documents [DOCUMENTS]``.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.targets import at_most, show_ratio


def usage_of(documents: int, url: str) -> tuple[float, int]:
    """Send this many different documents, and return the command's CPU seconds and its peak resident size."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "in").mkdir()
        for number in range(documents):
            Path(folder, "in", f"interview-{number}.txt").write_text(f"Interview {number}.\n" + "A sentence. " * 40)
        command = [sys.executable, "-m", "wsaios", "batch", "run", "in", "--out", "out.jsonl", "--quiet"]
        command += ["--model", "openai:m", "--base-url", url, "--prompt", "Summarize: {text}"]
        with subprocess.Popen(command, cwd=folder) as process:
            _, status, usage = os.wait4(process.pid, 0)
        if status:
            raise subprocess.CalledProcessError(os.waitstatus_to_exitcode(status), command)
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss


def main(documents: int = 100_000) -> None:
    """Print both measurements and their ratios."""
    with chat_server(0) as url:
        (few_s, few_size), (many_s, many_size) = usage_of(documents // 10, url), usage_of(documents, url)
    counts = f"{documents:,} documents ÷ {documents // 10:,}"
    show_ratio(f"CPU seconds, {counts}", many_s, few_s, at_most(12))
    show_ratio(f"peak memory, {counts}", many_size, few_size, at_most(1.5))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
