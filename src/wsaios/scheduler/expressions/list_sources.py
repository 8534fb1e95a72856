"""Tell the values from which an expression makes a list's elements from those that it only tests."""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from itertools import pairwise
from typing import Final, NamedTuple

from wsaios.kernel.expression import ListSources
from wsaios.scheduler.expressions.scan import MACROS, Token, scan, tokens_of

_SEPARATORS: Final = frozenset({",", "?", ":"})
_TEST_OPERATORS: Final = frozenset({"==", "!=", "<", "<=", ">", ">=", "in", "&&", "||", "!"})
_TEST_CALLS: Final = (MACROS - {"filter", "map"}) | {"size", "has", "contains", "startsWith", "endsWith", "matches"}


class _Role(Enum):
    """What a part of the expression does for the list."""

    LIST = auto()
    VALUE = auto()
    ELEMENT_TEST = auto()
    LIST_TEST = auto()

    def as_test(self) -> _Role:
        """Return the role of a condition within a part that has this role."""
        return _Role.LIST_TEST if self in {_Role.LIST, _Role.LIST_TEST} else _Role.ELEMENT_TEST

    def per_element(self) -> _Role:
        """Return the role of what is evaluated for each element, within a part that has this role."""
        return _Role.VALUE if self is _Role.LIST else self


class _Node(NamedTuple):
    """A token and, if it opens a bracket, the nodes inside that bracket."""

    token: Token
    children: Sequence[_Node] = ()

    def texts(self) -> Iterator[str]:
        """Yield the texts of all its tokens, without the quotes around strings."""
        yield self.token.text.strip("'\"")
        for child in self.children:
            yield from child.texts()


def list_sources(source: str) -> ListSources:
    """Sort what a valid expression reads by what it does for the resulting list."""
    sorter = _Sorter(source)
    sorter.visit(_nested(iter(tokens_of(source))), _Role.LIST)
    paths = sorter.paths
    return ListSources(lists=paths[_Role.LIST], values=paths[_Role.VALUE], element_tests=paths[_Role.ELEMENT_TEST])


def _nested(tokens: Iterator[Token]) -> list[_Node]:
    """Return the nodes up to the end of the current bracket."""
    nodes = []
    for token in tokens:
        if token.text in {")", "]", "}"}:
            break
        nodes.append(_Node(token, _nested(tokens) if token.text in {"(", "[", "{"} else ()))
    return nodes


def _split(nodes: Sequence[_Node], separators: frozenset[str]) -> Iterator[tuple[list[_Node], str]]:
    """Yield the parts between separators, each with the separator that follows it."""
    part: list[_Node] = []
    for node in nodes:
        if node.token.text in separators:
            yield part, node.token.text
            part = []
        else:
            part.append(node)
    yield part, ""


class _Sorter:
    """Collects the `paths` of an expression's references by role. A literal list has its tokens as its path."""

    def __init__(self, source: str) -> None:
        self._references = {reference.position: reference.path for reference in scan(source).references}
        self.paths: dict[_Role, set[tuple[str, ...]]] = {role: set() for role in _Role}

    def visit(self, nodes: Sequence[_Node], role: _Role) -> None:
        """Visit an expression, or several with commas between them."""
        for part, separator in _split(nodes, _SEPARATORS):
            is_test = separator == "?" or any(node.token.text in _TEST_OPERATORS for node in part)
            for operand, _ in _split(part, frozenset("+")):
                self._visit_operand(operand, role.as_test() if is_test else role)

    def _visit_operand(self, nodes: list[_Node], role: _Role) -> None:
        if not nodes:
            return
        if any(name.token.text in _TEST_CALLS and after.token.text == "(" for name, after in pairwise(nodes)):
            role = role.as_test()
        for node in nodes:
            if path := self._references.get(node.token.position):
                self.paths[role].add(path)
        first = nodes[0]
        if first.token.text == "[" and first.children:
            self.paths[role].add(tuple(first.texts()))
        self.visit(first.children, role)
        for before, node in pairwise(nodes):
            if node.token.text == "[":
                self.visit(node.children, role.as_test())
            elif node.children and before.token.text in MACROS:
                self._visit_macro(before.token.text, node.children, role.per_element())
            else:
                self.visit(node.children, role)

    def _visit_macro(self, name: str, nodes: Sequence[_Node], role: _Role) -> None:
        _variable, *arguments = (argument for argument, _ in _split(nodes, frozenset(",")))
        if name == "map":
            self.visit(arguments.pop(), role)
        for condition in arguments:
            self.visit(condition, role.as_test())
