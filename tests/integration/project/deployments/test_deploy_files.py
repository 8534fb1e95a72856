"""The files in deploy/, checked without Docker or a cluster."""

import asyncio
import json
import re
import runpy
import subprocess
import sys
import tomllib
from functools import partial
from pathlib import Path

import pytest
import typer
import yaml

from wsaios import Scheduler
from wsaios.config.file import read_config

ROOT = Path(__file__).parents[4]
DEPLOY = ROOT / "deploy"
MANIFESTS = sorted(path for path in (DEPLOY / "kubernetes").rglob("*.yaml") if path.name != "kustomization.yaml")


@pytest.fixture(scope="module")
def resources():
    return [resource for path in MANIFESTS for resource in yaml.safe_load_all(path.read_text())]


@pytest.fixture(scope="module")
def pods(resources):
    return {
        each["metadata"]["name"]: each["spec"]["template"]["spec"]
        for each in resources
        if each["kind"] in {"Deployment", "StatefulSet"}
    }


@pytest.fixture(scope="module")
def services():
    return yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]


def validate(*paths):
    command = [sys.executable, "-m", "kubernetes_validate", "--strict", *paths]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def dockerfile(instruction):
    return re.findall(rf"^{instruction} (.*)", (DEPLOY / "Dockerfile").read_text(), re.MULTILINE)


def parse(words):
    """Return the options of a command line, without running it."""
    from wsaios.cli.root import app  # noqa: PLC0415  # slow to import

    assert words[0] == "wsaios"
    command, words = typer.main.get_command(app), words[1:]
    while hasattr(command, "commands"):
        command, words = command.commands[words[0]], words[1:]
    return command.make_context("wsaios", words).params


def test_manifests_pass_strict_validation(resources):
    done = validate(*MANIFESTS)
    assert done.returncode == 0, done.stdout + done.stderr
    # An unknown kind is only a warning, so count the resources that passed.
    assert done.stdout.count(" passed for resource ") == len(resources) > 0, done.stdout


def test_no_command_runs_as_pid_1(pods, services):
    assert all(pod["shareProcessNamespace"] for pod in pods.values())
    assert all(service["init"] for service in services.values() if "build" in service)


def test_the_guide_creates_the_secret_that_pods_read_and_a_valid_egress_rule(pods, tmp_path):
    guide = (ROOT / "docs/how-to/deploy.md").read_text()
    for name in ("scheduler", "worker"):
        (source,) = pods[name]["containers"][0]["envFrom"]
        assert f"create secret generic {source['secretRef']['name']} " in guide
    policy = tmp_path / "policy.yaml"
    policy.write_text(re.search(r"```yaml\n(apiVersion.*?)```", guide, re.DOTALL)[1])
    assert " passed for resource " in validate(policy).stdout


@pytest.mark.parametrize("wait_status, is_resumed", [(0, True), (1, False)])
def test_the_guides_rollout_resumes_the_workers_only_after_the_old_schedulers_are_gone(wait_status, is_resumed):
    guide = (ROOT / "docs/how-to/deploy.md").read_text()
    commands = re.search(r"```sh\n(old=.*?)```", guide, re.DOTALL)[1]
    kubectl = f'kubectl() {{ echo "$*"; case "$*" in *" wait "*) return {wait_status};; esac; }}\n'
    done = subprocess.run(
        ["/bin/sh", "-c", kubectl + commands], capture_output=True, text=True, timeout=60, check=False
    )
    assert ("rollout resume" in done.stdout) == is_resumed


def test_a_misspelt_field_fails_validation(tmp_path):
    misspelt = tmp_path / "worker.yaml"
    misspelt.write_text((DEPLOY / "kubernetes/base/worker.yaml").read_text().replace("runAsNonRoot", "runAsNonroot"))
    done = validate(misspelt)
    assert done.returncode == 1
    assert "'runAsNonroot' was unexpected" in done.stdout


def test_kustomizations_list_every_manifest_and_nothing_missing():
    listed = [
        (path.parent / name).resolve()
        for path in DEPLOY.rglob("kustomization.yaml")
        for name in yaml.safe_load(path.read_text()).get("resources", ())
    ]
    assert sorted(path for path in listed if not (path / "kustomization.yaml").exists()) == MANIFESTS


def test_the_parser_accepts_every_command(pods, services):
    commands = [json.loads(line) for line in dockerfile("CMD")]
    commands += [pods[name]["containers"][0]["command"] for name in ("scheduler", "worker")]
    commands += [service["command"] for service in services.values() if "build" in service]
    for words in commands:
        options = parse(words)
        assert "grace" in options or options["host"] == "0.0.0.0"  # noqa: S104  # the container's own interfaces
    with pytest.raises(Exception, match="No such option"):
        parse(["wsaios", "worker", "start", "--slot", "4"])


@pytest.mark.parametrize("name", ["scheduler", "worker"])
def test_only_monitoring_namespaces_reach_the_metrics_port(resources, pods, name):
    container = pods[name]["containers"][0]
    options = parse(container["command"])
    assert options["metrics_host"] == "0.0.0.0"  # noqa: S104  # the container's own interfaces
    assert {"name": "metrics", "containerPort": options["metrics_port"]} in container["ports"]
    [(selector, sources)] = [
        (policy["spec"]["podSelector"], rule["from"])
        for policy in resources
        if policy["kind"] == "NetworkPolicy"
        for rule in policy["spec"].get("ingress", ())
        if {"port": options["metrics_port"]} in rule["ports"]
    ]
    assert name in selector["matchExpressions"][0]["values"]
    assert sources == [{"namespaceSelector": {"matchLabels": {"wsaios-monitoring": "true"}}}]


def test_a_worker_has_time_to_drain_before_it_is_killed(pods, services):
    pod, service = pods["worker"], services["worker"]
    assert parse(pod["containers"][0]["command"])["grace"] < pod["terminationGracePeriodSeconds"]
    assert parse(service["command"])["grace"] < int(service["stop_grace_period"].removesuffix("s"))


def test_a_scheduler_has_time_to_drain_requests_and_then_model_calls(pods, services):
    pod = pods["scheduler"]
    (container,) = pod["containers"]
    pre_stop_s = int(container["lifecycle"]["preStop"]["exec"]["command"][-1])
    assert pre_stop_s + 2 * parse(container["command"])["drain"] + 20 <= pod["terminationGracePeriodSeconds"]
    for service in (services["scheduler-1"], services["scheduler-2"]):
        assert 2 * parse(service["command"])["drain"] + 20 <= int(service["stop_grace_period"].removesuffix("s"))


def test_the_configuration_names_a_handler_and_a_secret_that_exist(pods, services):
    lane = read_config("wsaios.toml", DEPLOY / "app").lanes["remote"]
    [(module, function)] = [name.split(":") for name in lane.handlers]
    assert runpy.run_path(str(DEPLOY / "app" / f"{module}.py"))[function]("ha") == "ha ha"
    for name in ("scheduler", "worker"):
        assert lane.secret_env in [variable["name"] for variable in pods[name]["containers"][0]["env"]]
    assert all(lane.secret_env in service["environment"] for service in services.values() if "build" in service)


async def test_probes_get_an_answer_without_a_key(pods, services, tmp_path):
    import httpx  # noqa: PLC0415

    from wsaios.server.app import Server  # noqa: PLC0415  # slow to import

    container = pods["scheduler"]["containers"][0]
    probes = [container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")]
    check = httpx.URL(re.search(r"http://[^']+", services["scheduler-1"]["healthcheck"]["test"][-1])[0])
    server = Server(Scheduler(f"sqlite:///{tmp_path}/work.db"))
    client = httpx.AsyncClient(transport=httpx.ASGITransport(server.app), base_url="http://127.0.0.1")
    async with server.lifespan(server.app), client:
        for probe in [*probes, {"path": check.path, "port": check.port}]:
            assert probe["port"] == parse(container["command"])["port"]
            assert (await client.get(probe["path"])).status_code == 200


def test_no_argument_of_a_health_check_has_a_space(services):
    arguments = [argument for service in services.values() for argument in service["healthcheck"]["test"]]
    assert [argument for argument in arguments if " " in argument] == []


def test_compose_publishes_only_on_loopback_and_has_no_default_secrets(services):
    assert {port.split(":")[0] for each in services.values() for port in each.get("ports", ())} == {"127.0.0.1"}
    for service in services.values():
        for name, value in service.get("environment", {}).items():
            if re.search("PASSWORD|KEY|SECRET", name):
                assert re.fullmatch(r"\$\{\w+:\?.*\}", value), name


def test_the_image_copies_files_and_installs_extras_that_exist():
    sources = [name for line in dockerfile("COPY") if "--from" not in line for name in line.split()[:-1]]
    allowed = [line[1:] for line in (ROOT / ".dockerignore").read_text().splitlines() if line.startswith("!")]
    for name in sources:
        assert (ROOT / name).exists()
        assert any(map(Path(name).is_relative_to, allowed)), name
    [extras] = dockerfile("ARG")
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    assert set(extras.removeprefix("EXTRAS=").split(",")) <= set(declared)
    assert "prices" in extras.split(","), "without it, a hosted model cannot run under a cost quota"


async def test_a_workers_probes_answer_on_its_metrics_port(pods, services):
    import httpx  # noqa: PLC0415

    from wsaios.monitoring.metrics.endpoint import serving  # noqa: PLC0415  # slow to import

    container, service = pods["worker"]["containers"][0], services["worker"]
    probes = [container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")]
    check = httpx.URL(re.search(r"http://[^']+", service["healthcheck"]["test"][-1])[0])
    assert {probe["port"] for probe in probes} == {parse(container["command"])["metrics_port"]}
    assert (check.path, check.port) == (probes[-1]["path"], parse(service["command"])["metrics_port"])
    ready = False
    async with serving(None, "127.0.0.1", 0, lambda: ready) as url, httpx.AsyncClient(trust_env=False) as client:
        urls = [httpx.URL(url).join(probe["path"]) for probe in probes]
        assert [(await client.get(each)).status_code for each in urls] == [200, 200, 503]
        code = service["healthcheck"]["test"][-1].replace(str(check), str(urls[-1]))
        health_check = partial(subprocess.run, [sys.executable, "-c", code], env={}, capture_output=True, check=False)
        assert b"503" in (await asyncio.to_thread(health_check)).stderr
        ready = True
        assert (await client.get(urls[-1])).status_code == 200
        assert (await asyncio.to_thread(health_check)).returncode == 0


def test_prometheus_scrapes_every_scheduler_and_the_pods_metrics_port(pods, services):
    def job(name):
        return yaml.safe_load((DEPLOY / "monitoring" / name).read_text())["scrape_configs"][0]

    published = [port.rpartition(":")[0] for each in services.values() for port in each.get("ports", ())]
    assert job("prometheus.yml")["static_configs"] == [{"targets": published}]
    kept = job("prometheus-kubernetes.yml")["relabel_configs"][0]["regex"]
    namespace = yaml.safe_load((DEPLOY / "kubernetes/tenants/acme/kustomization.yaml").read_text())["namespace"]
    containers = {name: pod["containers"][0] for name, pod in pods.items()}
    ports = [(name, each["containerPort"]) for name, it in containers.items() for each in it.get("ports", ())]
    scraped = [(name, port) for name, port in ports if re.fullmatch(kept, f"{namespace};{name};{port}")]
    assert scraped == [("scheduler", 9420), ("worker", 9420)]
