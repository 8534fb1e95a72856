"""The Files API."""

import time
from collections.abc import AsyncIterator
from typing import Annotated, Final, Literal, get_args

import msgspec
from starlette.datastructures import FormData, UploadFile
from starlette.responses import Response, StreamingResponse

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.storage.chunks import CHUNK_BYTES
from wsaios.server.access.identity import Role
from wsaios.server.access.viewers import output_lines
from wsaios.server.rest import bodies
from wsaios.server.rest.openai.errors import Refusal, missing
from wsaios.server.rest.openai.lists import ListPage, check_after, list_page
from wsaios.server.rest.openai.routing import openai_routes
from wsaios.server.rest.openai_jobs.file_store import BATCH_OUTPUT, KEPT_S, FileObject
from wsaios.server.rest.openai_jobs.ids import FILE, new_id
from wsaios.server.rest.routing import Call

routes: Final = openai_routes()
Purpose = Literal["batch", "assistants", "fine-tune", "vision", "user_data", "evals"]
BATCH_FILE_BYTES: Final = 200 << 20
FILE_BYTES: Final = 512 << 20
_FORM_BYTES: Final = FILE_BYTES + (1 << 20)
_MAX_NAME_CHARS: Final = 1000
_BINARY: Final = "application/octet-stream"
_FORM: Final = {
    "type": "object",
    "required": ["file", "purpose"],
    "properties": {
        "file": {"type": "string", "format": "binary"},
        "purpose": {"enum": list(get_args(Purpose))},
        "expires_after[anchor]": {"enum": ["created_at"]},
        "expires_after[seconds]": {"type": "integer", "minimum": 3600, "maximum": KEPT_S},
    },
}


class ExpiresAfter(msgspec.Struct):
    """How long after its creation a file is deleted."""

    anchor: Literal["created_at"]
    seconds: Annotated[int, msgspec.Meta(ge=3600, le=KEPT_S)]


class DeletedFile(msgspec.Struct):
    """A file that no longer exists."""

    id: str
    object: Literal["file"] = "file"
    deleted: bool = True


async def file_of(call: Call, file_id: str, param: str = "id") -> FileObject:
    """Return a file of the caller's tenant. Raise a 404 for any other id."""
    file = await call.gateway.openai.files.get(call.identity.tenant, file_id)
    if file is None:
        raise Refusal(404, f"No such File object: {file_id:.100}", param=param)
    return file


@routes.add("POST", "/files", Role.SUBMITTER, consumes={"multipart/form-data": _FORM})
async def openai_create_file(call: Call) -> FileObject:
    """Upload a file. Its lines are checked only when a batch uses it."""
    store = call.gateway.openai.files
    tenant = call.identity.tenant
    form = await bodies.form(call.request, _FORM_BYTES)
    try:
        upload = form.get("file")
        if not isinstance(upload, UploadFile):
            raise missing("file")
        file = _described(form, upload)

        async def write(_: object) -> None:
            await store.commit(await store.write(tenant, file, _content(upload)))

        await call.guard.quotas.charge(tenant, 0, upload.size or 0, write, None)
        return file
    finally:
        await form.close()


@routes.add("GET", "/files", Role.VIEWER)
async def openai_list_files(
    call: Call,
    purpose: str = "",
    limit: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 10_000,
    order: Literal["asc", "desc"] = "desc",
    after: str = "",
) -> ListPage[FileObject]:
    """List files in order of creation."""
    store = call.gateway.openai.files
    listed = list[FileObject]()
    async for file in store.listed(call.identity.tenant, check_after(after, FILE), descending=order == "desc"):
        if purpose in {"", file.purpose}:
            if len(listed) == limit:
                return list_page(listed, has_more=True)
            listed.append(file)
    return list_page(listed, has_more=False)


@routes.add("GET", "/files/{file_id}", Role.VIEWER)
async def openai_get_file(call: Call, file_id: str) -> FileObject:
    """Describe a file."""
    return await file_of(call, file_id)


@routes.add("GET", "/files/{file_id}/content", Role.VIEWER, produces={_BINARY: str})
async def openai_get_file_content(call: Call, file_id: str) -> Response:
    """Download a file. One that was uploaded needs the submitter role."""
    file = await file_of(call, file_id)
    if file.purpose != BATCH_OUTPUT:
        call.guard.require(Role.SUBMITTER)
    content = call.gateway.openai.files.read(file)
    headers = {"X-Content-Type-Options": "nosniff"}
    if call.guard.is_viewer:
        content = output_lines(content)
    else:
        headers["Content-Length"] = str(file.bytes)
    return StreamingResponse(content, headers=headers, media_type=_BINARY)


@routes.add("DELETE", "/files/{file_id}", Role.SUBMITTER)
async def openai_delete_file(call: Call, file_id: str) -> DeletedFile:
    """Delete a file. A batch that has validated it goes on."""
    await call.gateway.openai.files.delete(call.identity.tenant, await file_of(call, file_id))
    await call.guard.audit("delete file", file_id)
    return DeletedFile(file_id)


def _described(form: FormData, upload: UploadFile) -> FileObject:
    """Validate a form, and describe its file, which is still empty."""
    purpose = form.get("purpose")
    name = upload.filename or ""
    now = int(time.time())
    if purpose is None:
        raise missing("purpose")
    if not isinstance(purpose, str) or purpose not in get_args(Purpose):
        raise InvalidInput("purpose", f"must be one of {', '.join(get_args(Purpose))}")
    if len(name) > _MAX_NAME_CHARS:
        raise InvalidInput("file", f"its name may have at most {_MAX_NAME_CHARS:,} characters")
    if purpose == "batch" and not name.lower().endswith(".jsonl"):
        raise Refusal(400, "Invalid file format for Batch API. Must be .jsonl")
    most = BATCH_FILE_BYTES if purpose == "batch" else FILE_BYTES
    if (upload.size or 0) > most:
        raise Refusal(413, f"A file with the purpose {purpose!r} may have at most {most:,} bytes.", param="file")
    kept_s = KEPT_S if purpose == "batch" else None
    given = {field: form[key] for field in ExpiresAfter.__struct_fields__ if (key := f"expires_after[{field}]") in form}
    if given:
        try:
            kept_s = msgspec.convert(given, ExpiresAfter, strict=False).seconds
        except msgspec.ValidationError as error:
            raise InvalidInput("expires_after", str(error)) from None
    return FileObject(new_id(FILE), name.encode(errors="replace").decode(), purpose, now, kept_s and now + kept_s)


async def _content(upload: UploadFile) -> AsyncIterator[bytes]:
    while piece := await upload.read(CHUNK_BYTES):
        yield piece
