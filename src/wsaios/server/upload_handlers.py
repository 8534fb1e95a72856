"""Find the handler against which an upload is read, in the scheduler or in what its workers have announced."""

from collections.abc import Mapping, Sequence
from typing import IO, Any

from wsaios.engines.invoke.handlers import Handlers
from wsaios.kernel.task import MODEL
from wsaios.sdk.batch.on_workers import refuse_untyped
from wsaios.sdk.embedded.view import SchedulerView
from wsaios.sdk.handler_info import function_stand_in, model_stand_in
from wsaios.server.attachments import UploadedAttachments
from wsaios.server.tables import UploadedRows
from wsaios.tables.formats.mapping import ColumnMapping
from wsaios.tables.options import TableOptions


def read_upload(
    view: SchedulerView,
    file: IO[bytes],
    name: str,
    handler: str,
    mapping: ColumnMapping,
    options: TableOptions,
    *,
    asked: Mapping[str, Any] | None = None,
    stages: Sequence[str] = (),
    limit: int | None = None,
    sample: int | None = None,
    attached: tuple[Sequence[str], IO[bytes] | None, int] | None = None,
) -> UploadedRows:
    """Open an upload for a handler of the scheduler, or for a stand-in of one that only its workers have.

    `attached` has the columns that name attachments, their ZIP file, and the limit on a request in bytes.

    Raises:
        NotPossible: the file's cells are text, and no worker has told the types of the arguments yet.
    """
    handlers, models, known = view.registry.handlers, view.registry.models.served, True
    if handler not in handlers:
        handlers, info = Handlers(), view.describe(handler)
        if info.model is None:
            batched, known = info.fields is not None, info.known
            handlers.add(handler, function_stand_in(info, batched=batched), batched=batched)
        else:
            model = view.registry.models.build(handler.removeprefix(MODEL), model_stand_in(info))
            models = {model.name: model}
            handlers.add(handler, model, batched=True)
    attachments = None if attached is None else UploadedAttachments(attached[0], name, *attached[1:])
    rows = UploadedRows(
        handlers,
        file,
        name,
        handler,
        mapping,
        options,
        asked=asked,
        stages=stages,
        models=models,
        limit=limit,
        sample=sample,
        attachments=attachments,
    )
    if not known:
        refuse_untyped(handler, rows.kind)
    return rows
