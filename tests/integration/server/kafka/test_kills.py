"""A seeded run through a model, in which the leader is killed three times and the broker is taken away once."""

import random
import threading
import time
from collections import Counter, defaultdict
from contextlib import ExitStack

import pytest

from tests.acceptance.model_service import chat, error, model_service
from tests.integration.server.kafka.helpers import Source
from tests.integration.server.service.helpers import all_pages, unique
from tests.polling import until
from tests.selection import runs_all
from tests.servers.wsaios_serve import Served

pytestmark = pytest.mark.slow
SEED = 7
RECORDS = 1000 if runs_all() else 80
KEYS = RECORDS // 10
CONCURRENCY = 8
"""So many calls can be in flight at a kill."""


class Model:
    """Takes a seeded time for each prompt, and fails the first call for some. `answered` lists (number, leader)."""

    def __init__(self, randomness):
        self.answered = []
        self._killed = set()
        self.allowed = 0
        self._seconds = [randomness.uniform(0, 0.04) for _ in range(RECORDS)]
        self._failing = set(randomness.sample(range(RECORDS), RECORDS // 20))
        self._lock = threading.Lock()

    def __call__(self, request):
        number = int(request.body["messages"][-1]["content"])
        leader = request.headers["authorization"].removeprefix("Bearer ")
        if number in self._failing:
            self._failing.remove(number)
            return error(500, "try again")
        time.sleep(self._seconds[number])
        # The run must not get ahead of the faults, however slow the test's own thread is.
        until(lambda: len(self.answered) < self.allowed or leader in self._killed)
        with self._lock:
            if leader not in self._killed:
                self.answered.append((number, leader))
        return chat(str(number))

    def kill(self, served):
        with self._lock:
            served.kill()
            self._killed.add(served.model_key)

    def answer_until(self, share):
        self.allowed = int(RECORDS * share) + CONCURRENCY
        until(lambda: len(self.answered) >= RECORDS * share)


@pytest.mark.timeout(900)
def test_no_record_is_lost_repeated_or_out_of_order(kafka, postgres, tmp_path):
    randomness = random.Random(SEED)
    keys = [f"key-{randomness.randrange(KEYS)}" for _ in range(RECORDS)]
    model = Model(randomness)
    with model_service() as service, ExitStack() as servers:
        service.script = model
        declared = f'[models.echo]\nbase_url = "{service.url}"\napi_key_env = "OPENAI_API_KEY"\n'
        declared += f"running = {CONCURRENCY}\n"
        source = Source(kafka, tmp_path, partitions=4, handler="model/echo", in_flight=RECORDS // 4, more=declared)
        source.send(*((key, {"prompt": str(number)}) for number, key in enumerate(keys)))
        ledger = postgres.fresh()

        def serve():
            model_key = unique("key-of-one-server-")
            served = Served(tmp_path, env={"WSAIOS_LEDGER": ledger, "OPENAI_API_KEY": model_key})
            served.model_key = model_key
            return servers.enter_context(served)

        leader = serve()
        for share, has_standby in ((0.15, False), (0.35, True), (0.55, False)):
            model.answer_until(share)
            standby = serve() if has_standby else None
            model.kill(leader)
            leader = standby or serve()
        model.answer_until(0.7)
        if kafka.is_mock:
            kafka.take_down()
            model.allowed = 2 * RECORDS
            until(lambda: not any(leader.http.get("/overview").json()["live"].values()))
            if runs_all():  # the reader gives up its connection only after many seconds
                until(lambda: "no connection to the Kafka broker" in leader.output)
            kafka.bring_up()
        model.allowed = 2 * RECORDS
        source.wait_for_commit(RECORDS)
        outcomes = until(lambda: kafka.outcomes(source.results), lambda all_: len({o.source for o in all_}) == RECORDS)
        tasks = all_pages(leader.http, "/tasks", handler="model/echo")

    assert len(tasks) == RECORDS
    assert {outcome.value["state"] for outcome in outcomes} == {"succeeded"}
    answers = {(int(outcome.value["result"]), outcome.key.decode()) for outcome in outcomes}
    assert answers == set(enumerate(keys))
    assert len({(outcome.source, outcome.value["id"]) for outcome in outcomes}) == RECORDS
    by_key = defaultdict(list)
    for number, _ in model.answered:
        by_key[keys[number]].append(number)
    assert all(numbers == sorted(numbers) for numbers in by_key.values())
    assert len(set(model.answered)) == len(model.answered), "one leader bought an answer twice"
    last_leader = dict(model.answered)
    lost_answers = Counter(leader for number, leader in model.answered if leader != last_leader[number])
    # An answer that has arrived is in flight until its commit, while its slot already serves the next call.
    assert all(count <= 2 * CONCURRENCY for count in lost_answers.values()), lost_answers
    print(f"{RECORDS} records: {lost_answers.total()} answered twice, {len(outcomes) - RECORDS} outcomes sent twice")
