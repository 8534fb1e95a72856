"""Summarize and grade a batch, and compare the trials of one file."""

from datetime import datetime
from typing import Annotated, Any, Final

import msgspec

from wsaios.definitions.batch_definitions import templates_in_order
from wsaios.definitions.batch_options import CHANGEABLE, asking_except
from wsaios.definitions.credentials import has_hidden
from wsaios.definitions.examples import decode_examples
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.ids import decode
from wsaios.kernel.reports.trial_views import BatchSummary, WrongRow
from wsaios.kernel.reports.views import BatchView
from wsaios.kernel.tasks.task import MODEL
from wsaios.scheduler import requests
from wsaios.server.access.identity import Role
from wsaios.server.rest.parameters import PAGE_SIZE, Cursor, Filter, Page, PageSize, number_in_path
from wsaios.server.rest.routes.batch_uploads import recent_trials
from wsaios.server.rest.routes.batches import row_cursor
from wsaios.server.rest.routing import Call, Routes
from wsaios.tables.options import TableOptions

routes: Final = Routes("batches")
_LISTED_TRIALS: Final = 20
_REPEATED: Final = (*asking_except("examples"), "id_column", "store_columns", *CHANGEABLE)
"""The options that a definition has in the form in which they are given. Its examples are encoded."""
_DEFAULT: Final = BatchDefinition()


class Trial(msgspec.Struct):
    """A sample of a file. `prompt` is its template, or only the start of it if the rows have attachments.

    `form` has the fields with which an upload of the same file runs all of its rows, and reuses the trial's answers.
    It is null for a trial that was not uploaded, or that has attachments. That upload has `input_rows` rows, and is
    charged to `tenant`.
    """

    id: str
    created_at: datetime
    name: str | None
    handler: str
    prompt: str | None
    system: str | None
    summary: BatchSummary
    form: dict[str, str | list[str]] | None
    tenant: str
    input_rows: int


@routes.add("GET", "/batches/{batch_id}/summary", Role.SUBMITTER)
async def summarize_batch(call: Call, batch_id: str) -> BatchSummary:
    """Count a batch's labels, grade its answers, and project a sample's cost, as `batch run` does at its end."""
    batch = await call.guard.ask(requests.BatchStatusOf(number_in_path(batch_id, "batch")))
    return await call.gateway.summarize(call.guard.ask, batch)


@routes.add("GET", "/batches/{batch_id}/wrong", Role.SUBMITTER)
async def list_wrong_rows(
    call: Call, batch_id: str, cursor: Cursor = "", limit: PageSize = PAGE_SIZE
) -> Page[WrongRow]:
    """List the finished rows whose answer is not the expected one, in input order.

    This examines 10,000 rows at a time, so a page that has a `next` can be empty.
    """
    batch = await call.guard.ask(requests.BatchStatusOf(number_in_path(batch_id, "batch")))
    rows, examined = await call.gateway.wrong_rows(call.guard.ask, batch, row_cursor(cursor), limit)
    return Page(rows, str(examined) if examined < batch.rows else None)


@routes.add("GET", "/trials", Role.SUBMITTER)
async def list_trials(
    call: Call,
    digest: Annotated[str, msgspec.Meta(max_length=64)] = "",
    tenant: Filter = "",
    limit: PageSize = _LISTED_TRIALS,
) -> Page[Trial]:
    """List the samples among the last 1,000 batches, newest first.

    `digest` restricts them to one file. A file's preview has it, and so has the `meta` of its samples.
    """
    samples = await recent_trials(call, digest, tenant)
    return Page([await _trial(call, sample) for sample in samples[:limit]], None)


async def _trial(call: Call, batch: BatchView) -> Trial:
    asked = await call.guard.ask(requests.BatchDefinitionOf(decode(batch.id, "batch")))
    prompt = batch.prompt_start if "attach" in batch.meta else asked.prompt
    summary = await call.gateway.summarize(call.guard.ask, batch)
    name = batch.meta.get("name")
    try:
        form = _full_run(batch, asked, msgspec.convert(batch.meta, _UploadMeta))
    except msgspec.ValidationError:  # it is no upload
        form = None
    label = name if isinstance(name, str) else None
    input_rows = batch.meta["input_rows"]
    return Trial(
        batch.id, batch.created_at, label, batch.handler, prompt, asked.system, summary, form, batch.tenant, input_rows
    )


class _Expected(msgspec.Struct):
    column: str
    others: tuple[_Expected, ...] = ()


class _UploadMeta(msgspec.Struct):
    file: str
    map: dict[str, str]
    reading: TableOptions = TableOptions()
    limit: int | None = None
    expect: _Expected | None = None
    attach: tuple[str, ...] = ()


def _full_run(batch: BatchView, asked: BatchDefinition, meta: _UploadMeta) -> dict[str, str | list[str]] | None:
    if meta.attach or has_hidden(asked.params):
        return None
    options: dict[str, Any] = {
        name: value for name in _REPEATED if (value := getattr(asked, name)) != getattr(_DEFAULT, name)
    }
    if asked.examples is not None:
        options["examples"] = decode_examples(asked.examples)
    if asked.fields is not None:
        del options["schema"]
    options["tenant"] = batch.tenant
    if batch.handler.startswith(MODEL):
        options["reuse"] = True
    if stages := [stage.handler for stage in batch.then]:
        options["then"] = stages
    if asked.then_prompts:
        options["then_prompt"] = templates_in_order(asked.then_prompts, stages)
    given = msgspec.to_builtins(meta.reading) | {"limit": meta.limit, "expect": meta.expect and meta.expect.column}
    form: dict[str, str | list[str]] = {name: str(value) for name, value in given.items() if value is not None}
    if meta.expect is not None and meta.expect.others:
        form["expect"] = [expected.column for expected in (meta.expect, *meta.expect.others)]
    if meta.map:
        form["map"] = [f"{argument}={column}" for argument, column in meta.map.items()]
    return form | {"handler": batch.handler, "options": msgspec.json.encode(options).decode()}
