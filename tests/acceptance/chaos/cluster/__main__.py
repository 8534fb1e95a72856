"""Inject faults into a cluster whose hosts are network namespaces, and check that nothing is lost or committed twice.

Exits with 1 after a violation. If this machine cannot run the cluster it says why, and exits with 0, or 2 if CI=true.

The cluster has PostgreSQL, Redis, three etcd members, two schedulers and three workers. When each fault begins, 100
long calls are running. The faults kill, pause or cut off a worker, the leader, the broker or etcd's quorum. Other
rounds add a task that kills its workers, a worker on which every call fails, or a worker that joins late.

The run exits with status 1 if:

- an acknowledged task has no result, a wrong result, two results, or the result of an attempt that was replaced;
- a handler ran again although its worker was healthy;
- work does not resume within 120 s.

A task's history can show more starts than there were calls. A leader commits the state `running` before it sends the
call. If it dies in between, the next leader queues the task again. An at-most-once task then becomes `lost`.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from tests.acceptance.chaos.cluster.faults import FAULTS
from tests.acceptance.chaos.cluster.network import HUB, NoNamespaces, made_network
from tests.architecture.modules import ROOT
from tests.servers import postgres

_PACKAGES = {"ip": "iproute2", "setpriv": "util-linux", "etcd": "etcd-server", "redis-server": "redis-server"}
_ROUND_LIMIT_S = 300
_STOP_S = 20


def missing():
    """Return a sentence that names the missing programs, or None."""
    packages = [package for program, package in _PACKAGES.items() if shutil.which(program) is None]
    packages += ["postgresql"] if postgres.programs() is None else []
    return f"programs are missing; on Debian or Ubuntu install: {' '.join(packages)}" if packages else None


def run(names, adopt_s=30.0):
    """Inject these faults in turn, and return the exit status. Raises `NoNamespaces`."""
    inherited = {name: value for name, value in os.environ.items() if not name.upper().endswith("_PROXY")}
    env = {name: value for name, value in inherited.items() if not name.startswith(("WSAIOS_", "ETCD_"))}
    env["PYTHONPATH"] = os.pathsep.join([str(ROOT / "src"), str(ROOT)])
    with made_network() as network:
        folder = Path(tempfile.mkdtemp(prefix="wsaios-chaos-"))
        # PostgreSQL runs as another user.
        folder.chmod(0o711)
        module = f"{__package__}.rounds"
        command = network.on(HUB, sys.executable, "-m", module, network.prefix, folder, adopt_s, *names)
        rounds = subprocess.Popen(command, env=env, start_new_session=True)
        try:
            status = rounds.wait(limit_s := _ROUND_LIMIT_S * len(names))
        except subprocess.TimeoutExpired:
            print(f"FAILED: not finished after {limit_s} s")
            status = 1
        finally:
            rounds.terminate()
            with suppress(subprocess.TimeoutExpired):
                rounds.wait(_STOP_S)
            shutil.rmtree(folder / "data", ignore_errors=True)
    rounds.wait()
    if status:
        print(f"the logs are in {folder}")
        return 1
    shutil.rmtree(folder)
    return 0


def main(arguments=None):
    """Run what the command line asks for, and return the exit status."""
    parser = argparse.ArgumentParser(prog=f"python -m {__package__}", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=FAULTS, default=list(FAULTS), metavar="FAULT", help="%(choices)s")
    parser.add_argument("--passes", type=int, default=1, help="how often to inject each fault")
    parser.add_argument("--no-adoption", action="store_true", help="set adopt_s = 0, so that a change of leader fails")
    options = parser.parse_args(arguments)
    if options.passes < 1:
        parser.error("--passes must be at least 1")
    try:
        if (reason := missing()) is None:
            return run(options.only * options.passes, 0.0 if options.no_adoption else 30.0)
    except NoNamespaces as error:
        reason = str(error)
    except KeyboardInterrupt:
        return 130
    print(f"the cluster's faults were NOT tested: {reason}", file=sys.stderr)
    return 2 if os.environ.get("CI") == "true" else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
