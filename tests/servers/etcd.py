"""A private etcd cluster from the system's packages, on free ports of 127.0.0.1."""

import os
import shutil
import ssl
import subprocess
import time
from contextlib import contextmanager, suppress

import httpx

from tests.servers.postgres import free_port, lacking, tied

MISSING = "no etcd on this machine; on Debian or Ubuntu run: sudo apt-get install etcd-server"
_START_S = 60
_TRIES = 3


class EtcdCluster:
    """Members are numbered from 0. `urls` are their client URLs.

    With a folder of `certificates`, they use its certificate for TLS, and require it from clients.
    """

    def __init__(self, folder, size, certificates=None):
        ports = set()
        while len(ports) < 2 * size:
            ports.add(free_port())
        urls = [f"http://127.0.0.1:{port}" for port in ports]
        self.urls, self._peers = urls[:size], urls[size:]
        self._tls, self._verify = {}, True
        if certificates is not None:
            self.urls = [url.replace("http", "https") for url in self.urls]
            certificate, key = certificates / "cert.pem", certificates / "key.pem"
            self._tls = {"cert-file": certificate, "key-file": key, "trusted-ca-file": certificate}
            self._tls["client-cert-auth"] = "true"
            self._verify = ssl.create_default_context(cafile=certificate)
            self._verify.load_cert_chain(certificate, key)
        self._folder = folder
        self._processes = {}

    def start(self):
        """Start the members that are not running, and return whether all of them became healthy."""
        for number in set(range(len(self.urls))) - set(self._processes):
            self._spawn(number)
        until_s = time.monotonic() + _START_S
        with httpx.Client(trust_env=False, verify=self._verify) as http:
            while time.monotonic() < until_s and all(each.poll() is None for each in self._processes.values()):
                with suppress(httpx.HTTPError):
                    if all(http.get(f"{url}/health").is_success for url in self.urls):
                        return True
                time.sleep(0.05)
        return False

    def kill(self, *numbers):
        """End these members, or all, as a crash would."""
        for number in numbers or list(self._processes):
            process = self._processes.pop(number)
            process.kill()
            process.wait()

    def _spawn(self, number):
        settings = {
            **self._tls,
            "name": f"m{number}",
            "data-dir": self._folder / f"m{number}",
            "listen-client-urls": self.urls[number],
            "advertise-client-urls": self.urls[number],
            "listen-peer-urls": self._peers[number],
            "initial-advertise-peer-urls": self._peers[number],
            "initial-cluster": ",".join(f"m{each}={url}" for each, url in enumerate(self._peers)),
        }
        command = [*tied("KILL"), "etcd", *(f"--{name}={value}" for name, value in settings.items())]
        # etcd 3.4 refuses to start on ARM unless it is told the architecture.
        env = {"PATH": os.environ["PATH"], "ETCD_UNSUPPORTED_ARCH": "arm64"}
        with (self._folder / "log").open("ab") as log:
            self._processes[number] = subprocess.Popen(command, env=env, stdout=log, stderr=log)


@contextmanager
def served_etcd(folder, size=3, certificates=None):
    """Run a cluster during the block. Without the program, skip the test, or fail it in CI."""
    if shutil.which("etcd") is None:
        lacking(MISSING)
    for attempt in range(_TRIES):
        home = folder / f"etcd{attempt}"
        home.mkdir()
        cluster = EtcdCluster(home, size, certificates)
        try:
            if cluster.start():
                yield cluster
                return
        finally:
            cluster.kill()
            log = (home / "log").read_text()
            # Each member allocates about 128 MB for its log.
            shutil.rmtree(home)
    raise RuntimeError(f"etcd does not start:\n{log}")
