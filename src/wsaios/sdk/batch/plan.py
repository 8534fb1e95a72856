"""Plan a ``batch run``: validate its options and its whole input before anything is created."""

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from wsaios.bootstrap.handlers import check_lane, spec_of
from wsaios.bootstrap.lanes import lanes_of
from wsaios.bootstrap.settings import Settings
from wsaios.engines.invoke.handlers import Handler, Handlers
from wsaios.inference.models import resolve
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.limit import REQUESTS, Limit
from wsaios.kernel.stage import BUFFER, MAX_BUFFER, OVERFLOWS
from wsaios.kernel.task import MAX_BATCH_SIZE, MODEL, HandlerSpec
from wsaios.planning.calls import check_integer, retries, stages_of
from wsaios.planning.inputs.batch_key import batch_key
from wsaios.planning.inputs.mapping import ColumnMapping, row_id
from wsaios.planning.inputs.reader import CheckedInput, RowSelection, check, entries, kind_of, read_rows
from wsaios.planning.limits import of_handler, rate_of
from wsaios.sdk.batch.input_file import InputFile, OnBytes
from wsaios.sdk.batch.result_files import Paths, RowId
from wsaios.sdk.handler_import import import_function

MAX_WAIT_S = 0.01


class BatchRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The options of a ``batch run``. Exactly one of `handler` and `model` must be set."""

    source: str
    out: str
    handler: str | None = None
    model: str | None = None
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
        key: identifies the batch; equal for the same input, mapping, handlers and options.
        folder: the working directory of the command.
    """

    request: BatchRequest
    file: InputFile
    intake: RowSelection
    checked: CheckedInput
    paths: Paths
    handlers: Handlers
    specs: tuple[HandlerSpec, ...]
    key: str
    folder: Path

    def meta(self) -> dict[str, Any]:
        """Return the metadata stored with the batch, which distinguishes it from other batches."""
        request = self.request
        return {
            "name": self.file.path.name,
            "key": self.key,
            "input": str(self.file.path),
            "out": str(self.paths.results),
            "digest": self.checked.digest,
            "map": dict(self.intake.mapping.pairs),
            "id": request.id_column,
            "limit": request.limit,
            "handler": request.callee,
            "lane": request.lane,
            "batch_size": request.batch_size,
            "max_attempts": request.max_attempts,
            "way": request.way,
        }

    def arguments(self) -> Iterator[Mapping[str, object]]:
        """Yield the arguments of every row, in order.

        Raises:
            InputError: the file has changed since it was validated.
        """
        chunks = self.file.unchanged(self.checked.digest)
        for entry in entries(chunks, self.intake):
            yield entry.arguments
        chunks.verify()

    def row_ids(self) -> Iterator[RowId]:
        """Yield the id of every row, in order.

        Raises:
            InputError: the file has changed since it was validated.
        """
        column = self.request.id_column
        if column is None:
            yield from range(1, self.checked.rows + 1)
            return
        chunks = self.file.unchanged(self.checked.digest)
        rows = read_rows(chunks, source=self.file.source, kind=self.intake.kind)
        for _, row in zip(range(self.checked.rows), rows, strict=False):
            yield row_id(row, column, source=self.file.source)
        chunks.verify()


def prepare(request: BatchRequest, folder: Path, on_size: Callable[[int], None], on_bytes: OnBytes) -> BatchPlan:
    """Validate the request and its whole input, and return the plan. Nothing is created.

    Args:
        request: the options of the command.
        folder: searched first for handler modules.
        on_size: called once with the size of the input in bytes, before it is read.
        on_bytes: called with the number of bytes read so far.

    Raises:
        InvalidInput, InputError: names the option, or the position in the input.
        UnknownHandler, UnknownModel, MissingExtra: a handler or model is not available.
    """
    if (request.handler is None) == (request.model is None):
        raise InvalidInput("--handler", "give either --handler module:function or --model NAME")
    if request.resume and request.fresh:
        raise InvalidInput("--fresh", "it starts over, while --resume continues; give only one of them")
    columns = ColumnMapping.parse(request.mapping)
    file = InputFile(request.source)
    kind = kind_of(request.source)
    paths = Paths.of(request.out)
    if file.path.resolve() in {paths.results, paths.errors}:
        raise InvalidInput("--out", f"{request.out} would overwrite the input; name another file")
    handlers = Handlers()
    handler, size, required, accepted = _callee(request, handlers, folder)
    if request.overflow not in OVERFLOWS:
        raise InvalidInput("--overflow", f"must be one of {', '.join(OVERFLOWS)}, not {request.overflow!r:.80}")
    check_integer("--buffer", request.buffer, 1, MAX_BUFFER)
    stages_of(request.callee, request.way or (), "--then")
    then_handlers = [_then_handler(each, handlers, folder) for each in request.then]
    tries = retries({"max_attempts": request.max_attempts} if request.max_attempts is not None else {})
    lanes = lanes_of(Settings())
    specs = tuple(
        spec_of(each, check_lane(each, lanes), rows, MAX_WAIT_S, tries)
        for each, rows in ((handler, size), *then_handlers)
    )
    specs = (msgspec.structs.replace(specs[0], limit=_limit(request)), *specs[1:])
    intake = RowSelection(file.source, kind, columns, request.id_column, request.limit, required, accepted)
    on_size(file.size_bytes)
    checked = check(lambda: file.chunks(on_bytes), intake)
    return BatchPlan(request, file, intake, checked, paths, handlers, specs, _key(request, columns, checked), folder)


def _callee(
    request: BatchRequest, handlers: Handlers, folder: Path
) -> tuple[Handler, int, frozenset[str], frozenset[str] | None]:
    """Return the first handler, its batch size, and the required and accepted argument names (None: any)."""
    size = request.batch_size
    if size is not None:
        check_integer("--batch-size", size, 1, MAX_BATCH_SIZE)
    if request.model is not None:
        model = resolve(request.model)
        handler = handlers.add(request.callee, model.function, lane=request.lane or model.lane, batched=True)
        names = frozenset({model.argument})
        return handler, size or model.batch_size, names, names
    function = import_function(request.callee, folder)
    handler = handlers.add(request.callee, function, lane=request.lane, batched=size is not None)
    return handler, size or 1, frozenset(handler.required if not handler.batched else ()), handler.accepts


def _limit(request: BatchRequest) -> Limit | None:
    """Return the limit on the first handler. It is not part of the batch key, so a later run can change it."""
    rates = None if request.rate is None else {REQUESTS: rate_of("--rate", request.rate)}
    return of_handler(request.callee, request.running, rates, request.learn)


def _then_handler(stage: str, handlers: Handlers, folder: Path) -> tuple[Handler, int]:
    """Register a ``--then`` handler, and return it with its batch size."""
    if not stage.startswith(MODEL):
        return handlers.add(stage, import_function(stage, folder, "--then")), 1
    model = resolve(stage.removeprefix(MODEL))
    return handlers.add(stage, model.function, lane=model.lane, batched=True), model.batch_size


def _key(request: BatchRequest, columns: ColumnMapping, checked: CheckedInput) -> str:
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
        },
        limit=request.limit,
    )
