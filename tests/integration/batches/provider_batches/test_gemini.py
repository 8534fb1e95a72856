"""What is special about Gemini's batches. The tests that take `provider` cover the rest."""

from tests.acceptance.model_service import chat, error
from tests.integration.batches.provider_batches.helpers import (
    LEDGER,
    assert_paid_once,
    finished,
    outcome,
    run,
    submit,
    view_with,
)
from tests.polling import eventually
from tests.servers.batch_apis import DROP
from wsaios import Scheduler

PDF = "data:application/pdf;base64,JVBERi0="


async def test_token_counts_and_finish_reasons_are_read_in_camel_case(gemini):
    gemini.script = lambda _: chat("cut o", "length")
    _, usage, _ = await run(2, params={"max_tokens": 2})
    assert (usage.input_tokens, usage.output_tokens, usage.truncated, usage.estimated) == (14, 4, 2, 0)


async def test_an_answer_that_the_providers_own_limit_cuts_off_fails_its_row(gemini):
    gemini.script = lambda _: chat("cut o", "length")
    view, usage, _ = await run(2)
    assert (view.ended, usage.calls, usage.truncated) == ({"failed": 2}, 2, 0)


async def test_pdf_goes_into_the_file_as_an_image(gemini):
    gemini.script = lambda asked: chat(asked.body["messages"][0]["content"][0]["image_url"]["url"])
    part = {"type": "file", "file": {"filename": "a.pdf", "file_data": PDF}}
    _, _, (row,) = await run([{"messages": [{"role": "user", "content": [part]}]}])
    assert row.result == PDF


async def test_errors_of_rows_are_read_by_their_grpc_codes(gemini):
    replies = {"row n0": [error(500, "oops")], "row n1": [error(400, "too long")]}
    gemini.script = lambda asked: (replies[asked.body["messages"][0]["content"]] or [None]).pop()
    _, _, results = await run(2, backoff_initial_s=0.001)
    assert [each.state for each in results] == ["succeeded", "failed"]


async def test_download_that_is_redirected_and_upload_that_is_not_confirmed(gemini):
    gemini.redirects = True
    gemini.after = lambda step: DROP if step == "upload" and gemini.steps.count(step) == 2 else None
    _, usage, results = await run()
    assert_paid_once(gemini, results, usage)


async def test_job_that_fails_stops_the_batch_with_its_error(gemini):
    def fail(step):
        for job in gemini.jobs.values() if step == "create" else ():
            job.state, job.errors = "failed", [{"code": 3, "message": "the file is not valid"}]

    gemini.after = fail
    view, _, _ = await run()
    assert (view.stopped.reason, len(gemini.jobs)) == ("provider_batch", 1)
    assert "the file is not valid" in view.stopped.message


async def test_all_rows_go_online_in_time_if_a_cancelled_job_returns_none(gemini):
    gemini.outcomes, gemini.keeps_partial_results = ["stall"], False
    async with Scheduler(LEDGER) as scheduler:
        batch = await submit(scheduler, finish_within_s=3600)
        await eventually(lambda: gemini.batched)
        await scheduler.update_batch(batch, finish_within_s=1)
        view, usage, _ = await outcome(scheduler, batch)
    assert (view.ended, len(gemini.online)) == ({"succeeded": 6}, 6)
    assert (usage.calls, usage.estimated) == (6 + len(gemini.batched), len(gemini.batched))


async def test_cap_counts_the_finished_rows_that_an_expired_job_does_not_return(gemini, capsys):
    gemini.outcomes, gemini.keeps_partial_results = ["expire"] * 50, False
    gemini.share = 1
    async with Scheduler(LEDGER) as scheduler:
        batch = await submit(scheduler, params={"max_tokens": 20}, token_budget=200)
        view = await view_with(scheduler, batch, lambda view: view.stopped or view.ended)
    assert view.stopped.reason == "cap"
    assert len(gemini.batched) * 9 <= 200, "each answer has 9 tokens"
    assert "returns none of the rows" in capsys.readouterr().err


async def test_embeddings_stop_the_batch_before_anything_is_sent(gemini):
    async with Scheduler(LEDGER) as scheduler:
        scheduler.add_model("embed", backend="openai")
        batch = await scheduler.submit_many("model/embed", [{"text": "abc"}], provider_batch=True)
        view = await finished(scheduler, batch.id)
    assert ("only chat requests" in view.stopped.message, gemini.steps) == (True, [])
