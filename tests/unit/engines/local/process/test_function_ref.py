"""Where a worker finds a function."""

from __future__ import annotations

import json
import os
import sys
from functools import partial
from types import ModuleType
from typing import Any

import pytest

from wsaios.engines.local.process.function_ref import MAIN, function_ref_of, loading, refuse_while_loading
from wsaios.engines.local.process.wire import FunctionRef
from wsaios.kernel.errors import InvalidInput, NotPossible


class Outer:
    """Holds one."""

    @staticmethod
    def inner() -> None:
        """Found through its class."""


class Callable:
    """An object that can be called."""

    def __call__(self) -> None:
        """Has no name of its own."""


CALLABLE = Callable()


def test_functions_are_named_by_module_and_place() -> None:
    assert function_ref_of("dumps", json.dumps) == FunctionRef("json", "dumps")
    assert function_ref_of("inner", Outer.inner) == FunctionRef(__name__, "Outer.inner")


@pytest.mark.parametrize(
    "function, told",
    [
        (lambda: 1, "a lambda has no name"),
        (partial(json.dumps, 1), "a partial has no name"),
        (Callable(), "a Callable has no name"),
    ],
)
def test_what_has_no_name_is_refused(function: Any, told: str) -> None:
    with pytest.raises(InvalidInput, match=told):
        function_ref_of("work", function)


def test_a_name_that_gives_the_functions_location_is_used_as_its_reference() -> None:
    assert function_ref_of(f"{__name__}:CALLABLE", CALLABLE) == FunctionRef(__name__, "CALLABLE")
    for name in (f"{__name__}:CALLABLE", f"{__name__}:nothing", "nowhere:dumps", "json:"):
        assert function_ref_of(name, json.dumps) == FunctionRef("json", "dumps")


def test_a_decorator_may_register_before_the_name_is_there(monkeypatch: pytest.MonkeyPatch) -> None:
    module = ModuleType("half")
    monkeypatch.setitem(sys.modules, "half", module)

    def early() -> None:
        """Not in its module yet."""

    early.__module__, early.__qualname__ = "half", "early"
    with pytest.raises(InvalidInput, match="would find nothing under half:early"):
        function_ref_of("early", early)
    module.__spec__ = type("Spec", (), {"_initializing": True})()
    assert function_ref_of("early", early) == FunctionRef("half", "early")


def test_the_started_program_is_named_by_its_file_or_module(monkeypatch: pytest.MonkeyPatch) -> None:
    module = ModuleType("__main__")
    module.__file__ = __file__
    monkeypatch.setitem(sys.modules, "__main__", module)

    def work() -> None:
        """Of the program."""

    work.__module__, work.__qualname__ = "__main__", "work"
    assert function_ref_of("work", work) == FunctionRef(MAIN, "work", os.fsencode(__file__))
    module.__spec__ = type("Spec", (), {"name": "package.__main__"})()
    assert function_ref_of("work", work) == FunctionRef("package.__main__", "work", b"")
    module.__spec__, module.__file__ = None, None
    with pytest.raises(InvalidInput, match="was defined interactively"):
        function_ref_of("work", work)


@pytest.mark.parametrize("file", ["<stdin>", "<console>", "<python-input-3>"])
def test_what_was_typed_into_a_running_program_is_refused(monkeypatch: pytest.MonkeyPatch, file: str) -> None:
    module = ModuleType("__main__")
    module.__file__, module.__spec__ = __file__, type("Spec", (), {"name": "asyncio.__main__"})()
    monkeypatch.setitem(sys.modules, "__main__", module)
    exec(compile("def work(): pass", file, "exec"), module.__dict__)  # noqa: S102  # as consoles and notebooks do
    with pytest.raises(InvalidInput, match="was defined interactively"):
        function_ref_of("work", module.work)


def test_nothing_starts_while_a_worker_imports_the_program() -> None:
    refuse_while_loading()
    loading("program.py")
    try:
        with pytest.raises(NotPossible, match="if __name__ =="):
            refuse_while_loading()
    finally:
        loading("")
    refuse_while_loading()
