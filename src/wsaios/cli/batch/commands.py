"""``wsaios batch``: run an input file as a batch, and inspect and control batches."""

from typing import Annotated

import typer

from wsaios.cli.batch.help import RunCommand
from wsaios.cli.connect import open_client
from wsaios.cli.flags import flag_spelling
from wsaios.cli.options import BatchArgument, ConfigOption, JsonOption, LedgerOption, LimitOption
from wsaios.cli.table_options import (
    DecimalOption,
    DelimiterOption,
    EncodingOption,
    FormatOption,
    HeaderLineOption,
    SheetOption,
)
from wsaios.cli.terminal.output import print_json, print_lines
from wsaios.kernel.views import amount

batch = typer.Typer(name="batch", help="Run a file through a model or a handler.", no_args_is_help=True)


@batch.command(cls=RunCommand)
def run(
    source: Annotated[
        str,
        typer.Argument(
            metavar="INPUT",
            help="A CSV, TSV, text, JSON, JSONL, .xlsx or Parquet file, also gzipped, or - for standard input.",
        ),
    ],
    *,
    out: Annotated[
        str,
        typer.Option(
            "--out",
            metavar="FILE",
            help="Results file: .jsonl, .csv, .xlsx or .parquet. Failed rows go to NAME.errors.EXT.",
        ),
    ],
    keep_columns: Annotated[
        bool, typer.Option("--keep-columns", help="Copy the input's columns into the results file.")
    ] = False,
    keep_failed: Annotated[
        bool, typer.Option("--keep-failed", help="Keep failed rows in the results file too, with an error column.")
    ] = False,
    handler: Annotated[
        str | None, typer.Option("--handler", metavar="MODULE:FUNCTION", help="Function to call with each row.")
    ] = None,
    model: Annotated[
        str | None,
        typer.Option(
            "--model",
            metavar="NAME",
            help="Model to run instead of a handler: one in wsaios.toml, a built-in one, openai:NAME, "
            "anthropic:NAME, hf:NAME_OR_FOLDER, or any name on the server at --base-url.",
        ),
    ] = None,
    base_url: Annotated[
        str | None,
        typer.Option(
            "--base-url",
            metavar="URL",
            help="OpenAI-compatible API, such as http://127.0.0.1:8000/v1. Default: OPENAI_BASE_URL. "
            "The key is read from OPENAI_API_KEY, or for anthropic:NAME from ANTHROPIC_API_KEY.",
        ),
    ] = None,
    prompt: Annotated[
        str | None,
        typer.Option(
            "--prompt",
            metavar="TEMPLATE",
            help="Prompt with {column} placeholders. If omitted: the prompt or messages column.",
        ),
    ] = None,
    prompt_file: Annotated[
        str | None, typer.Option("--prompt-file", metavar="FILE", help="Read the --prompt template from a file.")
    ] = None,
    attach: Annotated[
        list[str] | None,
        typer.Option(
            "--attach",
            metavar="COLUMN",
            help="Send the images or PDFs in this column of paths, URLs or bytes; repeatable.",
        ),
    ] = None,
    system: Annotated[
        str | None, typer.Option("--system", metavar="TEXT", help="System message for every row.")
    ] = None,
    param: Annotated[
        list[str] | None,
        typer.Option(
            "--param",
            metavar="NAME=VALUE",
            help="Request parameter such as temperature=0, parsed as JSON if possible. Repeatable.",
        ),
    ] = None,
    schema: Annotated[
        str | None,
        typer.Option(
            "--schema", metavar="FILE", help="JSON Schema that each answer must fit. Results are parsed JSON."
        ),
    ] = None,
    cache: Annotated[
        bool, typer.Option("--cache", help="Answer identical requests from the ledger, also those of earlier batches.")
    ] = False,
    config: ConfigOption = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Print the first prompts and estimate tokens and cost. Call nothing.")
    ] = False,
    then: Annotated[
        list[str] | None,
        typer.Option(
            "--then",
            metavar="MODULE:FUNCTION",
            help="Function, or model/NAME, to call with each result as its only argument. Repeat to add stages.",
        ),
    ] = None,
    then_prompt: Annotated[
        list[str] | None,
        typer.Option(
            "--then-prompt",
            metavar="TEMPLATE",
            help="Prompt of a --then model, with the row's {column} and the previous {result} or {result.field}. "
            "Give one for each such model, in order.",
        ),
    ] = None,
    buffer: Annotated[
        int, typer.Option("--buffer", metavar="ROWS", help="Maximum rows queued for each --then handler.")
    ] = 1000,
    overflow: Annotated[
        str,
        typer.Option(
            "--overflow",
            metavar="wait|reject|drop_oldest",
            help="When a --then queue is full: hold back the previous stage, fail the new row, or cancel the oldest.",
        ),
    ] = "wait",
    mapping: Annotated[
        list[str] | None,
        typer.Option("--map", metavar="ARGUMENT=COLUMN", help="Pass a column as this argument. Repeatable."),
    ] = None,
    id_column: Annotated[
        str | None, typer.Option("--id", metavar="COLUMN", help="Column that identifies each row in the results.")
    ] = None,
    limit: Annotated[int | None, typer.Option("--limit", help="Run only the first N rows.")] = None,
    input_format: FormatOption = None,
    encoding: EncodingOption = None,
    delimiter: DelimiterOption = None,
    decimal: DecimalOption = None,
    header_line: HeaderLineOption = None,
    sheet: SheetOption = None,
    ledger: LedgerOption = None,
    lane: Annotated[
        str | None,
        typer.Option(
            "--lane",
            help="Lane: default, thread, process, or one in the configuration file. "
            "If omitted: default for coroutines, thread for plain functions.",
        ),
    ] = None,
    batch_size: Annotated[
        int | None, typer.Option("--batch-size", help="Call the handler with lists of up to this many rows.")
    ] = None,
    max_attempts: Annotated[
        int | None, typer.Option("--max-attempts", help="Maximum attempts per row (default 3).")
    ] = None,
    running: Annotated[
        int | None,
        typer.Option("--running", metavar="NUMBER", help="Maximum concurrent calls (default 32 for a model server)."),
    ] = None,
    rate: Annotated[
        str | None,
        typer.Option(
            "--rate", metavar="AMOUNT/TIME", help="Maximum call rate, such as 60/m. 60/m,burst=1 spaces calls evenly."
        ),
    ] = None,
    learn: Annotated[
        bool, typer.Option("--learn", help="Adapt concurrency automatically when the service rate-limits calls.")
    ] = False,
    rpm: Annotated[
        float | None,
        typer.Option(
            "--rpm", metavar="NUMBER", help="The model's requests per minute. Default: as its server announces."
        ),
    ] = None,
    tpm: Annotated[
        float | None,
        typer.Option(
            "--tpm", metavar="NUMBER", help="The model's tokens per minute. Default: as its server announces."
        ),
    ] = None,
    price: Annotated[
        str | None,
        typer.Option(
            "--price",
            metavar="INPUT,OUTPUT",
            help="The model's price per million tokens, such as 0.15,0.60. Cached input, cache writes and a currency "
            "may follow. Default: the provider's published price.",
        ),
    ] = None,
    max_cost: Annotated[
        float | None,
        typer.Option("--max-cost", metavar="AMOUNT", help="Stop once the batch has cost this much. Needs a price."),
    ] = None,
    token_budget: Annotated[
        int | None,
        typer.Option(
            "--token-budget",
            metavar="NUMBER",
            help="Stop once the batch has used this many tokens. To limit each answer, use --param max_tokens=N.",
        ),
    ] = None,
    max_tokens: Annotated[
        int | None, typer.Option("--max-tokens", metavar="NUMBER", help="Another name for --token-budget.")
    ] = None,
    cheap_model: Annotated[
        str | None,
        typer.Option(
            "--cheap-model",
            metavar="NAME",
            help="Ask this model first, and keep its most confident answers. It must return logprobs.",
        ),
    ] = None,
    agreement: Annotated[
        float | None,
        typer.Option(
            "--agreement",
            metavar="SHARE",
            help="With --cheap-model: the share of all answers that must equal those of --model. Default: 0.95.",
        ),
    ] = None,
    confidence: Annotated[
        float | None,
        typer.Option(
            "--confidence", metavar="PROBABILITY", help="The probability that --agreement is reached. Default: 0.9."
        ),
    ] = None,
    cheap_price: Annotated[
        str | None,
        typer.Option("--cheap-price", metavar="INPUT,OUTPUT", help="The price of --cheap-model, as for --price."),
    ] = None,
    provider_batch: Annotated[
        bool,
        typer.Option(
            "--provider-batch", help="Send the rows through the provider's batch API: half the price, within 24 hours."
        ),
    ] = False,
    finish_within: Annotated[
        str | None,
        typer.Option(
            "--finish-within",
            metavar="TIME",
            help="With --provider-batch: finish this long after the first start, such as 8h. If the provider is too "
            "slow, the remaining rows are sent online, at the full price.",
        ),
    ] = None,
    no_wait: Annotated[
        bool,
        typer.Option(
            "--no-wait", help="With --provider-batch: exit once the provider has the rows. Repeat to collect results."
        ),
    ] = False,
    request_timeout_s: Annotated[
        float | None,
        typer.Option(
            "--request-timeout",
            metavar="SECONDS",
            help="How long a model's server may take to answer, or stay silent in a stream. Default: 600.",
        ),
    ] = None,
    outage_timeout_s: Annotated[
        float,
        typer.Option(
            "--outage-timeout", metavar="SECONDS", min=0.0, help="How long to wait for a provider that is down."
        ),
    ] = 600.0,
    keep_going: Annotated[
        bool, typer.Option("--keep-going", help="Let rows fail, instead of holding or stopping for the provider.")
    ] = False,
    grace_s: Annotated[
        float,
        typer.Option(
            "--grace", metavar="SECONDS", min=0.0, help="Time that running rows get to finish after SIGINT or SIGTERM."
        ),
    ] = 10.0,
    resume: Annotated[bool, typer.Option("--resume", help="Resume a stopped batch. This is the default.")] = False,
    fresh: Annotated[
        bool, typer.Option("--fresh", help="Start over, reuse no answers, and overwrite the --out file.")
    ] = False,
    retry_failed: Annotated[
        bool, typer.Option("--retry-failed", help="Run the rows again that failed in an earlier run of this command.")
    ] = False,
    quiet: Annotated[bool, typer.Option("--quiet", help="Print no progress and no summary.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print only the summary, as one JSON object.")] = False,
) -> None:
    """Run each row of a file once through a handler or a model, and write the results in input order.

    If the command is stopped or killed, run it again without --fresh to resume.

    Exit status: 0 (success), 1 (some rows failed), 2 (bad usage or input, or no call can succeed),
    75 (the provider is down, a cap is reached, or --no-wait left rows at the provider),
    130 or 143 (stopped by SIGINT or SIGTERM).
    """
    from wsaios.cli.batch.run import run_batch
    from wsaios.sdk.batch.budget import Budget
    from wsaios.sdk.batch.cheap_model import CheapModelOptions
    from wsaios.sdk.batch.plan import BatchRequest
    from wsaios.sdk.batch.prompts import PromptOptions
    from wsaios.sdk.batch.provider_batch import ProviderBatchOptions
    from wsaios.tables.options import TableOptions

    if token_budget is not None and max_tokens is not None:
        raise typer.BadParameter("is another name for --token-budget; give only one", param_hint="--max-tokens")
    request = BatchRequest(
        source=source,
        out=out,
        handler=handler,
        model=model,
        base_url=base_url,
        config=config,
        prompt=PromptOptions(
            template=prompt,
            file=prompt_file,
            system=system,
            params=tuple(param or ()),
            schema=schema,
            attach=tuple(attach or ()),
        ),
        mapping=tuple(mapping or ()),
        id_column=id_column,
        limit=limit,
        lane=lane,
        batch_size=batch_size,
        max_attempts=max_attempts,
        then=tuple(then or ()),
        then_prompts=tuple(then_prompt or ()),
        buffer=buffer,
        overflow=overflow,
        running=running,
        rate=rate,
        learn=learn,
        resume=resume,
        fresh=fresh,
        retry_failed=retry_failed,
        keep_columns=keep_columns,
        keep_failed=keep_failed,
        request_timeout_s=request_timeout_s,
        cheap=CheapModelOptions(
            cheap_model=cheap_model, agreement=agreement, confidence=confidence, cheap_price=cheap_price
        ),
        provider=ProviderBatchOptions(provider_batch=provider_batch, finish_within_s=finish_within, no_wait=no_wait),
        outage_timeout_s=outage_timeout_s,
        keep_going=keep_going,
        cache=cache,
        reading=TableOptions(
            format=input_format,
            encoding=encoding,
            delimiter=delimiter,
            decimal=decimal,
            header_line=header_line,
            sheet=sheet,
        ),
        budget=Budget(
            price=price,
            requests_per_minute=rpm,
            tokens_per_minute=tpm,
            max_cost=max_cost,
            max_tokens=token_budget if max_tokens is None else max_tokens,
            tokens_flag="--token-budget" if max_tokens is None else "--max-tokens",
        ),
    )
    if dry_run:
        from wsaios.cli.batch.dry_run import print_preview

        print_preview(request, ledger=ledger, as_json=as_json)
    else:
        run_batch(request, ledger=ledger, grace_s=grace_s, quiet=quiet, as_json=as_json)


@batch.command("list")
def list_batches(ledger: LedgerOption = None, limit: LimitOption = 50, *, as_json: JsonOption = False) -> None:
    """List batches, newest first."""
    from wsaios.cli.views import batch_json, batch_lines

    with open_client(ledger, as_json=as_json) as client:
        views = client.batches(limit=limit)
        if as_json:
            print_json([batch_json(view) for view in views])
        else:
            print_lines(batch_lines(views))
            if len(views) == limit:
                print_lines(["… there may be more; raise --limit (at most 1000)"])


@batch.command()
def status(batch_id: BatchArgument, ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """Show the status of a batch."""
    from wsaios.cli.views import batch_fields, batch_json

    with open_client(ledger, as_json=as_json) as client:
        view = client.batch_status(batch_id)
        if as_json:
            print_json(batch_json(view))
        else:
            print_lines(batch_fields(view))


@batch.command()
def cancel(batch_id: BatchArgument, ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """Cancel all unfinished rows of a batch. Existing results are kept."""
    with open_client(ledger, as_json=as_json) as client:
        client.batch_status(batch_id)
        count = int(client.cancel(batch_id, reason="cancelled from the command line"))
        if as_json:
            print_json({"id": batch_id, "cancelled": count})
        else:
            print_lines([f"{batch_id}: {amount(count, 'row')} cancelled"])


@batch.command()
def pause(batch_id: BatchArgument, ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """Pause a batch: no more rows start until it is resumed. Running rows continue."""
    with open_client(ledger, as_json=as_json) as client:
        client.batch_status(batch_id)
        _print_state(batch_id, "paused" if client.pause(batch_id) else "finished", as_json=as_json)


@batch.command()
def resume(
    batch_id: BatchArgument,
    ledger: LedgerOption = None,
    *,
    max_cost: Annotated[
        float | None, typer.Option("--max-cost", metavar="AMOUNT", help="First set the cap on the batch's cost.")
    ] = None,
    token_budget: Annotated[
        int | None, typer.Option("--token-budget", metavar="NUMBER", help="First set the cap on the batch's tokens.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Resume a paused batch. One that has reached a cap stops again, unless the cap is raised."""
    with open_client(ledger, as_json=as_json) as client:
        client.batch_status(batch_id)
        if max_cost is not None or token_budget is not None:
            client.update_batch(batch_id, max_cost=max_cost, token_budget=token_budget)
        _print_state(batch_id, "open" if client.resume(batch_id) else "finished", as_json=as_json)


@batch.command()
def replay(batch_id: BatchArgument, ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """Requeue the failed, lost and cancelled rows of a batch, with their attempts reset.

    A running scheduler starts them at once. For a batch from `batch run`, repeat that command with --retry-failed
    instead.

    Expired rows and rows dropped by `drop_oldest` are not replayed.
    """
    from wsaios.cli.views import not_replayed_lines

    with open_client(ledger, as_json=as_json) as client:
        client.batch_status(batch_id)
        count = int(client.replay(batch_id))
        if as_json:
            print_json({"id": batch_id, "replayed": count})
        else:
            line = f"{batch_id}: {amount(count, 'row')} queued to run again"
            print_lines([line, *not_replayed_lines(client.batch_status(batch_id), count)])


@batch.command()
def errors(
    batch_id: BatchArgument, ledger: LedgerOption = None, limit: LimitOption = 50, *, as_json: JsonOption = False
) -> None:
    """List the rows of a batch that finished without a result, with the same details as the errors file."""
    from wsaios.cli.views import error_json, error_lines, unsuccessful
    from wsaios.kernel.errors import InputError
    from wsaios.sdk.batch.result_files import RowId
    from wsaios.sdk.batch.row_ids import ids_of

    with open_client(ledger, as_json=as_json) as client:
        view = client.batch_status(batch_id)
        found = unsuccessful(client, view, limit)
        ids: dict[int, RowId] = {}
        try:
            ids = ids_of(view.meta, {each.row for each in found if each.row})
        except InputError as error:
            typer.echo(f"wsaios: cannot read the row ids from the input file: {error.spelled(flag_spelling)}", err=True)
        if as_json:
            print_json([error_json(each, ids.get(each.row or 0)) for each in found])
        else:
            print_lines(error_lines(view, found, ids))


@batch.command()
def export(
    batch_id: BatchArgument,
    *,
    out: Annotated[str, typer.Option("--out", help="File to write: .jsonl, .csv, .xlsx or .parquet.")],
    keep_columns: Annotated[bool, typer.Option("--keep-columns", help="Add the input's columns.")] = False,
    keep_failed: Annotated[
        bool, typer.Option("--keep-failed", help="Add an error column. Failed rows always keep their place.")
    ] = False,
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Replace the --out file if it exists.")] = False,
    ledger: LedgerOption = None,
    as_json: JsonOption = False,
) -> None:
    """Write every row of a batch, finished or not, with its state and result, in input order. Nothing is run."""
    from wsaios.cli.batch.export import export_batch

    export_batch(
        batch_id, out, ledger, keep_columns=keep_columns, keep_failed=keep_failed, overwrite=overwrite, as_json=as_json
    )


def _print_state(batch_id: str, state: str, *, as_json: bool) -> None:
    if as_json:
        print_json({"id": batch_id, "state": state})
    else:
        print_lines([f"{batch_id} is {state}"])
