"""The files in deploy/monitoring, against a real Prometheus that scrapes `wsaios serve` and a worker."""

import json
import re
import shutil
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from tests.integration.engines.cluster.helpers import TIMEOUT_S, Cluster
from tests.integration.monitoring.telemetry.prometheus_tools import has_data, program, promtool
from tests.integration.monitoring.telemetry.scraping import parse
from tests.integration.server.service.helpers import finished, submit
from tests.servers.postgres import free_port, tied
from tests.servers.redis import served_redis
from tests.servers.wsaios_serve import ADMIN_KEY, ROOT, Served

MONITORING = ROOT / "deploy" / "monitoring"
PAID = "tests.integration.monitoring.telemetry.scraping:paid"
CONNECTED = "wsaios_worker_connected"
"""Only workers have this metric, and Prometheus scrapes none here."""
WORKFLOW = {"name": "pay", "steps": [{"id": "pay", "handler": PAID, "max_attempts": 1}]}


@contextmanager
def prometheus(folder, target):
    """Run Prometheus with the shipped configuration, but scraping `target` every second. Yield a client."""
    shutil.copytree(MONITORING, folder)
    (folder / "wsaios.key").write_text(f"{ADMIN_KEY}\n")
    config = folder / "prometheus.yml"
    config.write_text(re.sub(r"targets: .*", f'targets: ["{target}"]', config.read_text()).replace("15s", "1s"))
    # Debian builds Prometheus without the discovery of pods.
    pods = folder / "prometheus-kubernetes.yml"
    pods.write_text(re.sub(r" +kubernetes_sd_configs:\n.*\n", "", pods.read_text()))
    promtool("check", "config", config, pods)
    address = f"127.0.0.1:{free_port()}"
    options = [f"--config.file={config}", f"--storage.tsdb.path={folder / 'data'}", f"--web.listen-address={address}"]
    with (
        subprocess.Popen([*tied("KILL"), program("prometheus"), *options, "--log.level=warn"]) as process,
        httpx.Client(base_url=f"http://{address}/api/v1", trust_env=False, timeout=60) as http,
    ):
        try:
            yield http
        finally:
            process.kill()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_promtool_accepts_the_metrics_and_rules_and_every_panel_has_data(tmp_path):
    promtool("test", "rules", Path(__file__).with_name("alert_cases.yml"))
    panels = json.loads((MONITORING / "grafana-dashboard.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel["targets"]]
    queries = [each.replace("$job", "wsaios").replace("$__rate_interval", "1m") for each in queries]
    # A rule about a misspelt metric would never fire.
    queries += set(re.findall(r"wsaios_\w+", (MONITORING / "alerts.yml").read_text())) - {CONNECTED}
    queries.append('wsaios_workers{lane="far", state="active"} == 1')
    (tmp_path / "redis").mkdir()
    with served_redis(tmp_path / "redis") as redis, Cluster(tmp_path, redis.url, "far") as cluster:
        worker = cluster.worker("--slots", 3, "--metrics-port", 0)
        with (tmp_path / "wsaios.toml").open("a") as config:
            config.write('\n[models.never-called]\nbase_url = "http://127.0.0.1:1/v1"\n')
            config.write("[alerts.utilization]\nabove = 0\nbatches = true\nfor_s = 0\n")
            config.write("[access.quotas.small]\ncost = 1e-9\n")
        server = cluster.enter_context(Served(tmp_path, "--handler", PAID, "--handler", "asyncio:sleep"))
        http = cluster.enter_context(prometheus(tmp_path / "prometheus", server.url.removeprefix("http://")))
        server.http.post("/workflows", json=WORKFLOW).raise_for_status()
        # Only a trigger that has a problem is in that metric.
        failing = {"start": "task", "handler": "asyncio:sleep", "arguments": {"delay": "${trigger.missing}"}}
        server.http.put("/triggers/t", json={"when": {"on": "time", "at_us": 1}, "start": failing}).raise_for_status()
        # Only a tenant whose quota is used up is in that metric.
        submit(server.client(server.new_key("small", "submitter")), PAID, max_attempts=1)
        # A slot in use sets off an alert of the scheduler.
        sleeping = submit(server.http, "asyncio:sleep", {"delay": 300})
        until_s = time.monotonic() + TIMEOUT_S
        while queries := [each for each in queries if not has_data(http, each)]:
            assert time.monotonic() < until_s, queries
            finished(server.http, f"/tasks/{submit(server.http, PAID, max_attempts=1)}")
            server.http.post("/runs", json={"workflow": "pay"}).raise_for_status()
            time.sleep(0.5)
        server.http.post(f"/tasks/{sleeping}/cancel").raise_for_status()
        promtool("check", "metrics", text=server.http.get(f"{server.url}/metrics").raise_for_status().text)
        text = server.client(None).get(re.search(r"metrics at (\S+)", worker.output)[1]).raise_for_status().text
        ready = re.search(r"metrics at (\S+)/metrics", worker.output)[1] + "/readyz"
        assert server.client(None).get(ready).json() == {"status": "ok"}
    promtool("check", "metrics", text=text)
    assert parse(text)[CONNECTED] == 1
    assert parse(text)['wsaios_slots{lane="far"}'] == 3
    assert parse(text)['wsaios_consumer_utilization{lane="far"}'] == 0
