"""Cut the model requests of a durable function into pieces, so that what they repeat is stored once, and join them.

A *piece* is a message, the other fields of a request, or a node. Its name is a byte for its type and then a hash of its
content. The list of a request's messages is folded into a tree of nodes, each of which ends where a hash says so. Lists
with a common stretch therefore share its nodes, so adding a turn, dropping the oldest or changing the instructions adds
only a few pieces. A long piece is itself a folded list of *chunks*, so a prompt that grows shares its start too.
"""

import re
import zlib
from collections.abc import Callable, Iterator, Mapping
from hashlib import blake2b
from typing import Any, Final

import msgspec

from wsaios.definitions.transcripts.messages import messages_of, without_secrets
from wsaios.kernel.functions.transcript import CutRequest, KeptRequest
from wsaios.kernel.tasks.task import HandlerSpec

ANSWER: Final = b"a"
INSTRUCTIONS: Final = b"i"
_OTHER: Final = b"o"
_NODE: Final = b"n"
_CHUNK: Final = b"c"
_TYPE_OF_ROLE: Final = {"assistant": ANSWER, "system": INSTRUCTIONS}
_INPUT_FIELDS: Final = ("messages", "input", "prompt", "text")
_DELIVERY_FIELDS: Final = ("model", "stream", "stream_options", "anthropic_native")
"""These say where a request goes and in which form its answer returns, and ask nothing of the model."""
_MEAN_NODE_NAMES: Final = 8
_MAX_NODE_NAMES: Final = 32
_MAX_WHOLE_BYTES: Final = 8192
_MIN_CHUNK_BYTES: Final = 1024
_MEAN_CHUNK_PHRASES: Final = 32
_PHRASE: Final = re.compile(rb"[^\\.,]{0,1024}.", re.DOTALL)
"""JSON text up to the next full stop, comma or escape, such as that of a new line."""
_CACHE_BYTES: Final = 16 << 20
_CACHE_ENTRY_BYTES: Final = 400

Piece = tuple[bytes, bytes]
"""A name and a content."""


class RequestCutter:
    """Cuts requests. It caches the pieces of recent messages, because an agent sends each of them at every turn."""

    def __init__(self, specs: Mapping[str, HandlerSpec]) -> None:
        self._specs = specs
        self._messages = _PieceCache(_message_pieces)
        self._settings = _PieceCache(_settings_pieces)

    def clear(self) -> None:
        """Empty the cache, which doesn't know whose messages it has."""
        self._messages.clear()
        self._settings.clear()

    def cut(self, handler: str, arguments: dict[str, Any], *, has_stages: bool) -> CutRequest | None:
        """Cut the arguments of a model's task. Return None if they are nested too deeply."""
        spec = self._specs.get(handler)
        fields, items = _split(arguments, spec.model.system if spec and spec.model else None)
        previous_response = fields.pop("previous_response_id", None) or ""
        try:
            messages = self._messages.pieces_of(items)
            settings = self._settings.pieces_of([fields])
        except RecursionError:
            return None
        pieces = dict(messages + settings)
        names = _folded([name for name, _ in messages if not name.startswith((_NODE, _CHUNK))], pieces)
        settings_name, _ = settings[0]
        record = KeptRequest(handler, settings_name, names, str(previous_response), has_stages)
        return CutRequest(msgspec.msgpack.encode(record), pieces)


class PieceReader:
    """Puts requests together again. `content_of` returns the content of a piece by its name."""

    def __init__(self, content_of: Callable[[bytes], bytes]) -> None:
        self._content_of = content_of
        self._names_in_node: dict[bytes, list[bytes]] = {}

    def names(self, folded: list[bytes]) -> list[bytes]:
        """Return the list of names that a folded one stands for."""
        names = []
        for name in folded:
            if name.startswith(_NODE) and name not in self._names_in_node:
                self._names_in_node[name] = self.names(msgspec.msgpack.decode(self._content_of(name)))
            names += self._names_in_node.get(name, [name])
        return names

    def value(self, name: bytes) -> dict[str, Any]:
        """Return the message or the settings with this name."""
        content = self._content_of(name)
        if not content.startswith(b"{"):
            content = b"".join(map(self._content_of, self.names(msgspec.msgpack.decode(content))))
        return msgspec.json.decode(content, type=dict[str, Any])


class _PieceCache:
    """Converts JSON values to pieces, and keeps the results until they fill `_CACHE_BYTES`."""

    def __init__(self, convert: Callable[[Any], list[Piece]]) -> None:
        self._convert = convert
        self._by_json: dict[bytes, list[Piece]] = {}
        self._size_bytes = 0

    def clear(self) -> None:
        self._by_json.clear()
        self._size_bytes = 0

    def pieces_of(self, values: list[Any]) -> list[Piece]:
        if self._size_bytes > _CACHE_BYTES:
            self.clear()
        pieces: list[Piece] = []
        for value in values:
            encoded = msgspec.json.encode(value)
            if encoded not in self._by_json:
                self._by_json[encoded] = self._convert(value)
                self._size_bytes += 2 * len(encoded) + _CACHE_ENTRY_BYTES
            pieces += self._by_json[encoded]
        return pieces


def _split(arguments: dict[str, Any], declared_system: str | None) -> tuple[dict[str, Any], list[Any]]:
    """Return the other fields of a request, and its messages. These begin with the instructions that the model gets."""
    is_whole = isinstance(arguments.get("body"), dict)
    fields = dict(arguments["body"] if is_whole else arguments)
    field = next((name for name in _INPUT_FIELDS if name in fields), "")
    given = fields.pop(field, [])
    items = given if isinstance(given, list) else [given]
    for name in _DELIVERY_FIELDS:
        fields.pop(name, None)
    match items:
        case [{"role": "system" | "developer"}, *_]:
            system = None
        case _ if is_whole:
            takes_system = field == "messages" or str(arguments.get("url")).endswith("/responses")
            system = declared_system if takes_system else None
        case _:
            system = fields.pop("system", declared_system)
    if instructions := fields.pop("instructions", None) or system:
        items = [{"role": "system", "content": instructions}, *items]
    return fields, items


def _message_pieces(item: Any) -> list[Piece]:
    pieces = []
    for message in messages_of(item):
        pieces += _object_pieces(_TYPE_OF_ROLE.get(message["role"], _OTHER), message)
    return pieces


def _settings_pieces(fields: dict[str, Any]) -> list[Piece]:
    return _object_pieces(_OTHER, without_secrets(fields))


def _object_pieces(piece_type: bytes, value: dict[str, Any]) -> list[Piece]:
    """Return the piece for a JSON object. If that is long, the piece lists its chunks and nodes, which follow it."""
    encoded = msgspec.json.encode(value)
    if len(encoded) <= _MAX_WHOLE_BYTES:
        return [_piece(piece_type, encoded)]
    chunks = [_piece(_CHUNK, chunk) for chunk in _chunks(encoded)]
    inner = dict(chunks)
    names = _folded([name for name, _ in chunks], inner)
    return [_piece(piece_type, msgspec.msgpack.encode(names)), *inner.items()]


def _chunks(encoded: bytes) -> Iterator[bytes]:
    """Split JSON after the phrases that a checksum picks, so that an edit changes only the chunks around it."""
    start = 0
    for phrase in _PHRASE.finditer(encoded):
        size_bytes = phrase.end() - start
        is_picked = size_bytes >= _MIN_CHUNK_BYTES and zlib.crc32(phrase[0]) % _MEAN_CHUNK_PHRASES == 0
        if is_picked or size_bytes >= _MAX_WHOLE_BYTES or phrase.end() == len(encoded):
            yield encoded[start : phrase.end()]
            start = phrase.end()


def _piece(piece_type: bytes, content: bytes) -> Piece:
    return piece_type + blake2b(content, digest_size=12).digest(), content


def _folded(names: list[bytes], pieces: dict[bytes, bytes]) -> list[bytes]:
    """Return a short list of names that stands for this one, and add its nodes to `pieces`."""
    rest: list[bytes] = []
    while len(names) > 1:
        nodes = []
        start = 0
        for end, name in enumerate(names, start=1):
            count = end - start
            if (count > 1 and name[-1] % _MEAN_NODE_NAMES == 0) or count == _MAX_NODE_NAMES:
                node, content = _piece(_NODE, msgspec.msgpack.encode(names[start:end]))
                pieces[node] = content
                nodes.append(node)
                start = end
        rest = names[start:] + rest
        names = nodes
    return names + rest
