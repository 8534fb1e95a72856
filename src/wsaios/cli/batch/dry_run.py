"""``wsaios batch run --dry-run``: show what would be sent to the model."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import closing, nullcontext
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from wsaios.batches.costs.changes import describe_cost, is_same_command
from wsaios.batches.costs.estimate import estimate_alone, estimate_plan
from wsaios.batches.costs.history import sealed_batches
from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.plan.planner import BatchPlan, prepare
from wsaios.batches.progress.displays import progress_for, reading_progress
from wsaios.batches.results.tally import describe_rows
from wsaios.batches.run.batch_marks import BatchMarks
from wsaios.batches.run.replaced_batches import is_of_job
from wsaios.cli.batch.function_dry_run import count_rows
from wsaios.cli.common.client_records import ClientRecords
from wsaios.cli.terminal.output import only_json, plain, print_json, print_lines, printable
from wsaios.cli.terminal.streams import print_stderr
from wsaios.definitions.examples import encode_examples, examples_instruction
from wsaios.definitions.model_inputs import estimate_text_tokens
from wsaios.inference.formats.refusals import BREAKPOINT
from wsaios.inference.serving.cost_estimates import Preview, WayEstimate
from wsaios.kernel.costs.usage import format_cost
from wsaios.kernel.errors import LedgerUnavailable, WsaiosError
from wsaios.kernel.ids import decode
from wsaios.kernel.reports.views import amount
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.ledger.location import is_service
from wsaios.registry.working_dir import ledger_from
from wsaios.sdk.client.client import AsyncClient
from wsaios.sdk.open_host import open_host

_WAYS: Final = {
    "online": "direct",
    "provider_batch": "--provider-batch",
    "cheap_model": "--cheap-model",
    "cheap_model_and_provider_batch": "both",
}


def print_preview(
    request: BatchRequest, *, ledger: str | None = None, checks_out: bool = True, quiet: bool = False, as_json: bool
) -> None:
    """Validate the request and its input, and print the first prompts and the estimates. Changes no ledger."""
    url = ledger_from(Path.cwd(), ledger)
    if request.handler is not None:
        _print_rows_to_run(request, url, checks_out=checks_out, quiet=quiet, as_json=as_json)
        return
    with only_json() if as_json else nullcontext():
        plan, estimate = asyncio.run(_estimate(request, url, checks_out=checks_out, quiet=quiet))
        deleted = asyncio.run(_answers_to_delete(plan, url)) if request.delete_earlier else None
    model = str(plan.request.model)
    if as_json:
        fields = plain(estimate)
        if estimate.parts is None:
            del fields["parts"]
        if request.delete_earlier:
            fields["delete_earlier"] = deleted
        print_json(fields)
    else:
        hint = "an operator can set one" if plan.is_described(plan.request.callee) else "give --price to see estimates"
        print_lines(map(printable, _lines(estimate, model, price_hint=hint if model in plan.models.served else None)))
        print_lines(_example_lines(plan, estimate))
        if request.delete_earlier:
            print_lines([f"--delete-earlier: {_describe_deletion(deleted, estimate.reused)}"])
        if (folds := plan.request.folds) is not None:
            asked = amount(estimate.fold_rows, "further row")
            print_lines(
                [f"folds: {folds}, which ask {asked}, each with the other folds' examples; the estimates include them"]
            )


def _print_rows_to_run(request: BatchRequest, url: str, *, checks_out: bool, quiet: bool, as_json: bool) -> None:
    with only_json() if as_json else nullcontext():
        plan, reused, to_run = asyncio.run(count_rows(request, url, checks_out=checks_out, quiet=quiet))
        deleted = asyncio.run(_answers_to_delete(plan, url)) if request.delete_earlier else None
    if as_json:
        counts = {"rows": plan.checked.rows, "reused": reused, "to_run": to_run}
        print_json(counts | ({"delete_earlier": deleted} if request.delete_earlier else {}))
        return
    total = f"dry run: {amount(plan.checked.rows, 'row')} for {request.callee}; nothing was run"
    print_lines([printable(total), describe_cost(plan, reused, to_run)])
    if request.delete_earlier:
        print_lines([f"--delete-earlier: {_describe_deletion(deleted, reused)}"])


def _example_lines(plan: BatchPlan, estimate: Preview) -> Iterator[str]:
    """Yield the line on the examples' part in the estimates."""
    if (examples := plan.request.examples) is None:
        return
    if plan.gives_margins:
        yield f"examples: {len(examples):,}, which are embedded once; the estimates include them"
        return
    tokens = estimate_text_tokens(examples_instruction(encode_examples(examples)))
    total = tokens * (estimate.rows - estimate.reused)
    size = f"about {amount(tokens, 'token')} before each row and {total:,} in all"
    yield f"examples: {len(examples):,}, with {size}; the estimates include them"


async def _estimate(request: BatchRequest, url: str, *, checks_out: bool, quiet: bool) -> tuple[BatchPlan, Preview]:
    with open_host(url, dry_run=True) as host:
        try:
            request, supplied = await host.planning(request)
            supplied = replace(supplied, writes_file=checks_out)
            with closing(progress_for(quiet=quiet)) as display:
                progress = reading_progress(display)
                plan = prepare(request, Path.cwd(), *progress, print_stderr, supplied)
                if is_service(url):
                    return plan, await estimate_plan(plan, host.ask, progress)
                return plan, await asyncio.to_thread(estimate_alone, plan, url, progress)
        finally:
            await host.stop()


def _lines(estimate: Preview, model: str, *, price_hint: str | None) -> Iterator[str]:
    unit = "row" if estimate.parts is None else "part"
    for number, row in enumerate(estimate.first, 1):
        yield f"{unit} {number}"
        for message in row["messages"]:
            first, *rest = _text_of(message.get("content")).split("\n")
            yield f"  {'input' if 'input' in row else message['role']}: {first}"
            yield from (f"    {line}" for line in rest)
    if estimate.first and (params := estimate.first[0]["params"]):
        yield f"parameters: {json.dumps(params, ensure_ascii=False)}"
    yield f"dry run: {describe_rows(estimate.rows, estimate.parts)} for {model}; nothing was sent"
    if estimate.reused:
        yield f"reused: {amount(estimate.reused, unit)} from earlier batches, which the estimates leave out"
    yield f"input: about {amount(estimate.estimated_input_tokens, 'token')} (a rough estimate from the character count)"
    if estimate.attachments:
        attachments = amount(estimate.attachments, "attachment")
        yield f"the estimates leave out {attachments}; to measure them, run with --limit 3"
    if estimate.unrecognised_pages:
        pages = amount(estimate.unrecognised_pages, "page")
        yield f"the estimates leave out {pages} that --ocr has yet to recognise; to measure some, run with --sample 3"
    if estimate.max_output_tokens is not None:
        yield f"output: at most {amount(estimate.max_output_tokens, 'token')}"
    if estimate.estimated_input_cost is not None:
        most = estimate.max_output_cost
        output = "" if most is None else f", and at most {format_cost(most)} for the output"
        yield f"cost: about {format_cost(estimate.estimated_input_cost)} for the input{output}"
        yield f"price: {estimate.price}"
        yield from _side_by_side(estimate.ways)
    elif price_hint is not None:
        yield f"cost: unknown, because {model} has no price; {price_hint}"


def _text_of(content: Any) -> str:
    """Return a message's text. A list of parts is shown as JSON, unless only a cache marker has divided the text."""
    if isinstance(content, str):
        return content
    parts = [part for part in content if isinstance(part, dict)] if isinstance(content, list) else []
    if any(BREAKPOINT in part for part in parts) and all("text" in part for part in parts):
        return "".join(part["text"] + "<cache marker>" * (BREAKPOINT in part) for part in parts)
    return json.dumps(content, ensure_ascii=False)


def _side_by_side(ways: list[WayEstimate]) -> Iterator[str]:
    def cost(amount: float | None) -> str:
        return "-" if amount is None else format_cost(amount)

    rows = [("way of running", "input", "output, at most", "")]
    rows += [(_WAYS[way.way], cost(way.input_cost), cost(way.max_output_cost), way.note) for way in ways]
    widths = [max(len(row[column]) for row in rows) for column in range(3)]
    for way, read, written, note in rows:
        yield f"  {way:<{widths[0]}}  {read:>{widths[1]}}  {written:>{widths[2]}}  {note}".rstrip()


async def _answers_to_delete(plan: BatchPlan, url: str) -> dict[str, int] | None:
    """Return the number of answers in each batch that a successful run would delete; None if that is unknown."""
    if plan.files is None or plan.request.sample is not None or plan.request.limit is not None:
        return {}
    try:
        async with AsyncClient(url) as client:
            return await _count_answers(plan, client)
    except WsaiosError as error:
        return {} if isinstance(error, LedgerUnavailable) and error.is_missing else None


async def _count_answers(plan: BatchPlan, client: AsyncClient) -> dict[str, int]:
    tenant = "" if is_service(client.url) else DEFAULT_TENANT  # a service chooses the tenant by the key
    batches = [view async for view in sealed_batches(client.asked, tenant=tenant) if is_of_job(plan, view)]
    if not plan.request.fresh:  # which starts a new batch, and cancels an unfinished one
        continued = next((view for view in batches if is_same_command(plan, view.meta)), None)
        batches = [view for view in batches if view.finished and view is not continued]
    marks = BatchMarks(ClientRecords(client))
    return {
        view.id: view.ended.get(State.SUCCEEDED.word, 0)
        for view in batches
        if not await marks.is_shared(decode(view.id, "batch"))
    }


def _describe_deletion(answers: dict[str, int] | None, reused: int) -> str:
    """Describe the result of `_answers_to_delete`, for a run that reuses this many answers."""
    if answers is None:
        return "can't tell what it would delete, because the ledger can't be read"
    if not answers:
        return "would delete nothing"
    batches = f"{len(answers):,} earlier {'batch' if len(answers) == 1 else 'batches'}"
    text = f"would delete {batches} with {amount(sum(answers.values()), 'answer')}; this run reuses {reused:,}"
    # The batches may have copies of each other's answers, so only the largest gives a safe bound.
    dropped = max(answers.values()) - reused
    return f"{text}, so at least {dropped:,} won't be carried over" if dropped > 0 else text
