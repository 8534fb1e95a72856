"""Overload a service on 127.0.0.1, and show its response: an alert, a scale-out, the recovery and a scale-in.

The handler sleeps, so more processes help even on two cores. The alert settings are shortened to fit into the test.
Exits with 1 if a part of the response is missing.
"""

import argparse
import os
import re
import secrets
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory

import httpx
import msgspec

from wsaios.kernel.monitoring.alert import AlertList
from wsaios.monitoring.loadtest.observer import events_of

WSAIOS = (sys.executable, "-m", "wsaios")
TIMEOUT_S = 90
PARTS = {"firing": "alert", "scale_out": "scale-out", "resolved": "recovery", "scale_in": "scale-in"}
# Each new worker process imports the handler's module, so that is kept apart from the scheduler's.
FILES = {
    "work.py": """\
import time

def sleep(seconds: float) -> None:
    time.sleep(seconds)
""",
    "app.py": """\
from work import sleep
from wsaios import Scheduler

scheduler = Scheduler(lanes={"process": 2})
scheduler.add_handler("sleep", sleep, lane="process")
""",
}


def settings(rate: float, seconds: float, workers: int) -> str:
    """Return wsaios.toml. The defaults are the same thresholds for 1,000 tasks a second, but longer times."""
    return f"""\
[alerts]
interval_s = {min(1, seconds / 30)}
clear_s = {seconds / 12}
queue_length = {{ above = {5 * rate}, for_s = {seconds / 20} }}
utilization.for_s = {seconds / 20}
latency.for_s = {seconds / 20}
scale.process = {{ most = {2 * workers}, cooldown_s = {seconds / 10}, scale_in_s = {seconds / 6} }}
"""


@contextmanager
def serving(folder: Path, env: dict[str, str], front_ends: int) -> Iterator[str]:
    """Run `wsaios serve` in a folder, and yield its URL."""
    log = folder / "serve.log"
    command = [*WSAIOS, "serve", "--app", "app:scheduler", "--port", "0", f"--front-ends={front_ends}"]
    with log.open("wb") as file, subprocess.Popen(command, cwd=folder, env=env, stdout=file, stderr=file) as server:
        try:
            while not (found := re.search(r"serving .* on (http://\S+) ", log.read_text())):
                if server.poll() is not None:
                    sys.exit(log.read_text())
                time.sleep(0.05)
            yield found[1]
        finally:
            server.terminate()


def follow(http: httpx.Client, load: subprocess.Popen[str], started_at: datetime) -> list[str]:
    """Print alerts and actions until the load has ended and all are undone. Return the parts that are missing."""
    shown, until_s = set(), time.monotonic() + TIMEOUT_S
    while time.monotonic() < until_s:
        alerts = msgspec.json.decode(http.get("/alerts").raise_for_status().content, type=AlertList)
        for event in events_of(alerts, started_at):
            if event not in shown:
                shown.add(event)
                print(f"{event.at_s:7.1f} s  {event.text}", flush=True)
        actions = [action for alert in alerts.history for action in alert.actions]
        undone = not alerts.active and all(action.undone_at for action in actions if action.kind == "scale_out")
        if load.poll() is None:
            until_s = time.monotonic() + TIMEOUT_S
        elif undone and not http.get("/overview").raise_for_status().json()["live"]:
            break
        time.sleep(0.5)
    kinds = {event.kind for event in shown} - ({"resolved"} if alerts.active else set())
    return [name for kind, name in PARTS.items() if kind not in kinds]


def main() -> None:
    """Run the demo."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rate", type=float, default=1000, help="tasks a second")
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--workers", type=int, default=10, help="processes that the load keeps busy; 2 at the start")
    parser.add_argument("--front-ends", type=int, default=0, help="processes that take the service's connections")
    parser.add_argument("--chart", type=Path, default=Path(__file__).with_name("work") / "load.svg")
    given = parser.parse_args()
    given.chart.parent.mkdir(parents=True, exist_ok=True)
    key, sleep_s = secrets.token_urlsafe(32), given.workers / given.rate
    env = {name: value for name, value in os.environ.items() if not name.startswith("WSAIOS_")}
    env["WSAIOS_API_KEY"] = key
    with TemporaryDirectory() as folder:
        for name, text in FILES.items():
            Path(folder, name).write_text(text)
        Path(folder, "wsaios.toml").write_text(settings(given.rate, given.seconds, given.workers))
        with (
            serving(Path(folder), env, given.front_ends) as url,
            httpx.Client(
                base_url=f"{url}/api/v1", headers={"Authorization": f"Bearer {key}"}, timeout=60, trust_env=False
            ) as http,
        ):
            print(
                f"Tasks of {sleep_s * 1000:g} ms go to 2 processes, which can run {2 / sleep_s:g} a second.", flush=True
            )
            command = [*WSAIOS, "loadtest", url, "--handler", "sleep", "--arguments", f'{{"seconds": {sleep_s}}}']
            command += ["--no-wait", f"--rate={given.rate}", f"--seconds={given.seconds}"]
            command += ["--connections=200", f"--timeout={TIMEOUT_S}"]
            command += [f"--watch={given.seconds / 3}", f"--chart={given.chart}"]
            with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as load:
                missing = follow(http, load, datetime.now(UTC))
                table = load.communicate()[0].partition("\n\n")[0]
            ended = http.get("/overview").raise_for_status().json()["ended"]
    print(f"\n{table.rstrip()}\n\n{ended.get('succeeded', 0):,} tasks succeeded. The chart is {given.chart}.")
    if missing or load.returncode:
        sys.exit(f"Missing: {', '.join(missing)}." if missing else "Some requests failed.")
    print(f"The response was complete: {', '.join(PARTS.values())}.")


if __name__ == "__main__":
    main()
