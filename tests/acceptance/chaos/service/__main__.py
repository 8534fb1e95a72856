"""Take a service under load through failovers to a replica that lags, and through rollouts.

Exits with 1 if any work hangs, or if a rollout fails a request or repeats a call.
"""

import argparse
import shutil
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from tests.acceptance.chaos.service.deployment import Deployment
from tests.acceptance.chaos.service.load import Load
from tests.acceptance.model_service import model_service
from tests.servers.redis import served_redis
from tests.servers.replicated_postgres import replicated

_LAG_S = 2.0


def fail_over(times, deployment, provider, database):
    load = Load(deployment, provider, row_s=1.0)
    with load.running(longest_s=30 * times):
        for _ in range(times):
            database.begin_lag()
            time.sleep(_LAG_S)
            database.fail_over()
            wait_for_next_row(load)
            deployment.wait_until_ready()
    report(f"{times} failovers", load)
    assert load.counts["calls repeated"], "the replica has lost no answer, so the run shows nothing"


def roll_out(times, deployment, provider):
    load = Load(deployment, provider, row_s=20.0)
    with load.running(longest_s=180 * times):
        for _ in range(times):
            # A leader that has just started rows has the longest wait.
            deployment.roll_out(before_leader_stops=lambda: wait_for_next_row(load))
    report(f"{times} rollouts", load)
    assert set(+load.counts) == {"chats answered", "rows answered", "runs succeeded"}


def wait_for_next_row(load):
    load.row_started.clear()
    assert load.row_started.wait(60), "the batch hangs"


def report(faults, load):
    counts = ", ".join(f"{count} {outcome}" for outcome, count in sorted(load.counts.items()))
    print(f"{faults}: {counts}; the slowest chat took {load.slowest_chat_s:.1f} s", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--failovers", type=int, default=5)
    parser.add_argument("--rollouts", type=int, default=5)
    options = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="wsaios-chaos-"))
    print(f"after a failure, the logs stay in {folder}", flush=True)
    with replicated() as database, served_redis(folder) as redis, model_service() as provider, ExitStack() as stack:
        deployment = Deployment(stack, folder, database.url, redis.url, provider.url)
        deployment.wait_until_ready()
        if options.failovers:
            fail_over(options.failovers, deployment, provider, database)
        if options.rollouts:
            roll_out(options.rollouts, deployment, provider)
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
