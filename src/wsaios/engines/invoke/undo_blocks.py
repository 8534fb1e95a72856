"""The context managers that `Context.on_cancel` and `BlockingContext.on_cancel` return."""

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NoReturn

from wsaios.engines.invoke.blocking import run_blocking
from wsaios.engines.invoke.signatures.result_types import Arguments, NameOrFunction

if TYPE_CHECKING:
    from wsaios.engines.invoke.durable.journal import Journal
    from wsaios.engines.invoke.durable.open_blocks import Block


class _Block:
    """Stores an undo when it is entered. If it is dropped instead, the function's next step fails.

    ``on_cancel(…)`` looks as if it registered a callback, and nothing else would show that it has stored nothing.
    """

    _block: Block

    def __init__(
        self, journal: Journal, name: str, handler: NameOrFunction, arguments: Arguments, options: Mapping[str, Any]
    ) -> None:
        self._journal = journal
        self._name = name
        self._handler = handler
        self._arguments = arguments
        self._options = dict(options)
        self._is_used = False

    def __del__(self) -> None:
        if not self._is_used:
            self._journal.has_dropped_undo = True

    def __await__(self) -> NoReturn:
        self._refuse()

    def _refuse(self) -> NoReturn:
        self._is_used = True
        raise self._journal.misused_undo()

    async def _open(self) -> None:
        self._block = await self._journal.open_undo(self._name, self._handler, self._arguments, self._options)


class UndoBlock(_Block):
    """The undo of an ``async with`` block."""

    async def __aenter__(self) -> None:
        self._is_used = True
        await self._open()
        self._block.task = asyncio.current_task()
        self._block.begin()

    async def __aexit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        self._block.end()
        if error_type is None:
            await self._close()
        elif issubclass(error_type, asyncio.CancelledError):
            self._journal.blocks.cancel(self._block)
        else:
            self._journal.blocks.leave(self._block)

    async def _close(self) -> None:
        try:
            await self._journal.close_undo(self._block)
        except asyncio.CancelledError:
            # To the function, this looks like any other cancellation of the block.
            self._journal.blocks.cancel(self._block)
            raise

    def __enter__(self) -> NoReturn:
        self._refuse()

    def __exit__(self, *_: object) -> None:
        """Do nothing. A ``with`` statement only calls `__enter__` if this method exists."""


class BlockingUndoBlock(_Block):
    """The undo of a ``with`` block."""

    def __enter__(self) -> None:
        self._is_used = True
        run_blocking(self._open())
        self._block.begin()

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        self._block.end()
        if error_type is None:
            run_blocking(self._journal.close_undo(self._block))
        else:
            self._journal.blocks.leave(self._block)
