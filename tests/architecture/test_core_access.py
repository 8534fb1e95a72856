"""Code outside `scheduler` and `bootstrap` asks about the core through a view or a request."""

import ast

from tests.architecture.modules import SOURCE

PACKAGE = SOURCE / "wsaios"


def lines_that_read_the_core(path):
    source = path.read_text(encoding="utf-8")
    if ".core" not in source:
        return []
    nodes = ast.walk(ast.parse(source))
    return [node.lineno for node in nodes if isinstance(node, ast.Attribute) and node.attr == "core"]


def test_only_the_scheduler_and_bootstrap_read_the_core_of_a_loop():
    readers = [path.relative_to(PACKAGE) for path in sorted(PACKAGE.rglob("*.py")) if lines_that_read_the_core(path)]
    allowed = {"scheduler", "bootstrap"}
    assert [str(path) for path in readers if path.parts[0] not in allowed] == []
    assert {path.parts[0] for path in readers} == allowed
