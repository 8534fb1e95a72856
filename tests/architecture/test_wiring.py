"""The parts of the core get their collaborators through constructors, so that none can be left out."""

import ast

import pytest

from tests.architecture.modules import SOURCE

CORE = SOURCE / "wsaios" / "scheduler" / "core"


def late_callbacks(source):
    """Return the public attributes that hold a placeholder for a function, which other code is meant to assign."""
    names = []
    for definition in ast.walk(ast.parse(source)):
        if not isinstance(definition, ast.ClassDef):
            continue
        for statement in statements_of(definition):
            if isinstance(statement, ast.AnnAssign | ast.Assign) and is_placeholder(statement):
                targets = statement.targets if isinstance(statement, ast.Assign) else [statement.target]
                attributes = [ast.unparse(target).removeprefix("self.") for target in targets]
                names += [f"{definition.name}.{name}" for name in attributes if not name.startswith("_")]
    return names


def statements_of(definition):
    """Yield the statements of a constructor that assign to `self`, and the class's own unless it is a record."""
    for member in definition.body:
        if isinstance(member, ast.FunctionDef) and member.name == "__init__":
            yield from (statement for statement in member.body if ast.unparse(statement).startswith("self."))
            yield from definition.body


def is_placeholder(statement):
    if isinstance(statement.value, ast.Lambda):
        return True
    is_callable = isinstance(statement, ast.AnnAssign) and ast.unparse(statement.annotation).startswith("Callable")
    return is_callable and (statement.value is None or isinstance(statement.value, ast.Constant))


def test_no_part_of_the_core_has_a_callback_that_is_assigned_later():
    names = [name for path in sorted(CORE.rglob("*.py")) for name in late_callbacks(path.read_text(encoding="utf-8"))]
    assert names == []


@pytest.mark.parametrize(
    "line, expected",
    [
        ("self.ended = lambda _: None", ["Part.ended"]),
        ("self.ended: Callable[[], None] | None = None", ["Part.ended"]),
        ("self.ended: Callable[[], None]", ["Part.ended"]),
        ("self.ended: Callable[[], None] = ended", []),
    ],
)
def test_a_placeholder_is_told_from_a_callback_that_the_constructor_gets(line, expected):
    assert late_callbacks(f"class Part:\n    def __init__(self, ended):\n        {line}\n") == expected
