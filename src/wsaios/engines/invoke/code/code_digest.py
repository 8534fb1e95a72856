"""A digest of what a function computes, which also works for functions that have no file, as in a notebook."""

import builtins
import dis
import functools
import hashlib
import inspect
import sys
import types
from argparse import Namespace
from collections import ChainMap, UserDict
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from itertools import pairwise
from pathlib import PurePath
from re import Pattern
from types import BuiltinMethodType, CodeType, FunctionType, MappingProxyType, ModuleType, SimpleNamespace
from typing import Any, Final
from uuid import UUID

from wsaios.engines.invoke.code.addresses import Addresses
from wsaios.engines.invoke.code.closures import closure_of
from wsaios.engines.invoke.code.data_content import MAX_ITEMS, content_of, is_data
from wsaios.engines.invoke.code.project_imports import project_file
from wsaios.engines.invoke.code.read_files import file_digest
from wsaios.kernel.stored_modules import stored_module

_SCALARS: Final = (
    str,
    bytes,
    int,
    float,
    complex,
    Decimal,
    date,
    time,
    timedelta,
    PurePath,
    Pattern,
    Enum,
    UUID,
    range,
)
_MAPPINGS: Final = (dict, MappingProxyType, ChainMap, UserDict, getattr(builtins, "frozendict", dict))
_CONTAINERS: Final = (list, set, *_MAPPINGS)
_LAZY_IMPORT: Final = getattr(types, "LazyImportType", ())
_REBINDS: Final = frozenset({"STORE_GLOBAL", "STORE_DEREF", "STORE_ATTR"})
_ITEM_WRITES: Final = frozenset({"STORE_SUBSCR", "DELETE_SUBSCR"})
_MUTATORS: Final = frozenset(
    {"add", "append", "clear", "discard", "extend", "insert", "pop", "popitem", "remove", "setdefault", "update"}
    | {"appendleft", "popleft"}
)
_MODEL_PARTS: Final = ("__pydantic_core_schema__", "__pydantic_fields__", "__doc__", "__private_attributes__")
_MAX_DEPTH: Final = 20


def source_digests(name: str, function: object) -> list[str]:
    """Return the sorted digests of the files of the module in ``MODULE:FUNCTION`` and of the one that defines it."""
    modules = [sys.modules.get(name.partition(":")[0]), inspect.getmodule(function)]
    files = filter(None, (getattr(module, "__file__", None) for module in modules))
    return sorted({digest for file in files if (digest := file_digest(file))})


def code_digest(function: object) -> str:
    """Return a digest of a callable's code and of the plain values that it reads.

    That covers defaults, the arguments of a partial, closures, globals, the attributes of a bound method's object, and
    the functions and classes of the same module that it names. Values that this code changes, such as counters and
    caches, are left out. Arrays, data frames and namespaces count by their content. Of any other object, only the type
    counts. Comments and line numbers have no effect.
    """
    return _Walk(_module_of(function)).digest(function)


def project_digest(function: object) -> tuple[str, list[object]]:
    """Return a `code_digest` that covers all modules of the user's project, and the objects that count by type."""
    walk = _Walk(_module_of(function), functools.cache(project_file))
    return walk.digest(function), walk.objects


def named_modules(function: object) -> set[str]:
    """Return the modules whose code `code_digest` leaves out. A notebook has no file whose imports would tell them."""
    walk = _Walk(_module_of(function))
    walk.visit(function)
    return walk.modules


class _Walk:
    def __init__(self, module: str | None, also_enters: Callable[[str], object] | None = None) -> None:
        self._module = module
        self._also_enters = also_enters
        self._rebound: set[str] = set()
        self._mutated: set[str] = set()
        # Keeping these also prevents other objects from getting an id that is in `seen`.
        self._contents: dict[int, tuple[object, object]] = {}
        self.parts: list[object] = []
        self.objects: list[object] = []
        self.seen: set[int] = set()
        self.modules: set[str] = set()
        self.names: set[str] = set()

    def digest(self, function: object) -> str:
        self.visit(function)
        known = None
        # A pass needs the names that any of the functions changes, and those that it may look up in a module.
        while known != len(self.names):
            known = len(self.names)
            self.parts = []
            self.objects = []
            self.seen = set()
            self.visit(function)
        text = Addresses().removed_from(repr(self.parts))
        return hashlib.sha256(text.encode(errors="backslashreplace")).hexdigest()

    def _enters(self, module: object) -> bool:
        return module == self._module or self._is_in_project(module)

    def _is_in_project(self, module: object) -> bool:
        return self._also_enters is not None and isinstance(module, str) and bool(self._also_enters(module))

    def visit(self, value: Any, depth: int = 0) -> None:
        if value is None or isinstance(value, _SCALARS):
            self.parts.append((value.pattern, value.flags) if isinstance(value, Pattern) else value)
        elif isinstance(value, (tuple, frozenset, *_CONTAINERS)):
            self._container(value, depth)
        elif isinstance(value, CodeType):
            self.parts += (value.co_code, value.co_names, value.co_varnames)
            self.visit(value.co_consts, depth + 1)
        elif id(value) not in self.seen and depth < _MAX_DEPTH:
            self.seen.add(id(value))
            self._object(value, depth)

    def _container(self, value: Any, depth: int) -> None:
        self.parts.append((type(value).__name__, len(value)))
        if len(value) > MAX_ITEMS or depth >= _MAX_DEPTH or (isinstance(value, _CONTAINERS) and id(value) in self.seen):
            return
        self.seen.add(id(value))
        items = [part for pair in list(value.items()) for part in pair] if isinstance(value, _MAPPINGS) else list(value)
        for item in sorted(items, key=repr) if isinstance(value, set | frozenset) else items:
            self.visit(item, depth + 1)

    def _object(self, value: Any, depth: int) -> None:
        deeper = depth + 1
        if isinstance(value, ModuleType | FunctionType | type):
            self.modules.add(value.__name__ if isinstance(value, ModuleType) else str(value.__module__))
        if (wrapped := inspect.getattr_static(value, "__wrapped__", None)) is not None:
            self.visit(wrapped, deeper)
        if isinstance(value, functools.partial):
            for part in (value.func, value.args, value.keywords):
                self.visit(part, deeper)
        elif inspect.ismethod(value):
            self.visit(value.__func__, deeper)
            self.visit(value.__self__, deeper)
        elif isinstance(value, FunctionType) and self._enters(value.__globals__.get("__name__")):
            self._function(value, deeper)
        elif isinstance(value, BuiltinMethodType) and value.__name__ not in _MUTATORS:
            self.parts.append((value.__module__, value.__qualname__))
            self.visit(value.__self__, deeper)
        elif isinstance(value, type) or inspect.isroutine(value):
            module = getattr(value, "__module__", None)
            self.parts.append((module and stored_module(module), getattr(value, "__qualname__", None)))
            if isinstance(value, type) and self._enters(value.__module__):
                own = {
                    name: attribute
                    for name, attribute in vars(value).items()
                    if name[0] != "_" or inspect.isfunction(attribute)
                }
                # `code_digest` names stored batches, so only the project's digest can cover more of a class.
                self._named(own if self._also_enters is None else own | _model_parts(vars(value)), deeper)
        else:
            self._instance(value, deeper)

    def _instance(self, value: Any, depth: int) -> None:
        self.visit(type(value), depth)
        if isinstance(value, ModuleType):
            if self._is_in_project(value.__name__):
                self._named({name: vars(value)[name] for name in sorted(self.names & vars(value).keys())}, depth)
        elif is_data(value):
            if id(value) not in self._contents:
                self._contents[id(value)] = value, content_of(value)
            self.visit(self._contents[id(value)][1], depth)
        elif self._enters(type(value).__module__) or isinstance(value, Namespace | SimpleNamespace):
            self._named(getattr(value, "__dict__", {}), depth)
        else:
            self.objects.append(value)

    def _function(self, function: FunctionType, depth: int) -> None:
        code = function.__code__
        self.visit(code, depth)
        named = dict(function.__kwdefaults__ or {})
        positional = code.co_varnames[: code.co_argcount]
        named.update(zip(reversed(positional), reversed(function.__defaults__ or ()), strict=False))
        named.update(closure_of(function))
        # Annotations capture all of their class's namespace, where pydantic has caches too.
        if model_parts := _model_parts(named.get("__classdict__", {})):
            del named["__classdict__"]
            named.update(model_parts)
        for nested_code in _codes(code):
            instructions = list(dis.get_instructions(nested_code))
            self._note_changes(nested_code, instructions)
            self.names.update(nested_code.co_names)
            self.modules.update(step.argval for step in instructions if step.opname == "IMPORT_NAME")
            loaded = (step.argval for step in instructions if step.opname == "LOAD_GLOBAL")
            named.update((name, function.__globals__[name]) for name in loaded if name in function.__globals__)
        self._named(named, depth)

    def _note_changes(self, code: CodeType, instructions: list[dis.Instruction]) -> None:
        """Record the names that the code assigns to, and those of the containers that it changes."""
        if code.co_name not in {"__init__", "__post_init__"}:
            self._rebound.update(step.argval for step in instructions if step.opname in _REBINDS)
        names = [step for step in instructions if step.opname.startswith("LOAD_") and isinstance(step.argval, str)]
        self._mutated.update(first.argval for first, second in pairwise(names) if second.argval in _MUTATORS)
        for write in (step.positions for step in instructions if step.opname in _ITEM_WRITES and step.positions):
            # In ``cache[key] = value``, the name starts where the assigned item does.
            start = write.lineno, write.col_offset
            self._mutated.update(step.argval for step in names if _start(step) == start)

    def _named(self, values: dict[str, Any], depth: int) -> None:
        for name, bound in list(values.items()):
            value = _imported(bound)
            is_written = name in self._mutated and (isinstance(value, _CONTAINERS) or is_data(value))
            if name not in self._rebound and not is_written:
                self.parts.append(name)
                self.visit(value, depth)


def _model_parts(namespace: Mapping[str, Any]) -> dict[str, Any]:
    """Return the private attributes that define a pydantic model; none for another class."""
    return {name: namespace.get(name) for name in _MODEL_PARTS} if "__pydantic_core_schema__" in namespace else {}


def _imported(value: Any) -> Any:
    """Return what a lazy import stands for, so that the digest is the same before and after its first use."""
    if isinstance(value, _LAZY_IMPORT):
        with suppress(ImportError):  # the function may never reach it
            return value.resolve()
    return value


def _start(step: dis.Instruction) -> tuple[int | None, int | None] | None:
    return step.positions and (step.positions.lineno, step.positions.col_offset)


def _codes(code: CodeType) -> Iterator[CodeType]:
    """Yield the code of a function, and that of the functions and comprehensions inside it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _codes(constant)


def _module_of(function: Any) -> str | None:
    while isinstance(function, functools.partial):
        function = function.func
    return getattr(function, "__module__", None)
