"""With `reuse`, a batch pays only for the requests that no other batch has an answer to."""

import asyncio
import json
from contextlib import closing
from itertools import count

import apsw
import pytest

import wsaios
from tests.acceptance.model_service import chat, error, model_service
from tests.integration.batches.interfaces.ways import (
    HANDLER,
    assert_billed_as_recorded,
    finished,
    in_python,
    rows_of,
    until,
)
from wsaios import AsyncClient, Scheduler
from wsaios.kernel.errors import InvalidInput
from wsaios.ledger.sqlite import lookups
from wsaios.scheduler.core.tasks import reuse
from wsaios.scheduler.requests import AnsweredRequests
from wsaios.scheduler.service.reuse import service
from wsaios.scheduler.service.reuse.forecast import numbered_requests

JUDGE = {"then": ["model/judge"], "then_prompt": "judge {result} by {rule}", "prompt": "{text}"}
_TOPICS = count()


@pytest.fixture
async def scheduler(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(reuse, "LOOK_UP_ROWS", 3)
    async with Scheduler("sqlite:///work.db") as running:
        running.add_model("chat", running=2)
        running.add_model("judge")
        yield running


def prompts(*texts):
    return [{"prompt": text} for text in texts]


async def run(scheduler, rows, handler=HANDLER, **options):
    """Return a finished batch's results, and how many of its rows were reused."""
    batch = await scheduler.submit_many(handler, rows, **{"reuse": True, **options})
    results = [await task.result() for task in batch]
    return results, (await scheduler.batch_status(batch.id)).reused


async def forecast(rows):
    """Return the positions of the rows for which the forecast finds an answer."""
    (requests,) = numbered_requests(rows)
    async with AsyncClient("sqlite:///work.db") as client:
        return await client.asked(AnsweredRequests(HANDLER, requests))


async def test_every_way_pays_only_for_an_added_row(way, provider):
    # The service's ledger outlives the test.
    system = f"topic {next(_TOPICS)}"
    await finished(way, await way.submit(5, system=system))
    provider.reset()
    batch = await way.submit(6, system=system, reuse=True)
    view = await finished(way, batch)
    assert (view.ended, view.reused, provider.prompts) == ({"succeeded": 6}, 5, ["row 5"])
    await assert_billed_as_recorded(way, batch, provider)


async def test_without_the_option_every_row_is_asked_again(scheduler, provider):
    await run(scheduler, rows_of(2))
    assert (await run(scheduler, rows_of(2), reuse=False))[1] == 0
    assert len(provider.requests) == 4


async def test_corrected_and_reordered_rows_cost_only_themselves(scheduler, provider):
    await run(scheduler, prompts(*"abcdefg"))
    provider.reset()
    assert await run(scheduler, prompts(*"gfxdcba")) == (list("GFXDCBA"), 6)
    assert await run(scheduler, prompts(*"exb")) == (list("EXB"), 3)
    assert provider.prompts == ["x"]


async def test_equal_rows_stay_separate_calls(scheduler, provider):
    numbers = count()
    provider.script = lambda _: chat(f"sample {next(numbers)}")
    first, _ = await run(scheduler, prompts(*"aaaa"))
    second, reused = await run(scheduler, prompts(*"aaaaa"))
    assert (second, reused) == ([*first, "sample 4"], 4)
    assert len(set(second)) == 5


async def test_the_rendered_request_counts_and_not_how_it_was_written(scheduler, provider):
    await run(scheduler, [{"word": "tea", "other": 1}], prompt="say {word}", params={"seed": 1, "top_p": 1})
    row = {"messages": [{"role": "user", "content": "say tea"}], "params": {"top_p": 1, "seed": 1}}
    assert await run(scheduler, [row]) == (["SAY TEA"], 1)
    assert len(provider.requests) == 1


@pytest.mark.parametrize(
    "other", [{"tenant": "b"}, {"system": "be brief"}, {"params": {"seed": 2}}, {"handler": "model/judge"}]
)
async def test_another_tenant_request_or_model_is_asked(scheduler, provider, other):
    await run(scheduler, prompts("a"))
    assert await run(scheduler, prompts("a"), **other) == (["A"], 0)
    assert len(provider.requests) == 2


async def test_answers_belong_to_the_server_and_the_settings_that_gave_them(provider, tmp_path):
    async def run_with(**settings):
        async with Scheduler(f"sqlite:///{tmp_path}/work.db") as scheduler:
            scheduler.add_model("chat", **settings)
            return await run(scheduler, prompts("a"))

    with model_service() as other:
        other.script = lambda _: chat("other")
        await run_with()
        assert await run_with(base_url=other.url) == (["other"], 0)
    assert await run_with(params={"temperature": 2}) == (["A"], 0)
    assert await run_with(running=7) == (["A"], 1)
    assert len(provider.requests) == 2


def test_the_order_of_the_fields_in_a_configured_schema_counts(provider, tmp_path, monkeypatch):
    def calls_with(*fields):
        (tmp_path / "schema.json").write_text(json.dumps({"type": "object", "properties": dict.fromkeys(fields, True)}))
        wsaios.map(prompts("a"), model="chat", quiet=True)
        return len(provider.requests)

    monkeypatch.chdir(tmp_path)
    (tmp_path / "wsaios.toml").write_text('[models.chat]\nschema = "schema.json"\n')
    provider.script = lambda _: chat('{"label": "tea", "reason": "leaves"}')
    assert [calls_with("label", "reason"), calls_with("reason", "label"), calls_with("label", "reason")] == [1, 2, 2]


async def test_a_failed_row_is_asked_again_and_a_cut_off_answer_stays_marked(scheduler, provider):
    provider.script = lambda request: error(400, "no") if "bad" in str(request.body) else chat("half", "length")
    await finished(
        in_python(scheduler),
        (await scheduler.submit_many(HANDLER, prompts("bad", "long"), params={"max_tokens": 2})).id,
    )
    provider.reset()
    asked, reused = await scheduler.submit_many(HANDLER, prompts("bad", "long"), params={"max_tokens": 2}, reuse=True)
    assert (await asked.result(), await reused.result(), provider.prompts) == ("BAD", "half", ["bad"])
    status = await reused.status()
    assert (status.truncated, status.finish_reason, status.usage.tokens) == (True, "length", 0)


async def test_a_stopped_batch_gives_its_answers_and_those_use_no_cap(scheduler, provider):
    stopped = await scheduler.submit_many(HANDLER, rows_of(20), token_budget=90)
    paid = (await until(in_python(scheduler), stopped.id, lambda view: view.stopped)).done
    results, reused = await run(scheduler, rows_of(20), token_budget=9 * (21 - paid))
    assert (results, reused) == ([f"ROW {number}" for number in range(20)], paid)
    assert len(provider.requests) == 20


async def test_a_chain_reuses_as_many_stages_as_are_the_same(scheduler, provider):
    rows = [{"text": "a", "rule": "x"}, {"text": "b", "rule": "x"}]
    await run(scheduler, rows[:1], prompt="{text}")
    assert await run(scheduler, rows, **JUDGE) == (["JUDGE A BY X", "JUDGE B BY X"], 1)
    assert sorted(provider.prompts) == ["a", "b", "judge A by x", "judge B by x"]
    provider.reset()
    rows[1]["rule"] = "y"
    assert await run(scheduler, rows, **JUDGE) == (["JUDGE A BY X", "JUDGE B BY Y"], 2)
    assert await run(scheduler, rows, **JUDGE | {"then_prompt": "rate {result}"}) == (["RATE A", "RATE B"], 2)
    assert await run(scheduler, rows, prompt="{text}") == (["A", "B"], 2)
    assert sorted(provider.prompts) == ["judge B by y", "rate A", "rate B"]


async def test_a_function_after_the_model_runs_again_even_with_a_small_buffer(scheduler, provider):
    seen = []

    @scheduler.handler(name="note")
    async def note(answer):
        seen.append(answer)
        return answer.lower()

    then = [{"handler": "note", "buffer": 2}]
    await run(scheduler, prompts(*"abcde"), then=then)
    assert await run(scheduler, prompts(*"abcdef"), then=then) == (list("abcdef"), 5)
    assert (len(seen), len(provider.requests)) == (11, 6)


async def test_a_model_after_a_function_reuses_what_it_was_asked_before(scheduler, provider):
    @scheduler.handler(name="clean")
    async def clean(text):
        return text.strip()

    await run(scheduler, [{"text": "a "}], handler="clean", then=["model/judge"])
    assert await run(scheduler, [{"text": " a"}, {"text": "b"}], handler="clean", then=["model/judge"]) == (
        ["A", "B"],
        1,
    )
    assert await run(scheduler, prompts("b"), then=["clean", "model/judge"]) == (["B"], 0)
    assert await run(scheduler, prompts("b"), then=["clean", "model/judge"]) == (["B"], 1)
    assert provider.prompts == ["B", "a", "b", "b"]


async def test_reused_answers_do_not_overflow_a_queue_that_rejects_rows(scheduler, provider):
    scheduler.add_handler("lower", lambda answer: answer.lower())
    await run(scheduler, prompts(*"abcdefg"))
    then = [{"handler": "lower", "buffer": 1, "overflow": "reject"}]
    assert await run(scheduler, prompts(*"abcdefg"), then=then) == (list("abcdefg"), 7)


@pytest.mark.parametrize("where", ["batch", "settings"])
async def test_a_whole_answer_holds_under_any_limit_that_it_fits(provider, tmp_path, where):
    async def asked_under(limit):
        provider.reset()
        provider.script = lambda request: chat("half", "length") if "long" in str(request.body) else chat("whole")
        params = {"params": {"max_tokens": limit}}
        async with Scheduler(f"sqlite:///{tmp_path}/work.db") as scheduler:
            scheduler.add_model("chat", **params if where == "settings" else {})
            await run(scheduler, prompts("long", "short"), **params if where == "batch" else {})
        return sorted(provider.prompts)

    both = ["long", "short"]
    assert [await asked_under(limit) for limit in (20, 200, 20, 10, 1)] == [both, ["long"], [], ["long"], both]


class Shortener:
    def generate(self, inputs):
        return ["abcdef"[: each.params.get("max_tokens")] for each in inputs]


async def test_an_answer_without_a_finish_reason_is_asked_again_under_a_higher_limit(scheduler):
    scheduler.add_model("own", Shortener)
    limits = [{"max_tokens": 2}, {"max_tokens": 2}, {"max_tokens": 4}, None]
    found = [await run(scheduler, prompts("a"), "model/own", params=limit) for limit in limits]
    assert found == [(["ab"], 0), (["ab"], 1), (["abcd"], 0), (["abcdef"], 0)]


async def test_an_answer_that_no_longer_fits_its_schema_is_asked_again(scheduler, provider, tmp_path):
    schema = {"type": "object", "properties": {"label": {"type": "string"}}, "required": ["label"]}
    provider.script = lambda _: chat('{"label": "tea"}')
    scheduler.add_handler("same", lambda answer: answer)
    await run(scheduler, prompts("a", "b"), schema=schema, then=["same"])
    with closing(apsw.Connection(str(tmp_path / "work.db"))) as ledger:
        ledger.set_busy_timeout(10_000)
        ledger.execute("UPDATE answer_entry SET data = CAST('{}' AS BLOB) WHERE rowid = 1")
    assert await run(scheduler, prompts("a", "b"), schema=schema) == ([{"label": "tea"}] * 2, 1)


async def test_a_scheduler_says_which_requests_have_answers(scheduler, provider):
    await run(scheduler, prompts(*"aab"))
    (requests,) = numbered_requests(prompts(*"axaab"))
    async with AsyncClient("sqlite:///work.db") as client:
        for tenant, answered in (("", [0, 2, 4]), ("b", [])):
            assert await client.asked(AnsweredRequests(HANDLER, requests, tenant=tenant)) == answered


async def test_a_look_up_and_a_forecast_read_only_the_newest_entry_of_a_request(scheduler, provider, monkeypatch):
    for _ in range(3):
        await run(scheduler, prompts("a", "b"))
    entries_read = []
    entries_of = lookups.entries_of
    monkeypatch.setattr(lookups, "entries_of", lambda rows: entries_read.extend(read := entries_of(rows)) or read)
    assert await forecast(prompts("a", "b", "c")) == [0, 1]
    assert await run(scheduler, prompts("a", "b", "c")) == (["A", "B", "C"], 2)
    assert len(entries_read) == 4


async def test_an_older_answer_serves_if_the_newest_was_cut_off(scheduler, provider):
    await run(scheduler, prompts("a"))
    script, provider.script = provider.script, lambda _: chat("cut", finish_reason="length")
    await run(scheduler, prompts("a"), params={"max_tokens": 1}, reuse=False)
    provider.script = script
    assert await forecast(prompts("b", "a")) == [1]
    assert await run(scheduler, prompts("b", "a")) == (["B", "A"], 1)


async def test_an_older_answer_serves_if_the_row_of_the_newest_was_pruned(scheduler, provider, tmp_path):
    for _ in range(2):
        await run(scheduler, prompts("a"))
    with closing(apsw.Connection(str(tmp_path / "work.db"))) as ledger:
        ledger.set_busy_timeout(5000)
        ledger.execute("DELETE FROM outcome WHERE id = (SELECT max(task) FROM answer_entry)")
    assert await run(scheduler, prompts("a")) == (["A"], 1)


async def test_a_large_answer_is_reused_whole(scheduler, provider):
    provider.script = lambda _: chat("x" * 1_200_000)
    first, _ = await run(scheduler, prompts("a"))
    assert await run(scheduler, prompts("a")) == (first, 1)


async def test_a_look_up_that_fails_stops_the_batch_instead_of_paying_again(scheduler, provider, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(service, "find_rows", lambda *_: 1 / 0)
        batch = await scheduler.submit_many(HANDLER, prompts("a"), reuse=True, on_stop="pause")
        view = await until(in_python(scheduler), batch.id, lambda view: view.stopped)
    assert (view.stopped.reason, provider.requests) == ("reuse", [])
    await scheduler.resume(batch.id)
    assert await asyncio.gather(*(task.result() for task in batch)) == ["A"]


async def test_reuse_is_refused_for_a_function(scheduler):
    with pytest.raises(InvalidInput, match="reuse: applies only to a model"):
        await scheduler.submit_many("work", [{}], reuse=True)


LABEL = {"type": "object", "properties": {"label": {"type": "string"}}, "required": ["label"]}
SETTINGS = {"system": "Be brief.", "params": {"temperature": 0, "seed": 7, "max_tokens": 50}, "schema": LABEL}


@pytest.mark.parametrize(
    "declared, given, n_reused",
    [
        (SETTINGS, {}, 2),
        ({"system": "Be brief.", "params": {"seed": 7}}, {"params": {"temperature": 0.0}, "schema": LABEL}, 2),
        ({"system": "Be rude.", "params": {"seed": 8}}, SETTINGS, 2),
        (SETTINGS, {"system": "Be rude."}, 0),
        (SETTINGS, {"params": {"seed": 8}}, 0),
        (SETTINGS | {"params": {"temperature": 0}}, {}, 0),
        (SETTINGS | {"schema": LABEL | {"required": []}}, {}, 0),
    ],
)
async def test_a_setting_is_the_same_in_the_batch_and_in_the_model(scheduler, provider, declared, given, n_reused):
    provider.script = lambda _: chat('{"label": "tea"}')
    await run(scheduler, prompts("a", "b"), **SETTINGS)
    scheduler.add_model("tuned", model="chat", **declared)
    (requests,) = numbered_requests(row | given for row in prompts("a", "b"))
    async with AsyncClient("sqlite:///work.db") as client:
        assert len(await client.asked(AnsweredRequests("model/tuned", requests))) == n_reused
    assert (await run(scheduler, prompts("a", "b"), "model/tuned", **given))[1] == n_reused
    assert len(provider.requests) == 4 - n_reused


async def test_the_rows_of_a_look_up_share_one_copy_of_their_schema(scheduler, provider, monkeypatch):
    found, find_rows = [], service.find_rows
    monkeypatch.setattr(service, "find_rows", lambda *given: found.append(find_rows(*given)) or found[-1])
    provider.script = lambda _: chat("A")
    await run(scheduler, prompts(*"abc"), labels=["A", "B"])
    assert (len(found[0]), len({id(schema) for _, schema in found[0]})) == (3, 1)
