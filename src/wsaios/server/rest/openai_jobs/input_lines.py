"""Validate an input file, and read its lines in the order in which they should run. Everything here blocks."""

import codecs
from collections.abc import Callable, Iterator
from hashlib import blake2b
from typing import IO, Any, Final, NamedTuple

import msgspec

from wsaios.inference.formats.batch_lines import BatchLine, parse_line
from wsaios.inference.formats.requests import EMBEDDINGS, INPUT_FIELDS, outputs_of
from wsaios.kernel.errors import InvalidInput, InvalidLine
from wsaios.kernel.ports.model import ApiRequest
from wsaios.server.rest.bodies import check_depth
from wsaios.server.rest.openai_jobs.jobs import LineError

MAX_LINES: Final = 50_000
MAX_ERRORS: Final = 100
MAX_CUSTOM_ID_CHARS: Final = 512
_CHUNK_ROWS: Final = 500
_CHUNK_BYTES: Final = 1 << 20
_OBJECT: Final = msgspec.json.Decoder(dict[str, Any])


class Line(NamedTuple):
    """A valid line. Lines of one `group` have the same system prompt."""

    group: int
    number: int
    offset: int
    custom_id: str


class InputLines:
    """The lines of one input file, of which only the ids and positions are held in memory.

    Attributes:
        lines: Grouped by system prompt, so that a server's prefix cache is reused, and otherwise in input order.
        errors: What `check` found. If there is any, nothing may run.
    """

    def __init__(self, file: IO[bytes], endpoint: str, line_bytes: int, has_model: Callable[[str], bool]) -> None:
        self.lines: list[Line] = []
        self.errors: list[LineError] = []
        self.model: str | None = None
        self._file = file
        self._endpoint = endpoint
        self._line_bytes = line_bytes
        self._has_model = has_model

    def check(self) -> None:
        """Read the whole file, or as far as its first `MAX_ERRORS` errors."""
        groups: dict[bytes, int] = {}
        seen: dict[str, int] = {}
        requests = 0
        for number, offset, data in self._numbered():
            try:
                line = self._parse(data)
                _check_unique(line.custom_id, seen.setdefault(line.custom_id, number), number)
            except InvalidLine as error:
                message = f"'{error.field}' {error.reason}." if error.field else error.reason
                self.errors.append(LineError(error.code, message, error.field or None, number))
                if len(self.errors) >= MAX_ERRORS:
                    return
                continue
            body = line.arguments["body"]
            has_inputs = line.url == EMBEDDINGS and isinstance(body.get("input"), list) and body["input"]
            requests += outputs_of(ApiRequest(line.url, body)) if has_inputs else 1
            if requests > MAX_LINES:
                what = "inputs" if line.url == EMBEDDINGS else "requests"
                self.errors.append(LineError("too_many_tasks", f"A batch may have {MAX_LINES:,} {what}.", None, number))
                return
            group = groups.setdefault(_system_prompt(line.url, body), len(groups))
            self.lines.append(Line(group, number, offset, line.custom_id))
        if not (self.lines or self.errors):
            self.errors.append(LineError("empty_file", "The input file is empty; a batch needs at least one request."))
        self.lines.sort()

    def chunks(self) -> Iterator[list[bytes]]:
        """Yield the task arguments of `lines` as JSON, a few at a time."""
        chunk: list[bytes] = []
        size_bytes = 0
        for line in self.lines:
            self._file.seek(line.offset)
            values = _OBJECT.decode(self._file.readline())
            chunk.append(msgspec.json.encode({"url": self._endpoint, "body": values["body"]}))
            size_bytes += len(chunk[-1])
            if len(chunk) >= _CHUNK_ROWS or size_bytes >= _CHUNK_BYTES:
                yield chunk
                chunk = []
                size_bytes = 0
        if chunk:
            yield chunk

    def _numbered(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield the number, offset and content of each line that is not blank. One that is too long is cut off."""
        file = self._file
        number = 0
        file.seek(0)
        offset = file.seek(len(codecs.BOM_UTF8) if file.read(len(codecs.BOM_UTF8)) == codecs.BOM_UTF8 else 0)
        while data := file.readline(self._line_bytes + 1):
            number += 1
            if len(data) > self._line_bytes or not data.isspace():
                yield number, offset, data
            offset += len(data)
            while data and not data.endswith(b"\n"):
                data = file.readline(self._line_bytes)
                offset += len(data)

    def _parse(self, data: bytes) -> BatchLine:
        if len(data) > self._line_bytes:
            raise InvalidLine("invalid_request", "", f"A line may have at most {self._line_bytes:,} bytes.")
        try:
            check_depth(data)
            values = _OBJECT.decode(data)
        except InvalidInput as error:
            raise InvalidLine("invalid_request", error.field, error.reason) from None
        except (ValueError, msgspec.DecodeError) as error:
            raise InvalidLine("invalid_json_line", "", f"This line is not a valid JSON object: {error}") from None
        line = parse_line(values, url=self._endpoint, model=self.model, any_content=True)
        if len(line.custom_id) > MAX_CUSTOM_ID_CHARS:
            raise InvalidLine("invalid_request", "custom_id", f"may have at most {MAX_CUSTOM_ID_CHARS} characters")
        if line.model is None:
            raise InvalidLine("missing_required_parameter", "body.model", "is missing")
        if self.model is None and not self._has_model(line.model):
            raise InvalidLine("model_not_found", "body.model", f"names {line.model!r:.200}, which does not exist")
        self.model = line.model
        return line


def _check_unique(custom_id: str, first: int, number: int) -> None:
    if first != number:
        raise InvalidLine("duplicate_custom_id", "custom_id", f"must be unique, but line {first} has {custom_id!r:.80}")


def _system_prompt(url: str, body: dict[str, Any]) -> bytes:
    """Return a digest of a request's instructions, and of its system and developer messages."""
    items = body.get(INPUT_FIELDS[url])
    messages = [message for message in items if isinstance(message, dict)] if isinstance(items, list) else []
    given = [message.get("content") for message in messages if message.get("role") in ("system", "developer")]
    return blake2b(msgspec.json.encode([body.get("instructions"), given]), digest_size=16).digest()
