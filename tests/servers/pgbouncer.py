"""A private PgBouncer from the system's packages, in front of a test server."""

import os
import pwd
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.servers.postgres import USER, PostgresServer, free_port, lacking, tied

_START_S = 60.0
_TRIES = 5


@contextmanager
def pooled(server: PostgresServer, **settings: object) -> Iterator[int]:
    """Run PgBouncer with these settings on 127.0.0.1, and yield its port."""
    program = shutil.which("pgbouncer") or shutil.which("/usr/sbin/pgbouncer")
    if program is None:
        lacking("no PgBouncer on this machine; on Debian or Ubuntu run: sudo apt-get install pgbouncer")
    # PgBouncer refuses to run as root.
    account = {"user": pwd.getpwnam("nobody").pw_uid} if os.getuid() == 0 else {}
    with tempfile.TemporaryDirectory(prefix="wsaios-pgbouncer-") as name:
        folder = Path(name)
        folder.chmod(0o755)
        for _ in range(_TRIES):
            port = free_port()
            own = {"listen_addr": "127.0.0.1", "listen_port": port, "unix_socket_dir": "", "auth_type": "any"}
            lines = ["[databases]", f"* = host=127.0.0.1 port={server.port} user={USER}", "[pgbouncer]"]
            lines += [f"{key} = {value}" for key, value in (own | settings).items()]
            (folder / "ini").write_text("\n".join(lines))
            (folder / "ini").chmod(0o644)
            with (folder / "log").open("ab") as log:
                process = subprocess.Popen([*tied("KILL"), program, "ini"], cwd=folder, stderr=log, **account)
            try:
                if _listens(process, port):
                    yield port
                    return
            finally:
                process.kill()
                process.wait()
        raise RuntimeError(f"PgBouncer does not start:\n{(folder / 'log').read_text()}")


def _listens(process: "subprocess.Popen[bytes]", port: int) -> bool:
    until_s = time.monotonic() + _START_S
    while process.poll() is None and time.monotonic() < until_s:
        with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
            return True
        time.sleep(0.02)
    return False
