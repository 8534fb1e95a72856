"""Join the events of a stream of the Messages API into the message that the same request would get unstreamed."""

from collections import defaultdict
from contextlib import suppress
from typing import Any

import msgspec

from wsaios.inference.formats.native_messages import NATIVE_MESSAGE
from wsaios.kernel.codec.foreign_json import decode_foreign


class JoinedMessage:
    """Collects the events of one stream. It keeps blocks and fields that chat cannot express, such as citations."""

    def __init__(self) -> None:
        self._message: dict[str, Any] = {}
        self._blocks: dict[int, dict[str, Any]] = {}
        self._pieces = defaultdict[tuple[int, str], list[str]](list)

    def chunk_with(self, event: dict[str, Any], chunk: dict[str, Any] | None) -> dict[str, Any] | None:
        """Take an event, and return its chunk. The one with the finish reason gets the whole message."""
        match event:
            case {"type": "message_start", "message": dict(message)}:
                self._message = {**message}
            case {"type": "content_block_start", "content_block": dict(block)}:
                self._blocks[event.get("index", 0)] = {**block}
            case {"type": "content_block_delta", "delta": dict(delta)} if event.get("index", 0) in self._blocks:
                self._add_to_block(event.get("index", 0), delta)
            case {"type": "message_delta", "delta": dict(delta)}:
                self._add_ending(event, delta)
        if chunk and (choice := chunk["choices"][0])["finish_reason"]:
            choice["delta"][NATIVE_MESSAGE] = msgspec.json.encode(self._message | {"content": self._content()}).decode()
        return chunk

    def _add_to_block(self, index: int, delta: dict[str, Any]) -> None:
        block = self._blocks[index]
        for name, value in delta.items():
            if name == "citation":
                block["citations"] = [*(block.get("citations") or ()), value]
            elif not isinstance(value, str):
                block[name] = value
            elif name != "type":
                self._pieces[index, name].append(value)

    def _add_ending(self, event: dict[str, Any], delta: dict[str, Any]) -> None:
        self._message |= delta
        self._message |= {name: value for name, value in event.items() if name not in {"type", "delta", "usage"}}
        # The counts are cumulative, and those that have not changed may be left out.
        counts = {name: count for name, count in (event.get("usage") or {}).items() if count is not None}
        self._message["usage"] = (self._message.get("usage") or {}) | counts

    def _content(self) -> list[dict[str, Any]]:
        blocks = {index: {**block} for index, block in self._blocks.items()}
        for (index, name), pieces in self._pieces.items():
            block = blocks[index]
            if name == "partial_json":
                # A tool without parameters sends no JSON, and the token limit may cut it off.
                with suppress(msgspec.MsgspecError):
                    block["input"] = decode_foreign("".join(pieces))
            else:
                block[name] = "".join([block.get(name) or "", *pieces])
        return list(blocks.values())
