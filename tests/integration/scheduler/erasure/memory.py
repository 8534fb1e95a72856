"""Search what a scheduler holds in memory, without the code under test."""

import asyncio
import contextvars
import gc
import logging
import sys
from collections import deque
from importlib.machinery import ModuleSpec
from types import CodeType, FrameType, ModuleType

import asyncpg

_OUTSIDE = (
    type,
    ModuleType,
    FrameType,
    CodeType,
    asyncio.AbstractEventLoop,
    contextvars.Context,
    logging.Manager,
    ModuleSpec,
    asyncpg.Connection,
)


def holders_of(root, word):
    """Return the path to each string or bytes that contains a word, and that `root` refers to in any way.

    It doesn't enter what is in `_OUTSIDE`. That leads to the test's own words, or holds data only while it passes.
    """
    modules = {id(vars(module)) for module in list(sys.modules.values())}
    seen = {id(root), *modules}
    queue = deque([(root, type(root).__name__)])
    paths = []
    while queue:
        value, path = queue.popleft()
        if isinstance(value, str | bytes | bytearray):
            if (word if isinstance(value, str) else word.encode()) in value:
                paths.append(path)
            continue
        for member in _members(value):
            if id(member) not in seen and not issubclass(type(member), _OUTSIDE):
                seen.add(id(member))
                queue.append((member, f"{path}.{type(member).__name__}"))
    return paths


def _members(value):
    # The garbage collector skips keys that are strings, and the fields of some structs.
    keys = list(value) if type(value) is dict else []
    fields = [getattr(value, name) for name in getattr(type(value), "__struct_fields__", ())]
    return [*gc.get_referents(value), *keys, *fields]
