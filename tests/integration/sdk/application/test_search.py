"""Finding tasks by their arguments and runs by their input, from Python and the command line."""

import asyncio
import json
from types import SimpleNamespace
from uuid import UUID

import pytest
from typer.testing import CliRunner

import wsaios
from tests.polling import eventually
from wsaios.cli.common import search as cli_search
from wsaios.cli.task import listing as task_list
from wsaios.cli.task.commands import task as task_commands
from wsaios.cli.workflow.runs import runs as run_commands
from wsaios.kernel.errors import InvalidInput
from wsaios.scheduler.service.storage import timed_scan
from wsaios.testing import FakeModel

FLOW = {"name": "flow", "input": {"id": {"type": "integer"}}, "steps": [{"id": "one", "handler": "ship"}]}


async def ship(**_):
    pass


@pytest.fixture(autouse=True)
def _two_rows_a_request(monkeypatch):
    monkeypatch.setattr(timed_scan, "TIME_LIMIT_S", 0)
    monkeypatch.setattr(timed_scan, "_FIRST_ROWS", 2)


@pytest.fixture
async def scheduler(url):
    made = wsaios.Scheduler(url)
    made.add_handler("ship", ship)
    made.add_model("chat", FakeModel("Fine."))
    async with made:
        yield made


def ids(items):
    return [item.id for item in items]


async def listed(commands, url, *flags):
    return await asyncio.to_thread(CliRunner().invoke, commands, ["list", "--ledger", url, *flags])


async def test_only_whole_values_of_the_same_type_match(scheduler):
    values = ["A1", "A12", 1, "1", True, None, "", [1], [True], {"order": "A1"}, '订单 "é"\\\n\0🙂', UUID(int=7)]
    tasks = [await scheduler.submit("ship", {"order": value, "备注": "A1"}) for value in values]
    await scheduler.submit("ship")
    for value, task in zip(values, tasks, strict=True):
        assert ids(await scheduler.tasks(arguments={"order": value, "备注": "A1"})) == [task.id]
    assert await scheduler.tasks(arguments={"order": "A1", "备注": "A2"}) == []
    for wrong in ("order=A1", {1: 2}, {"order": object()}, {"order": "\ud800"}):
        with pytest.raises(InvalidInput, match="arguments"):
            await scheduler.tasks(arguments=wrong)


async def test_a_dotted_name_reaches_into_objects_and_finds_keys_with_dots(scheduler):
    matching = [{"a": {"b": {"c": 7}}}, {"a.b.c": 7}, {"a.b": {"c": 7}}, {"a": {"b.c": 7}}]
    others = [{"a": {"b": {"c": 70, "d": 7}}}, {"a": {"b": 7}}, {"a": [{"b": {"c": 7}}]}, {"a": "b.c"}, {"": {"c": 7}}]
    others.append({"a": {"b.c": 7}, "a.b.c": 8})
    tasks = ids([await scheduler.submit("ship", arguments) for arguments in matching + others])
    django_call = {"task": "ship", "args": [{"b": {"c": 7}}], "arg_names": ["a"], "kwargs": {}}
    django_task = await scheduler.submit("django.task", django_call, delay_s=3600)

    assert ids(await scheduler.tasks(arguments={"a.b.c": 7})) == [*tasks[:4], django_task.id]
    assert ids(await scheduler.tasks(arguments={"0.b": {"c": 7}})) == [django_task.id]
    assert await scheduler.tasks(arguments={"a.b.missing": None}) == []


@pytest.mark.parametrize("padding", [0, 700_000], ids=["inline", "stored separately"])
async def test_a_dotted_name_finds_a_models_parameter_but_no_credential(scheduler, padding):
    params = {"api_key": "guess", "user": "ann", "extra": {"auth": {"password": "guess"}}, "padding": "x" * padding}
    task = await scheduler.submit("model/chat", {"prompt": "x" * padding, "params": params}, delay_s=3600)

    assert ids(await scheduler.tasks(arguments={"params.user": "ann"})) == [task.id]
    guesses = {"params.api_key": "guess", "params.extra.auth.password": "guess", "params.extra": params["extra"]}
    for name, value in guesses.items():
        assert await scheduler.tasks(arguments={name: value}) == []


async def test_the_command_shows_lanes_and_arguments_without_credentials(scheduler, url):
    await scheduler.submit("ship", {"email": {"ticket": 4711, "body": "\x9b31m"}}, delay_s=3600)
    await scheduler.submit("model/chat", {"prompt": "Hello", "params": {"api_key": "guess"}}, delay_s=3600)
    lanes = [task.lane for task in await scheduler.tasks()]

    header, row = (await listed(task_commands, url, "--argument", "email.ticket=4711")).stdout.splitlines()
    assert (row.split()[3], "arguments" in header) == ("default", False)
    table = (await listed(task_commands, url, "--show-arguments")).stdout
    assert ('{"email":{"ticket":4711' in table, "guess" in table, "\x9b" in table) == (True, False, False)
    documents = json.loads((await listed(task_commands, url, "--show-arguments", "--json")).stdout)
    assert [document["lane"] for document in documents] == lanes
    assert documents[1]["arguments"] == {"prompt": "Hello", "params": {"api_key": "<redacted>"}}
    assert "cannot be combined" in (await listed(task_commands, url, "--show-arguments", "--ids")).stderr


async def test_a_gateway_request_is_not_found_even_while_it_waits(scheduler):
    kept = await scheduler.submit("ship", {"id": 1}, delay_s=3600)
    await scheduler.submit("ship", {"id": 1}, delay_s=3600, transient=True)

    assert len(await scheduler.tasks()) == 2
    assert ids(await scheduler.tasks(arguments={"id": 1})) == [kept.id]


async def test_other_filters_apply_and_merged_handlers_skip_nothing(scheduler):
    django_call = {"task": "ship", "args": [], "kwargs": {"id": 1}}
    calls = [("ship", {"id": 1})] * 5 + [("django.task", django_call)] * 3 + [("ship", {"id": 1})]
    waiting = ids([await scheduler.submit(*call, delay_s=3600) for call in calls])
    other = await scheduler.submit("django.task", django_call | {"task": "bill"}, tenant="acme", delay_s=3600)
    await scheduler.cancel(waiting[0])

    async def matches(**filters):
        return ids(await scheduler.tasks(arguments={"id": 1}, **filters))

    assert await matches(name="ship") == waiting
    assert await matches(name="ship", newest_first=True) == waiting[::-1]
    assert await matches(name="ship", after=waiting[2], limit=3) == waiting[3:6]
    assert await matches(tenant="acme") == [other.id]
    assert await matches(states=["cancelled"]) == waiting[:1]
    assert await matches(until=1) == []


async def test_a_search_that_runs_out_of_time_can_be_continued_without_a_scheduler(scheduler, url):
    await scheduler.stop()
    async with wsaios.AsyncClient(url) as client:
        tasks = [await client.submit("ship", {"id": number}) for number in range(3)]
        first = await client.search_tasks({"id": 2})
        assert first == wsaios.SearchPage([], tasks[1].id, (await tasks[1].status()).accepted_at)
        second = await client.search_tasks({"id": 2}, after=first.next)
        assert (ids(second.items), second.next) == ([tasks[2].id], None)


async def test_a_models_tasks_are_found_by_column_or_long_prompt_but_not_by_a_credential(scheduler):
    await scheduler.submit_many("model/chat", [{"order": "A1"}, {"order": "A2"}], prompt="Where is {order}?")
    assert [task.row for task in await scheduler.tasks(arguments={"order": "A2"})] == [2]
    prompt = "word " * 150_000
    params = {"api_key": "not-a-real-key"}
    task = await scheduler.submit("model/chat", {"prompt": prompt, "system": prompt, "params": params}, delay_s=3600)
    assert ids(await scheduler.tasks(arguments={"prompt": prompt})) == [task.id]
    assert await scheduler.tasks(arguments={"params": params}) == []


async def test_a_task_in_a_later_stage_is_found_by_its_short_first_arguments(scheduler, url):
    @scheduler.handler()
    async def bill(receipt):
        pass

    long_values = {"text": "word " * 100} | {f"note{number}": "x" * 200 for number in range(10)}
    task = await scheduler.submit("ship", {**long_values, "order": "订单1"}, then="bill")
    await scheduler.submit_many("ship", [{"order": "订单2"}, {"order": "订单3"}], then="bill")
    params = {"api_key": "not-a-real-key"}
    await scheduler.submit("model/chat", {"prompt": "Hello", "params": params}, then="bill")

    async def have_finished():
        return len(await scheduler.tasks(["succeeded"])) == 4

    await eventually(have_finished)
    await scheduler.stop()
    async with wsaios.AsyncClient(url) as client:
        assert ids(await client.tasks(arguments={"order": "订单1"})) == [task.id]
        assert [row.row for row in await client.tasks(arguments={"order": "订单3"})] == [2]
        assert len(await client.tasks(arguments={"prompt": "Hello", "previous_result": "Fine."})) == 1
        for not_kept in ({"params": params}, {"text": long_values["text"]}, {"note9": long_values["note9"]}):
            assert await client.tasks(arguments=not_kept) == []


async def test_the_command_finds_the_number_and_the_string(scheduler, url):
    tasks = ids([await scheduler.submit("ship", {"id": value}) for value in (42, 420, "a=b", "42")])
    for pair, expected in {"id=42": tasks[::3], 'id="42"': tasks[3:], "id=a=b": tasks[2:3]}.items():
        assert (await listed(task_commands, url, "--ids", "--argument", pair)).stdout.split() == expected
    assert "must be NAME=VALUE" in (await listed(task_commands, url, "--argument", "42")).stderr
    assert "twice" in (await listed(task_commands, url, "--argument", "id=1", "--argument", "id=2")).stderr


async def test_an_interrupted_command_shows_its_matches_and_how_to_continue(scheduler, url, monkeypatch):
    tasks = ids([await scheduler.submit("ship", {"id": value}) for value in (1, 2, 1)])
    search_tasks = wsaios.Client.search_tasks

    def interrupted(*arguments, after, **filters):
        if after:
            raise KeyboardInterrupt
        return search_tasks(*arguments, **filters)

    monkeypatch.setattr(wsaios.Client, "search_tasks", interrupted)
    monkeypatch.setattr(cli_search, "_REPORT_EVERY_S", 0)
    result = await listed(task_commands, url, "--ids", "--argument", "id=1")
    assert (result.exit_code, result.stdout.split()) == (130, tasks[:1])
    assert "UTC, 1 found" in result.stderr
    assert f"--after {tasks[1]}" in result.stderr


async def test_the_command_stops_asking_a_stalled_scheduler_for_lanes(scheduler, monkeypatch):
    for handler in ("one", "two", "three"):
        await scheduler.submit(handler)
    tasks = {task.id: task for task in await scheduler.tasks()}
    asked = []

    def status_after_timeout(task_id):
        asked.append(task_id)
        return tasks[task_id]

    monkeypatch.setattr(task_list, "time", SimpleNamespace(monotonic=lambda: len(asked)))
    client = SimpleNamespace(status=status_after_timeout)
    task_list.print_tasks(client, list(tasks.values()), limit=9, ids=False, show_arguments=False, as_json=False)
    assert len(asked) == 1


async def test_runs_are_found_by_a_dotted_name(scheduler):
    flow = FLOW | {"input": {"email": {"type": "object"}}}
    runs = [await scheduler.run_workflow(flow, input={"email": {"ticket": number}}) for number in (1, 10)]
    assert ids(await scheduler.runs(input={"email.ticket": 1})) == [runs[0].id]


async def test_runs_are_found_by_their_input(scheduler, url):
    runs = [await scheduler.run_workflow(FLOW, input={"id": number}) for number in (1, 2, 3, 1)]
    assert ids(await scheduler.runs(input={"id": 1})) == [runs[3].id, runs[0].id]
    assert ids(await scheduler.runs(input={"id": 1}, before=runs[3])) == [runs[0].id]
    assert await scheduler.runs(input={"id": 1}, workflow="other") == []
    output = (await listed(run_commands, url, "--input", "id=2")).stdout
    assert [run.id in output for run in runs] == [False, True, False, False]
