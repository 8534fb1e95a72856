"""Rows that go through a provider's batch API end as they do online, at half the price."""

import json

import pytest

from tests.acceptance.model_service import Reply, chat, error
from tests.integration.batches.provider_batches.helpers import (
    HANDLER,
    LEDGER,
    assert_paid_once,
    finished,
    outcome,
    rows_of,
    run,
    submit,
    view_with,
)
from tests.integration.scheduler.erasure import contents
from tests.polling import eventually
from wsaios import Scheduler
from wsaios.definitions.fields import schema_of_fields
from wsaios.inference.provider_batches import anthropic_api, gemini_api, openai_api, sender
from wsaios.inference.provider_batches.api import Limits
from wsaios.inference.provider_batches.job import RunningJob
from wsaios.kernel.errors import InvalidInput

SCHEMA = {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}


def configure(tmp_path, text):
    with (tmp_path / "wsaios.toml").open("a") as file:
        file.write(text)


async def test_bill_is_at_most_051_of_the_online_bill(provider):
    view, usage, results = await run(200, finish_within_s=8 * 3600)
    assert_paid_once(provider, results, usage)
    assert len(provider.online) == 1, "one row measures the online rate"
    assert provider.bill_ratio <= 0.51
    online_cost = (usage.input_tokens * 1000 + usage.output_tokens * 4000) / 1e6
    assert usage.cost / online_cost == pytest.approx(provider.bill_ratio)
    assert {each.id for each in view.provider_batches} == provider.jobs.keys()


@pytest.mark.parametrize("limits", [Limits(3, 10**9), Limits(1000, 700)])
async def test_rows_are_split_by_lines_and_bytes(provider, monkeypatch, limits):
    monkeypatch.setattr(anthropic_api, "LIMITS", limits)
    monkeypatch.setattr(gemini_api, "LIMITS", limits)
    monkeypatch.setattr(openai_api, "DIALECTS", (openai_api.Dialect("", limits),))
    _, usage, results = await run(10)
    assert_paid_once(provider, results, usage)
    assert max(len(each.requests) for each in provider.jobs.values()) == 3


async def test_jobs_stay_small_in_memory_but_a_larger_row_is_still_sent(openai, monkeypatch):
    monkeypatch.setattr(sender, "_JOB_BYTES", 1)
    _, usage, results = await run(3)
    assert_paid_once(openai, results, usage)
    assert len(openai.jobs) == 3


@pytest.mark.parametrize(
    "path, endpoint",
    [
        ("/openai/deployments/chat?api-version=2025-03-01", "/chat/completions"),
        ("/compatible-mode/v1", "/v1/chat/completions"),
        ("/api/paas/v4", "/v4/chat/completions"),
    ],
)
async def test_dialects(openai, monkeypatch, path, endpoint):
    monkeypatch.setenv("OPENAI_BASE_URL", openai.url.removesuffix("/v1") + path)
    openai.azure = "deployments" in path
    _, usage, results = await run()
    assert_paid_once(openai, results, usage)
    assert [each.fields["endpoint"] for each in openai.jobs.values()] == [endpoint]


async def test_answer_that_does_not_fit_the_schema_is_corrected_in_another_batch(openai):
    def script(request):
        _, *later = request.body["messages"][-3:]
        wrong = "never" in json.dumps(request.body) or ("once" in json.dumps(request.body) and len(later) < 2)
        return chat("no JSON") if wrong else None

    openai.script = script
    _, usage, results = await run([{"prompt": each} for each in ("Peru", "once", "never")], schema=SCHEMA)
    assert results[0].result == {"city": "Lima"}
    assert "NOT VALID" in results[1].result["city"]
    assert "does not fit the schema after" in str(results[2].error)
    assert (usage.calls, openai.online) == (len(openai.batched), [])


async def test_labels_are_recognized_and_asked_again_in_the_batch_api(openai):
    def script(asked):
        messages = asked.body["messages"]
        return chat('{"label": "no"}' if len(messages) > 1 else messages[0]["content"].partition("\n")[0])

    openai.script = script
    _, _, results = await run([{"prompt": each} for each in ("YES.", "not yes")], labels=["Yes", "No"])
    assert ([each.result for each in results], len(openai.batched), openai.online) == (["Yes", "No"], 3, [])


async def test_refused_response_format_is_replaced_by_a_simpler_one(openai):
    refusal = error(400, "response_format json_schema is not supported")
    openai.script = lambda asked: (
        refusal if "json_schema" in asked.body["response_format"] else chat('{"city": "Lima"}')
    )
    _, _, results = await run(2, schema=SCHEMA)
    assert [each.result for each in results] == [{"city": "Lima"}] * 2


async def test_failed_rows_are_retried_or_given_up_as_online(openai):
    replies = {"row n0": [error(500, "oops")], "row n1": [error(400, "too long")], "row n2": [error(500, "oops")] * 9}
    openai.script = lambda asked: (replies.get(asked.body["messages"][-1]["content"]) or [None]).pop()
    _, _, results = await run(4, backoff_initial_s=0.001)
    assert [each.state for each in results] == ["succeeded", "failed", "failed", "succeeded"]
    assert "too long" in str(results[1].error)
    assert len(replies["row n2"]) == 9 - 3


async def test_a_line_with_status_0_is_sent_again_but_not_for_ever(openai):
    replies = {"row n0": [Reply(0, {})], "row n1": [Reply(0, {})] * 9}
    openai.script = lambda asked: (replies.get(asked.body["messages"][-1]["content"]) or [None]).pop()
    _, usage, results = await run(3, backoff_initial_s=0.001)
    assert ([row.state for row in results], usage.calls) == (["succeeded", "failed", "succeeded"], 2)
    assert "status 0" in str(results[1].error)


async def test_later_stage_goes_through_the_batch_api_too(openai, tmp_path):
    configure(tmp_path, "[models.judge]\n")
    then = [{"handler": "model/judge", "buffer": 2}]
    _, _, results = await run(5, then=then, then_prompt="is {result}")
    assert [each.result for each in results] == [f"IS ROW N{number}" for number in range(5)]
    assert (len(openai.batched), openai.online) == (10, [])


async def test_embeddings_and_whole_requests(openai, tmp_path):
    configure(tmp_path, "[models.embed]\n")
    request = {"url": "/v1/embeddings", "body": {"input": ["abcd"]}}
    completion = {"url": "/v1/completions", "body": {"prompt": "abcd"}}
    async with Scheduler(LEDGER) as scheduler:
        batch = await scheduler.submit_many("model/embed", [{"text": "abc"}, request], provider_batch=True)
        _, _, vectors = await outcome(scheduler, batch.id)
        _, _, texts = await outcome(scheduler, await submit(scheduler, [completion, {"prompt": "x"}]))
    assert (vectors[0].result, vectors[1].result["data"][0]["embedding"]) == ([3, 1], [4, 1])
    assert (texts[0].result["choices"][0]["text"], texts[1].result) == ("ABCD", "X")
    assert not openai.online


async def test_cache_answers_repeated_rows(openai, tmp_path):
    configure(tmp_path, "cache = true\n")
    _, _, results = await run(rows_of(2) * 3)
    assert [each.result for each in results] == ["ROW N0", "ROW N1"] * 3
    await run(rows_of(3))
    assert sorted(openai.billed_prompts.values()) == [1, 1, 1]


async def test_tenants_do_not_share_cached_answers(openai, tmp_path):
    configure(tmp_path, "cache = true\n")
    async with Scheduler(LEDGER) as scheduler:
        for tenant in ("a", "b"):
            await finished(scheduler, await submit(scheduler, rows_of(1), tenant=tenant))
    assert list(openai.billed_prompts.values()) == [2]


async def test_a_deleted_batch_leaves_no_answer_in_the_cache(openai, tmp_path):
    configure(tmp_path, "cache = true\n")
    view, *_ = await run(rows_of(2))
    async with Scheduler(LEDGER) as scheduler:
        await scheduler.delete_batch(view.id)
    await run(rows_of(2))
    assert sorted(openai.billed_prompts.values()) == [2, 2]


async def test_an_erasure_takes_the_tenants_rows_back_from_the_provider(openai, tmp_path):
    configure(tmp_path, "cache = true\n")
    async with Scheduler(LEDGER) as scheduler:
        await finished(scheduler, await submit(scheduler, [{"prompt": "annsword"}], tenant="ann"))
        openai.outcomes = ["stall"]
        await submit(scheduler, [{"prompt": "annsword again"}], tenant="ann")
        await eventually(lambda: len(openai.jobs) == 2)
        report = await scheduler.erase(tenant="ann")
        assert (report.batches, report.not_erased) == (2, [])
        assert not openai.stored
        assert await contents.places_with(LEDGER, "annsword") == set()


async def test_tenants_do_not_share_a_batch(openai):
    async with Scheduler(LEDGER) as scheduler:
        for batch in [await submit(scheduler, [{"prompt": name}] * 3, tenant=name) for name in "ab"]:
            await finished(scheduler, batch)
    prompts = [{each.body["messages"][0]["content"] for each in job.requests.values()} for job in openai.jobs.values()]
    assert sorted(map(sorted, prompts)) == [["a"], ["b"]]


@pytest.mark.parametrize("name", ["openai", "gemini"])
async def test_cap_reserves_the_longest_answer_for_each_row_sent(request, name):
    provider = request.getfixturevalue(name)
    provider.outcomes = ["stall"]
    async with Scheduler(LEDGER) as scheduler:
        batch = await submit(scheduler, 15, params={"max_tokens": 20}, token_budget=60)
        await eventually(lambda: provider.steps.count("poll") > 3)
        assert [len(each.requests) for each in provider.jobs.values()] == [3]
        provider.finish()
        view = await view_with(scheduler, batch, lambda view: view.stopped)
        assert (view.stopped.reason, len(provider.batched)) == ("cap", 7), "each answer has 9 tokens"
        await scheduler.update_batch(batch, token_budget=10_000)
        await scheduler.resume(batch)
        _, usage, results = await outcome(scheduler, batch)
    assert_paid_once(provider, results, usage)


async def test_cap_sends_one_row_with_an_image_to_measure_it(openai):
    image = {"type": "image_url", "image_url": {"url": "data:image/png;base64,AAAA"}}
    rows = [{"messages": [{"role": "user", "content": each} for each in ([image], f"n{n}")]} for n in range(6)]
    view, _, _ = await run(rows, params={"max_tokens": 20}, token_budget=1000)
    assert (view.ended, [each.rows for each in view.provider_batches]) == ({"succeeded": 6}, [1, 5])


async def test_cap_measures_a_later_model_whose_answers_have_no_limit(openai):
    async with Scheduler(LEDGER) as scheduler:
        scheduler.add_model("judge", backend="openai")
        options = {"params": {"max_tokens": 20}, "token_budget": 1000, "then": ["model/judge"]}
        view = await finished(scheduler, await submit(scheduler, **options))
    assert (view.ended, [each.rows for each in view.provider_batches][:2]) == ({"succeeded": 6}, [6, 1])


async def test_cap_without_a_limit_on_answers_sends_nothing(openai):
    async with Scheduler(LEDGER) as scheduler:
        with pytest.raises(InvalidInput, match=r'give params=."max_tokens"'):
            await submit(scheduler, prompt="{prompt}", max_cost=1)
        view = await finished(scheduler, await submit(scheduler, max_cost=1))
    assert "max_tokens" in view.stopped.message
    assert not openai.steps


@pytest.mark.parametrize(
    "handler, options, message",
    [
        ("echo", {"provider_batch": True}, "applies only to a model"),
        ("model/local", {"provider_batch": True}, "is local, or runs on workers"),
        (HANDLER, {"finish_within_s": 60}, "only with provider_batch"),
        (HANDLER, {"provider_batch": True, "finish_within_s": "soon"}, "a time with its unit"),
        (HANDLER, {"provider_batch": True, "then": [{"handler": "echo", "overflow": "reject"}]}, 'overflow="wait"'),
    ],
)
async def test_options_that_cannot_take_effect_are_refused(openai, handler, options, message):
    class Local:
        def generate(self, inputs):
            return []

    async with Scheduler(LEDGER) as scheduler:
        scheduler.add_handler("echo", lambda prompt: prompt)
        scheduler.add_model("local", Local())
        with pytest.raises(InvalidInput, match=message):
            await scheduler.submit_many(handler, rows_of(1), **options)


async def test_error_does_not_show_a_credential_among_the_parameters(openai):
    openai.script = lambda asked: error(400, f"no such account: {asked.body['api_key']}")
    _, _, (row,) = await run(1, params={"api_key": "sk-given-4f9a1c7e2b6d8035"})
    assert ("no such account" in str(row.error), "sk-given" in str(row.error)) == (True, False)


@pytest.mark.parametrize(
    "options, total", [({"fields": ["shop", "total"]}, None), ({"schema": schema_of_fields(["shop", "total"])}, "9")]
)
async def test_an_omitted_field_is_null_but_is_asked_again_under_an_equal_schema(openai, options, total):
    def script(request):
        is_corrected = len(request.body["messages"]) > 1
        return chat('{"shop": "A", "total": "9"}' if is_corrected else '{"shop": "A"}')

    openai.script = script
    _, _, (row,) = await run([{"prompt": "receipt"}], **options)
    assert row.result == {"shop": "A", "total": total}


async def test_a_row_whose_result_the_database_has_lost_is_sent_again(openai, monkeypatch):
    commit = RunningJob._commit  # noqa: SLF001  # a failover cannot be timed to fall between two of these
    lost = []

    async def lose_first_result(job, settled, reports):
        if not lost:
            lost.append(reports.pop())
        await commit(job, settled, reports)

    monkeypatch.setattr(RunningJob, "_commit", lose_first_result)
    view, _, _ = await run(3)
    assert view.ended == {"succeeded": 3}
    assert sum(len(job.requests) for job in openai.jobs.values()) == 4
