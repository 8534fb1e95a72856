"""Run Ray in a network namespace that has only loopback, because Ray probes the metadata addresses of clouds."""

import os
import secrets
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path

from tests.servers.postgres import free_port, lacking, tied

ROOT = Path(__file__).parents[2]
INSIDE = "WSAIOS_TEST_ISOLATED"
_START_S = 180
# With a namespace for process ids too, the kernel ends all of Ray's processes when the command ends.
_UNSHARE = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
_WITH_LOOPBACK = ("sh", "-c", 'ip link set lo up && "$@"', "sh")


def _prefix():
    return [*tied("KILL"), *_UNSHARE, *(() if os.geteuid() == 0 else ("--map-root-user",)), *_WITH_LOOPBACK]


def obstacle():
    """Return why Ray cannot run here, or None."""
    if find_spec("ray") is None:
        return "Ray is not installed"
    if not (shutil.which("unshare") and shutil.which("ip")):
        return "Ray runs only in a network namespace, which needs the programs unshare and ip"
    tried = subprocess.run([*_prefix(), "true"], capture_output=True, text=True, check=False)
    return f"Ray runs only in a network namespace: {tried.stderr.strip()}" if tried.returncode else None


def run_isolated(command, timeout_s, env=None):
    """Run a command in new namespaces, with its own home and Ray folder, and with Ray's usage reporting off."""
    # Not under pytest's folder: the paths of Ray's sockets would be too long.
    with tempfile.TemporaryDirectory(prefix="ray", dir="/tmp") as folder:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("RAY_", "PYTEST_"))}
        own = {INSIDE: "1", "HOME": folder, "RAY_TMPDIR": folder, "RAY_USAGE_STATS_ENABLED": "0"}
        # At Ray's default niceness of 15, its workers would get almost no time beside other tests.
        own |= {"RAY_AUTH_TOKEN": secrets.token_hex(16), "RAY_worker_niceness": "0"}
        return subprocess.run(
            [*_prefix(), *map(str, command)],
            cwd=ROOT,
            env=inherited | {"PYTHONPATH": str(ROOT)} | own | (env or {}),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )


def pass_isolated(folder, *arguments, timeout_s=900):
    """Run tests in a child pytest inside the namespaces. Skip without them, or fail in CI."""
    if reason := obstacle():
        lacking(reason)
    options = ("-q", "-x", "--tb=short", "-p", "no:cacheprovider", "--timeout", 400, "--basetemp", folder / "inside")
    done = run_isolated([sys.executable, "-m", "pytest", *options, *arguments], timeout_s)
    assert done.returncode == 0, done.stdout + done.stderr
    # pytest also exits with 0 if every test was skipped.
    assert " passed" in done.stdout, done.stdout
    return done.stdout


def check_isolated():
    assert os.environ.get(INSIDE), "start this with `run_isolated`"
    assert len(Path("/proc/net/route").read_text().splitlines()) <= 1, "there is a route beyond loopback"


@contextmanager
def served_ray(folder, *options):
    """Run a cluster of one node during the block, and yield its address. Use it only inside `run_isolated`."""
    check_isolated()
    port, log = free_port(), folder / "ray.log"
    settings = (
        f"--port={port}",
        "--include-dashboard=false",
        "--disable-usage-stats",
        "--object-store-memory=80000000",
    )
    command = [sys.executable, "-m", "ray.scripts.scripts", "start", "--head", "--block", *settings, *options]
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, env=os.environ | {"PYTHONUNBUFFERED": "1"})
    try:
        until_s = time.monotonic() + _START_S
        while "Ray runtime started" not in log.read_text():
            assert process.poll() is None, log.read_text()
            assert time.monotonic() < until_s, log.read_text()
            time.sleep(0.05)
        yield f"127.0.0.1:{port}"
    finally:
        process.terminate()
        with suppress(subprocess.TimeoutExpired):
            process.wait(30)
        process.kill()
        process.wait()
