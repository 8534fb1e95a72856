"""A private S3 store on 127.0.0.1. Unlike a mock, SeaweedFS refuses a wrong key."""

import json
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tests.servers.postgres import free_port, lacking, tied

_KEY: Final = "test-key"
_SECRET: Final = "test-secret"  # noqa: S105 - of this server only
_START_S: Final = 90.0


@contextmanager
def served_s3(folder: Path) -> Iterator[dict[str, str]]:
    """Run a store during the block, and give the environment in which clients use it and look nowhere else."""
    program = shutil.which("weed", path=Path(sys.prefix, "seaweedfs", "bin")) or shutil.which("weed")
    program = program or lacking("no SeaweedFS; run tools/conda_install.sh .venv seaweedfs weed")
    identity = {"name": "test", "credentials": [{"accessKey": _KEY, "secretKey": _SECRET}], "actions": ["Admin"]}
    (folder / "keys.json").write_text(json.dumps({"identities": [identity]}))
    ports = {
        f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")
    }
    settings = {"ip": "127.0.0.1", "ip.bind": "127.0.0.1", "dir": folder, "s3.config": folder / "keys.json", **ports}
    settings |= {"s3.port.iceberg": 0, "master.telemetry": "false", "volume.minFreeSpace": 0}
    command = [*tied("KILL"), program, "server", "-s3", *(f"-{name}={value}" for name, value in settings.items())]
    with (folder / "log").open("wb") as log, subprocess.Popen(command, cwd=folder, stdout=log, stderr=log) as server:
        try:
            until = time.monotonic() + _START_S
            while not _listens(ports["s3.port"]):
                assert server.poll() is None, (folder / "log").read_text()
                assert time.monotonic() < until, (folder / "log").read_text()
                time.sleep(0.1)
            yield {
                "AWS_ENDPOINT_URL": f"http://127.0.0.1:{ports['s3.port']}",
                "AWS_ENDPOINT_URL_S3": f"http://127.0.0.1:{ports['s3.port']}",
                "AWS_ACCESS_KEY_ID": _KEY,
                "AWS_SECRET_ACCESS_KEY": _SECRET,
                "AWS_DEFAULT_REGION": "us-east-1",
                "AWS_EC2_METADATA_DISABLED": "true",
                "AWS_CONFIG_FILE": str(folder / "none"),
                "AWS_SHARED_CREDENTIALS_FILE": str(folder / "none"),
                "no_proxy": "127.0.0.1",
            }
        finally:
            server.kill()


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
