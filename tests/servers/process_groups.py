"""A shell script that hangs with a child process, and waits for its start and its end."""

import subprocess

from tests.polling import eventually

HANGING = "trap '' TERM; sleep 600 & echo $$ $! > pids.new; mv pids.new pids; wait"


async def pids_in(folder):
    await eventually((folder / "pids").exists)
    return [int(each) for each in (folder / "pids").read_text().split()]


async def gone(pids):
    await eventually(lambda: not any(map(_alive, pids)))


def _alive(pid):
    """A zombie counts as gone: the first process of a container may never collect it."""
    state = subprocess.run(
        ["/bin/ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True, check=False
    ).stdout
    return state.strip()[:1] not in {"", "Z"}
