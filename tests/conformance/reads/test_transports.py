"""Every read request works through every transport, on both databases.

A ledger's own transport is the socket on SQLite, and the database itself on PostgreSQL. It is also tried after the
scheduler has stopped, when the client must answer from the ledger.
"""

import asyncio
from collections import defaultdict
from contextlib import AsyncExitStack

import pytest

from tests.acceptance.model_service import model_service
from tests.conformance.reads import app, examples
from tests.servers.wsaios_serve import ADMIN_KEY, Served
from wsaios import AsyncClient, errors
from wsaios.scheduler import requests
from wsaios.transport.connect import transport_for

PARTS_OF_A_STREAM = {requests.FollowNext, requests.FollowEnd}
"""`Transport.follow` sends these after `FollowOpen`."""
REFUSED_OVER_HTTP = {requests.GetRecords, requests.ScanRecords, requests.TurnHistory}
RETRY_S = 30


def subclasses(base):
    return {kind for child in base.__subclasses__() for kind in {child} | subclasses(child)}


READS = sorted(subclasses(requests.Read) - {requests.Wait} - PARTS_OF_A_STREAM, key=lambda kind: kind.__name__)


async def ask(transport, request):
    if isinstance(request, requests.FollowOpen):
        return [page async for page in transport.follow(request.ranges)]
    return await transport.ask(request)


async def ask_all(transport, all_examples):
    """Return the examples of each class of request, each with its answer or exception."""
    asking = (ask(transport, example.request) for example in all_examples)
    by_class = defaultdict(list)
    for example, answer in zip(all_examples, await asyncio.gather(*asking, return_exceptions=True), strict=True):
        by_class[type(example.request)].append((example, answer))
    return by_class


async def fill_and_read(url, served, fingerprints):
    async with AsyncExitStack() as stack:

        def connect(address, api_key=None):
            transport = transport_for(address, RETRY_S, api_key)
            stack.push_async_callback(transport.close)
            return transport

        client = await stack.enter_async_context(AsyncClient(url))
        own = connect(url)
        http = connect(served.url, ADMIN_KEY)
        all_examples = [
            *await examples.tasks(client),
            *await examples.chats(client),
            *await examples.batches(client, own, fingerprints),
            *await examples.batch_keys([own, http]),
            *await examples.workflows(client, own),
            *await examples.components(client, own),
            *await examples.records(own),
        ]
        answers = {"own": await ask_all(own, all_examples), "http": await ask_all(http, all_examples)}
        await asyncio.to_thread(served.stop)
        answers["no_scheduler"] = await ask_all(connect(url), all_examples)
        return answers


@pytest.fixture(scope="module", params=["sqlite", "postgres"])
def answers(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("reads")
    url = request.getfixturevalue("postgres").fresh() if request.param == "postgres" else f"sqlite:///{folder}/work.db"
    (folder / "served.py").write_text(f"from {app.__name__} import new_scheduler\nscheduler = new_scheduler()\n")
    with model_service() as provider, pytest.MonkeyPatch.context() as patch:
        for variable, value in provider.environment.items():
            patch.setenv(variable, value)
        fingerprints = app.new_scheduler()._registry.specs["model/chat"].fingerprints  # noqa: SLF001  # as a plan has them
        with Served(folder, "--app", "served:scheduler", env={"WSAIOS_LEDGER": url}) as served:
            return asyncio.run(fill_and_read(url, served, fingerprints))


@pytest.mark.parametrize("transport", ["own", "http", "no_scheduler"])
@pytest.mark.parametrize("kind", READS, ids=lambda kind: kind.__name__)
def test_a_read_returns_what_the_ledger_has(answers, transport, kind):
    assert answers[transport][kind], f"add an example of {kind.__name__} to examples.py"
    for example, answer in answers[transport][kind]:
        if transport == "http" and kind in REFUSED_OVER_HTTP:
            assert isinstance(answer, errors.Forbidden)
        elif isinstance(answer, BaseException):
            raise answer
        else:
            assert example.expected in repr(answer)
