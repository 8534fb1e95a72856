"""Plan a ``batch run``: validate its options and its whole input before anything is created."""

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from wsaios.bootstrap.handlers import check_lane, spec_of
from wsaios.bootstrap.lanes import lanes_of
from wsaios.bootstrap.log import StderrLog
from wsaios.bootstrap.settings import Settings
from wsaios.config.file import Config, read_config
from wsaios.config.lanes import RemoteLane, local_lanes, remote_lanes, routes_of
from wsaios.config.models import check_base_url
from wsaios.engines.invoke.annotations import arguments_taken, row_type
from wsaios.engines.invoke.handler_import import import_function
from wsaios.engines.invoke.handlers import Handler, Handlers
from wsaios.inference.formats.batch_lines import ID_FIELD
from wsaios.inference.models import resolve
from wsaios.inference.openai.model import OpenAiModel
from wsaios.inference.serving.handler import ServedModel
from wsaios.inference.serving.identity import fingerprint, model_identity, model_revision, source_revision
from wsaios.inference.serving.registry import Models
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.limit import REQUESTS, Limit
from wsaios.kernel.stage import BUFFER, MAX_BUFFER, OVERFLOWS
from wsaios.kernel.task import MAX_BATCH_SIZE, MODEL, HandlerSpec
from wsaios.scheduler.planning.calls import check_integer, check_name, retries, stages_of
from wsaios.scheduler.planning.limits import of_handler, rate_of
from wsaios.sdk.batch.budget import Budget
from wsaios.sdk.batch.input_file import InputFile, InputTable
from wsaios.sdk.batch.kept_columns import KeptColumns
from wsaios.sdk.batch.on_workers import allow_missing_class, function_or_stand_in, with_own_actors
from wsaios.sdk.batch.openai_file import refuse_options, request_lines
from wsaios.sdk.batch.prompts import PromptOptions, prompts_of
from wsaios.sdk.batch.result_files import Paths, RowId
from wsaios.sdk.batch.rows.batch_key import batch_key
from wsaios.sdk.batch.rows.prompts import Prompts, RequestLines
from wsaios.sdk.batch.rows.reader import CheckedInput, RowSelection, check, entries, text_column, wanted_columns
from wsaios.sdk.batch.rows.typed_cells import TypedCells
from wsaios.tables.content import OnBytes
from wsaios.tables.formats.mapping import ColumnMapping, row_id
from wsaios.tables.options import TableOptions

MAX_WAIT_S = 0.01


class BatchRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The options of a ``batch run``. It needs either `handler` or `model`, unless the input's lines name the model."""

    source: str
    out: str
    handler: str | None = None
    model: str | None = None
    base_url: str | None = None
    config: str | None = None
    prompt: PromptOptions = PromptOptions()
    mapping: tuple[str, ...] = ()
    id_column: str | None = None
    limit: int | None = None
    lane: str | None = None
    batch_size: int | None = None
    max_attempts: int | None = None
    then: tuple[str, ...] = ()
    buffer: int = BUFFER
    overflow: str = "wait"
    running: int | None = None
    rate: str | None = None
    learn: bool = False
    resume: bool = False
    fresh: bool = False
    keep_columns: bool = False
    outage_timeout_s: float = 600.0
    keep_going: bool = False
    reading: TableOptions = TableOptions()
    budget: Budget = Budget()
    cache: bool = False

    @property
    def callee(self) -> str:
        """The handler's name in the ledger."""
        return self.handler if self.handler is not None else f"{MODEL}{self.model}"

    def rerun_suffix(self, *, accepted: bool) -> str:
        """Return the suffix for a "run the same command again" hint: once accepted, ``--fresh`` must be dropped."""
        return " without --fresh" if self.fresh and accepted else ""

    @property
    def way(self) -> list[dict[str, object]] | None:
        """The ``--then`` stages in the form that the ledger stores, or None if there are none."""
        way = [{"handler": each, "buffer": self.buffer, "overflow": self.overflow} for each in self.then]
        return way or None


class BatchPlan(msgspec.Struct, frozen=True):
    """A validated batch that is ready to run.

    Attributes:
        specs: the handlers that each row passes through, in order.
        key: identifies the batch; equal for the same input, mapping, handlers, prompt, model and options.
        folder: the working directory of the command.
        models: the models among the handlers, apart from built-in ones. They are not loaded yet.
        revisions: a fingerprint of each handler's source or server address, by handler name.
        kept: the input columns to copy into the results, or None without ``--keep-columns``.
    """

    request: BatchRequest
    file: InputFile
    table: InputTable
    intake: RowSelection
    checked: CheckedInput
    paths: Paths
    handlers: Handlers
    specs: tuple[HandlerSpec, ...]
    key: str
    folder: Path
    models: Models
    revisions: dict[str, str]
    kept: KeptColumns | None = None

    @property
    def openai_format(self) -> bool:
        """Whether the input, and therefore the output, is in the OpenAI Batch format."""
        return self.intake.prompts is not None and self.intake.prompts.lines is not None

    @property
    def remote(self) -> dict[str, RemoteLane]:
        """The batch's lane by its name, if that lane is remote."""
        lanes, request = _remote_lane(self.request, self.models), self.request
        return {name: with_own_actors(lane, request.callee, request.batch_size) for name, lane in lanes.items()}

    def meta(self) -> dict[str, Any]:
        """Return the metadata stored with the batch, which distinguishes it from other batches."""
        request = self.request
        return {
            "name": self.file.path.name,
            "key": self.key,
            "input": str(self.file.path),
            "out": str(self.paths.results),
            "digest": self.checked.digest,
            "reading": self.table.reading(),
            "wanted": list(self.table.wanted),
            "map": dict(self.intake.mapping.pairs),
            "id": request.id_column,
            "limit": request.limit,
            "handler": request.callee,
            "lane": request.lane,
            "batch_size": request.batch_size,
            "max_attempts": request.max_attempts,
            "way": request.way,
            "revisions": self.revisions,
            **_model_fingerprints(self.intake.prompts, self.models),
        }

    def arguments(self) -> Iterator[Mapping[str, object]]:
        """Yield the arguments of every row, in order.

        Raises:
            InputError: the file has changed since it was validated.
        """
        for entry in entries(self.table.rows(), self.intake):
            yield entry.arguments
        self.table.verify(self.checked.digest)

    def row_ids(self) -> Iterator[RowId]:
        """Yield the id of every row, in order.

        Raises:
            InputError: the file has changed since it was validated.
        """
        column = self.request.id_column
        if column is None:
            yield from range(1, self.checked.rows + 1)
            return
        for row in self.table.verified_rows(self.checked.rows):
            yield row_id(row, column, source=self.file.source)


def prepare(
    request: BatchRequest,
    folder: Path,
    on_size: Callable[[int], None],
    on_bytes: OnBytes,
    on_note: Callable[[str], None] = lambda _: None,
) -> BatchPlan:
    """Validate the request and its whole input, and return the plan. Nothing is created.

    Args:
        request: the options of the command.
        folder: searched first for handler modules.
        on_size: called once with the size of the input in bytes, before it is read.
        on_bytes: called with the number of bytes read so far.
        on_note: called with each note on what was detected or skipped in the input, also if it is refused.

    Raises:
        InvalidInput, InputError: names the option, or the position in the input.
        UnknownHandler, UnknownModel, MissingExtra: a handler or model is not available.
    """
    file = InputFile(request.source)
    request, lines = _with_request_lines(request, file)
    if (request.handler is None) == (request.model is None):
        raise InvalidInput("--handler", "give either --handler module:function or --model NAME")
    if request.resume and request.fresh:
        raise InvalidInput("--fresh", "it starts over, while --resume continues; give only one of them")
    columns = ColumnMapping.parse(request.mapping)
    paths = Paths.of(request.out)
    if file.path.resolve() in {paths.results, paths.errors}:
        raise InvalidInput("--out", f"{request.out} would overwrite the input; name another file")
    handlers = Handlers()
    models = _models(request, folder)
    if models.config.limits:
        on_note("the file's [limits] apply only once a scheduler has stored them; for this run use --running or --rate")
    request = msgspec.structs.replace(request, lane=request.lane or routes_of(models.config.lanes).get(request.callee))
    handler, size, required, accepted = _callee(request, handlers, models, folder)
    prompts = _prompts(request, models, folder, lines)
    if request.overflow not in OVERFLOWS:
        raise InvalidInput("--overflow", f"must be one of {', '.join(OVERFLOWS)}, not {request.overflow!r:.80}")
    check_integer("--buffer", request.buffer, 1, MAX_BUFFER)
    stages_of(request.callee, request.way or (), "--then")
    if lines is not None and isinstance(models.served[str(request.model)].backend, OpenAiModel):
        size = request.batch_size or 1  # each line is a request of its own, even for embeddings
    then_handlers = [_then_handler(each, handlers, models, folder) for each in request.then]
    tries = retries({"max_attempts": request.max_attempts} if request.max_attempts is not None else {})
    lanes = lanes_of(Settings(local_lanes(models.config.lanes)))
    specs = tuple(
        spec_of(each, check_lane(each, lanes, remote_lanes(models.config.lanes)), rows, MAX_WAIT_S, tries)
        for each, rows in ((handler, size), *then_handlers)
    )
    specs = tuple(_limited(spec, request, models) for spec in specs)
    request.budget.check(request.model, models, handlers)
    wanted = wanted_columns(columns, request.id_column, required, accepted, prompts)
    on_size(file.size_bytes)
    table = InputTable(file, request.reading, wanted, text_column(wanted, request.id_column))
    try:
        intake = RowSelection(
            file.source,
            table.kind,
            columns,
            request.id_column,
            request.limit,
            required,
            accepted,
            prompts,
            table.decimal_comma,
            _cells(handler, spreadsheet=table.kind == "xlsx") if request.model is None else None,
        )
        checked = CheckedInput(check(lambda: table.rows(on_bytes), intake, table.findings), table.digest)
    finally:
        for note in table.notes:
            on_note(note)
    kept = KeptColumns(table, intake, checked) if request.keep_columns else None
    paths.check_format(checked.rows, kept)
    key = _key(request, columns, checked, {"reading": table.reading(), **_model_fingerprints(prompts, models)})
    return BatchPlan(
        request, file, table, intake, checked, paths, handlers, specs, key, folder, models, _revisions(handlers), kept
    )


def _with_request_lines(request: BatchRequest, file: InputFile) -> tuple[BatchRequest, RequestLines | None]:
    """Fill in the model and the id column if the input is in the OpenAI Batch format and is not read as plain rows."""
    prompt = request.prompt
    plain = request.handler is not None or request.mapping or prompt.template is not None or prompt.file is not None
    lines = None if plain else request_lines(file, request.reading, model_given=request.model is not None)
    if lines is None:
        return request, None
    options = {"--system": prompt.system, "--schema": prompt.schema, "--id": request.id_column not in {None, ID_FIELD}}
    refuse_options(request.out, options | {"--then": request.then, "--keep-columns": request.keep_columns})
    return msgspec.structs.replace(request, model=lines.model or request.model, id_column=ID_FIELD), lines


def _models(request: BatchRequest, folder: Path) -> Models:
    """Find the models that ``--model`` and ``--then`` name. The configuration is read only if it can matter."""
    names = [each.removeprefix(MODEL) for each in request.then if each.startswith(MODEL)]
    wanted = names or request.model is not None or request.config is not None
    wanted = wanted or request.lane not in {None, *lanes_of(Settings())}
    models = Models(read_config(request.config, folder) if wanted else Config(folder), StderrLog())
    base_url = None if request.base_url is None else check_base_url("--base-url", request.base_url)
    cache: dict[str, Any] = {"cache": True} if request.cache else {}
    for name in names:
        models.find(name, base_url, **cache)
    if request.model is not None:
        check_name("--model", request.callee)
        _limit(request, request.callee, models)  # rejects an invalid --running before the model gets it
        models.find(request.model, base_url, request.running, **request.budget.model_settings(), **cache)
    if request.cache and not models.served:
        raise InvalidInput("--cache", "applies only to a model, and not to the built-in one")
    if base_url is not None and models.served.keys() <= models.config.models.keys():
        raise InvalidInput(
            "--base-url", "applies only to a model that is not declared or built in, such as openai:NAME"
        )
    return models


def _prompts(request: BatchRequest, models: Models, folder: Path, lines: RequestLines | None) -> Prompts | None:
    if request.model is not None:
        model = models.served.get(request.model)
        return prompts_of(request.prompt, model, folder, mapped=bool(request.mapping), lines=lines)
    if request.prompt.given:
        raise InvalidInput(min(request.prompt.given), "applies only to --model, not to --handler")
    return None


def _cells(handler: Handler, *, spreadsheet: bool) -> TypedCells | None:
    taken = arguments_taken(handler.function, handler.context, batched=handler.batched)
    return TypedCells(taken, row_type(handler.function) if handler.batched else Any, spreadsheet=spreadsheet) or None


def _remote_lane(request: BatchRequest, models: Models) -> dict[str, RemoteLane]:
    return {name: lane for name, lane in remote_lanes(models.config.lanes).items() if name == request.lane}


def _callee(
    request: BatchRequest, handlers: Handlers, models: Models, folder: Path
) -> tuple[Handler, int, frozenset[str], frozenset[str] | None]:
    """Return the first handler, its batch size, and the required and accepted argument names (None: any)."""
    size = request.batch_size
    if size is not None:
        check_integer("--batch-size", size, 1, MAX_BATCH_SIZE)
    if request.model is None:
        function = (function_or_stand_in if _remote_lane(request, models) else import_function)(request.callee, folder)
        handler = handlers.add(request.callee, function, lane=request.lane, batched=size is not None)
        fields = arguments_taken(function, None, batched=True) if handler.batched else ()
        required = frozenset((*handler.required, *(each.name for each in fields if each.required)))
        return handler, size or 1, required, handler.accepts
    if (served := models.served.get(request.model)) is not None:
        if _remote_lane(request, models):
            allow_missing_class(served)
        handler = handlers.add(request.callee, served, lane=request.lane, batched=True)
        columns = frozenset({"text"} if served.embeds else {"prompt", "messages"})
        return handler, size or served.batch_size, frozenset(), columns
    model = resolve(request.model)
    handler = handlers.add(request.callee, model.function, lane=request.lane or model.lane, batched=True)
    names = frozenset({model.argument})
    return handler, size or model.batch_size, names, names


def _limited(spec: HandlerSpec, request: BatchRequest, models: Models) -> HandlerSpec:
    spec = msgspec.structs.replace(spec, limit=_limit(request, spec.name, models))
    served = models.served.get(spec.name.removeprefix(MODEL)) if spec.name.startswith(MODEL) else None
    return spec if served is None else served.limits.attach(spec)


def _limit(request: BatchRequest, handler: str, models: Models) -> Limit | None:
    """Return the limit on a handler. It is not part of the batch key, so a later run can change it."""
    served = models.served.get(handler.removeprefix(MODEL)) if handler.startswith(MODEL) else None
    running = None if served is None else served.running
    if handler != request.callee:
        return of_handler(handler, running, None, None)
    if served is None or request.running is not None or _remote_lane(request, models):
        running = request.running
    elif request.learn and isinstance(served.backend, OpenAiModel):
        running = served.config.running
    rates = None if request.rate is None else {REQUESTS: rate_of("--rate", request.rate)}
    return of_handler(handler, running, rates, request.learn)


def _then_handler(stage: str, handlers: Handlers, models: Models, folder: Path) -> tuple[Handler, int]:
    """Register a ``--then`` handler, and return it with its batch size."""
    if not stage.startswith(MODEL):
        return handlers.add(stage, import_function(stage, folder, "--then")), 1
    if (served := models.served.get(stage.removeprefix(MODEL))) is not None:
        return handlers.add(stage, served, batched=True), served.batch_size
    model = resolve(stage.removeprefix(MODEL))
    return handlers.add(stage, model.function, lane=model.lane, batched=True), model.batch_size


def _revisions(handlers: Handlers) -> dict[str, str]:
    found: dict[str, str | None] = {}
    for handler in handlers:
        if isinstance(handler.function, ServedModel):
            found[handler.name] = model_revision(handler.function)
        elif not handler.name.startswith(MODEL):
            found[handler.name] = source_revision(handler.name, handler.function)
    return {name: revision for name, revision in found.items() if revision is not None}


def _model_fingerprints(prompts: Prompts | None, models: Models) -> dict[str, str]:
    """Return the fingerprints of the prompt options and the model settings, for those that are set."""
    values: dict[str, object] = {} if prompts is None else dict(prompts.shared)
    if prompts is not None and prompts.template is not None:
        values["template"] = prompts.template.text
    if models.served:
        values["models"] = {name: model_identity(model) for name, model in models.served.items()}
    return {name: fingerprint(value) for name, value in values.items()}


def _key(
    request: BatchRequest, columns: ColumnMapping, checked: CheckedInput, fingerprints: Mapping[str, object]
) -> str:
    return batch_key(
        content_digest=checked.digest,
        mapping=columns,
        id_column=request.id_column,
        handler=request.callee,
        options={
            "lane": request.lane,
            "batch_size": request.batch_size,
            "max_attempts": request.max_attempts,
            "way": request.way,
            **fingerprints,
        },
        limit=request.limit,
    )
