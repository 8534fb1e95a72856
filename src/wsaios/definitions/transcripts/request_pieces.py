"""Cut the model requests of a durable function into pieces, so that what they repeat is stored once.

A *piece* is a message, the other fields of a request, or a node. Its name is a byte for its type and then a hash of its
content. The list of a request's messages is folded into a tree of nodes, each of which ends where a hash says so. Lists
with a common stretch therefore share its nodes, so adding a turn, dropping the oldest or changing the instructions adds
only a few pieces.
"""

from collections.abc import Callable, Mapping
from hashlib import blake2b
from typing import Any, Final

import msgspec

from wsaios.definitions.transcripts.messages import messages_of, without_secrets
from wsaios.kernel.task import HandlerSpec
from wsaios.kernel.transcript import CutRequest, KeptRequest

NODE: Final = b"n"
ANSWER: Final = b"a"
INSTRUCTIONS: Final = b"i"
_OTHER: Final = b"o"
_TYPE_OF_ROLE: Final = {"assistant": ANSWER, "system": INSTRUCTIONS}
_INPUT_FIELDS: Final = ("messages", "input", "prompt", "text")
_DELIVERY_FIELDS: Final = ("model", "stream", "stream_options", "anthropic_native")
"""These say where a request goes and in which form its answer returns, and ask nothing of the model."""
_MEAN_NODE_NAMES: Final = 8
_MAX_NODE_NAMES: Final = 32
_CACHE_BYTES: Final = 16 << 20

Piece = tuple[bytes, bytes]
"""A name and a content."""


class RequestCutter:
    """Cuts requests. It caches the pieces of recent messages, because an agent sends each of them at every turn."""

    def __init__(self, specs: Mapping[str, HandlerSpec]) -> None:
        self._specs = specs
        self._messages = _PieceCache(_message_pieces)
        self._settings = _PieceCache(_settings_pieces)

    def cut(self, handler: str, arguments: dict[str, Any], *, has_stages: bool) -> CutRequest | None:
        """Cut the arguments of a model's task. Return None if they are nested too deeply."""
        spec = self._specs.get(handler)
        fields, items = _split(arguments, spec.model.system if spec and spec.model else None)
        previous_response = fields.pop("previous_response_id", None) or ""
        try:
            messages = self._messages.pieces_of(items)
            [(settings_name, settings)] = self._settings.pieces_of([fields])
        except RecursionError:
            return None
        pieces = dict(messages)
        pieces[settings_name] = settings
        names = _folded([name for name, _ in messages], pieces)
        record = KeptRequest(handler, settings_name, names, str(previous_response), has_stages)
        return CutRequest(msgspec.msgpack.encode(record), pieces)


class _PieceCache:
    """Converts JSON values to pieces, and keeps the results until they fill `_CACHE_BYTES`."""

    def __init__(self, convert: Callable[[Any], list[Piece]]) -> None:
        self._convert = convert
        self._by_json: dict[bytes, list[Piece]] = {}
        self._size_bytes = 0

    def pieces_of(self, values: list[Any]) -> list[Piece]:
        if self._size_bytes > _CACHE_BYTES:
            self._by_json.clear()
            self._size_bytes = 0
        pieces: list[Piece] = []
        for value in values:
            encoded = msgspec.json.encode(value)
            if encoded not in self._by_json:
                self._by_json[encoded] = self._convert(value)
                self._size_bytes += len(encoded)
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
    messages = messages_of(item)
    return [_piece(_TYPE_OF_ROLE.get(message["role"], _OTHER), msgspec.json.encode(message)) for message in messages]


def _settings_pieces(fields: dict[str, Any]) -> list[Piece]:
    return [_piece(_OTHER, msgspec.json.encode(without_secrets(fields)))]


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
                node, content = _piece(NODE, msgspec.msgpack.encode(names[start:end]))
                pieces[node] = content
                nodes.append(node)
                start = end
        rest = names[start:] + rest
        names = nodes
    return names + rest
