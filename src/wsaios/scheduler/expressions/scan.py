"""Static analysis of an expression: the values that it reads, its macros and its operators.

The library exposes neither source positions nor nesting and has no cost limit, so this module tokenizes the source
again. The library has already compiled the source, so it is known to be one complete expression.
"""

import re
from typing import Final

import msgspec

from wsaios.kernel.expression import Reference

MACROS: Final = frozenset({"all", "exists", "exists_one", "existsOne", "filter", "map"})
MAX_PATTERN: Final = 34
"""The maximum length of a regular expression inside a macro, including its quotes."""

_LITERALS: Final = frozenset({"true", "false", "null", "in"})
_TOKEN: Final = re.compile(
    r"""(?P<space>\s+|//[^\n]*)
    |(?P<text>(?:[bB]?[rR]|[rR][bB])(?:\"{3}.*?\"{3}|'{3}.*?'{3}|"[^"\n]*"|'[^'\n]*')
      |[bB]?(?:\"{3}(?:[^\\]|\\.)*?\"{3}|'{3}(?:[^\\]|\\.)*?'{3}|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'))
    |(?P<number>0[xX][0-9a-fA-F]+[uU]?|(?:\d+(?:\.\d+)?|\.\d+)(?:[eE][+-]?\d+)?[uU]?)
    |(?P<name>[A-Za-z_][A-Za-z0-9_]*)
    |(?P<sign>&&|\|\||[=!<>]=|.)""",
    re.VERBOSE | re.DOTALL,
)
_AROUND: Final = frozenset({"", ",", "&&", "||", "?", ":"})
"""Tokens that delimit a comparison, as brackets do: there is at most one comparison between two of them."""
_COMPARED: Final = frozenset({"==", "!=", "<", "<=", ">", ">=", "in"})
_KEY: Final = re.compile(r"""("|')([^"'\\]*)\1""")


class Macro(msgspec.Struct):
    """One macro of an expression, such as ``list.map(x, …)``.

    The body of a nested macro is counted for that macro only.

    Attributes:
        outer: The index of the enclosing macro in `Scan.macros`, or -1 if there is none.
        own: It iterates over a context value or over part of the enclosing macro's element, so all its iterations
            together visit each context value at most once.
        over: The context value that it iterates over, if the source names it directly.
        sums: The number of ``+`` operators in its body.
        commas: The number of commas and of list and map literals in its body.
        paths: The parts of each element that its body reads.
        foreign: The context values that its body reads.
        captures: Its body reads the variable of an enclosing macro.
        patterns: Its regular expressions, which the library recompiles in every iteration.
        start: The source position of the dot before its name.
        end: The source position after its closing parenthesis.
    """

    kind: str
    outer: int
    own: bool
    over: Reference | None = None
    variable: str = ""
    sums: int = 0
    commas: int = 0
    paths: list[tuple[str, ...]] = []
    foreign: list[Reference] = []
    captures: bool = False
    patterns: list[str] = []
    start: int = 0
    end: int = 0


class Pick(msgspec.Struct):
    """A subexpression that needs only one lookup in a context value.

    It is an index such as ``input.x[index]``, a size (`sized`), or a membership test such as ``item.id in input.x``
    (`sought`).

    Attributes:
        path: The path of the context value.
        start: The source position where the subexpression starts.
        end: The source position after it.
        keys: The names and index expressions after the path, or the value searched for. An expression is given as its
            source range.
    """

    path: tuple[str, ...]
    start: int
    end: int = 0
    keys: list[str | tuple[int, int]] = []
    sized: bool = False
    sought: bool = False


class Scan(msgspec.Struct):
    """The result of scanning an expression.

    Attributes:
        calls: The name and source position of each function call.
        sums: The number of ``+`` operators outside macros.
        commas: The number of commas and of list and map literals outside macros.
        hard_patterns: The source positions of regular expressions inside macros that are not short literals.
        picks: The picks that are outside macros and not part of another pick.
    """

    references: list[Reference] = []
    macros: list[Macro] = []
    calls: list[tuple[str, int]] = []
    sums: int = 0
    commas: int = 0
    matches: int = 0
    hard_patterns: list[int] = []
    picks: list[Pick] = []


class _Frame(msgspec.Struct):
    """An open bracket.

    Attributes:
        macro: The index of the innermost macro around the bracket, restored when it closes.
        root: The first name of the chain before the bracket.
        pick: The pick whose index the bracket contains, if any.
        start: The source position of that index.
    """

    macro: int
    root: str | None
    pick: Pick | None = None
    start: int = 0


Token = tuple[str, str, int]


def scan(source: str) -> Scan:
    """Analyze `source`, which must be a valid expression."""
    return _Scanner(tokens_of(source)).run()


def tokens_of(source: str) -> list[Token]:
    """Return the kind, text and position of each token, without spaces and comments."""
    return [
        (str(match.lastgroup), match[0], match.start())
        for match in _TOKEN.finditer(source)
        if match.lastgroup != "space"
    ]


class _Scanner:
    """Makes one pass over the tokens.

    `_inside` is the index of the innermost macro, and `_root` is the first name of the current chain.
    """

    def __init__(self, tokens: list[Token]) -> None:
        self._tokens = [*tokens, ("end", "", 0)]
        self._at = 0
        self._scan = Scan()
        self._frames: list[_Frame] = []
        self._inside = -1
        self._root: str | None = None
        # The token index up to which the current chain denotes a context value, and that value.
        self._over: tuple[int, Reference] | None = None
        self._end = 0
        # The most recent pick and the names that follow it.
        self._pick: tuple[Pick, list[str]] | None = None

    def run(self) -> Scan:
        """Scan all tokens and return the result."""
        while self._at < len(self._tokens) - 1:
            kind, text, _ = self._tokens[self._at]
            if kind == "name":
                self._name(text)
            elif text in "([{" and kind == "sign":
                self._bracket(text)
            elif text in ")]}" and kind == "sign":
                self._close(text)
            else:
                self._other(kind, text)
            self._at += 1
        return self._scan

    def _peek(self, step: int) -> str:
        at = self._at + step
        return self._tokens[at][1] if 0 <= at < len(self._tokens) else ""

    def _after_value(self) -> bool:
        """Return whether the current bracket applies to the preceding value, as an index or a call."""
        kind, text, _ = self._tokens[self._at - 1] if self._at else ("", "", 0)
        return kind == "text" or text in {")", "]", "}"} or (kind == "name" and text not in _LITERALS)

    def _name(self, text: str) -> None:
        position = self._tokens[self._at][2]
        calls = self._peek(1) == "("
        follows = self._peek(-1) == "."
        if calls and follows and text in MACROS:
            self._begin_macro(text)
        elif calls:
            self._scan.calls.append((text, position))
            if text == "matches":
                self._count_match(position)
            if not follows:
                self._root = None
        elif not follows and text not in _LITERALS:
            self._read(text, position)
        elif not follows:
            self._root = None

    def _read(self, text: str, position: int) -> None:
        """Record a chain of names that starts here, with either a macro variable or a context value."""
        self._root = text
        reference = Reference((text, *self._path()), position)
        depth = self._bound(text)
        if depth is not None:
            macro = self._scan.macros[self._inside]
            if depth == self._inside:
                macro.paths.append(reference.path[1:])
            else:
                macro.captures = True
            return
        self._scan.references.append(reference)
        self._over = (self._end, reference)
        if self._inside >= 0:
            self._scan.macros[self._inside].foreign.append(reference)
        elif self._peek(-1) == "in":
            self._sought(reference)
        else:
            self._size(reference)

    def _sought(self, reference: Reference) -> None:
        """Record a pick if the value is only the right operand of ``in``."""
        tokens = self._tokens
        end = self._end
        at = self._at - 2
        depth = 0
        if tokens[end][1] not in _AROUND and tokens[end][1] not in ")]}":
            return
        while at >= 0 and (depth or (tokens[at][1] not in _AROUND and tokens[at][1] not in "([{")):
            if tokens[at][0] == "sign":
                depth += (tokens[at][1] in ")]}") - (tokens[at][1] in "([{")
            if not depth and tokens[at][1] in _COMPARED:
                return
            at -= 1
        start = tokens[at + 1][2]
        last = tokens[end - 1]
        pick = Pick(reference.path, start, last[2] + len(last[1]), [(start, tokens[self._at - 1][2])], sought=True)
        self._add(pick)

    def _size(self, reference: Reference) -> None:
        """Record a pick if only the size of the value is read."""
        tokens = self._tokens
        first = self._at
        last = self._end
        if [self._peek(-2), self._peek(-1), tokens[last][1]] == ["size", "(", ")"] and self._peek(-3) != ".":
            first -= 2
        elif [text for _, text, _ in tokens[last : last + 4]] == [".", "size", "(", ")"]:
            last += 3
        else:
            return
        self._scan.picks.append(Pick(reference.path, tokens[first][2], tokens[last][2] + 1, sized=True))

    def _path(self) -> list[str]:
        """Return the field names and literal keys that follow the current variable."""
        path: list[str] = []
        at = self._at + 1
        while True:
            sign = self._tokens[at][1]
            (kind, text, _) = self._tokens[min(at + 1, len(self._tokens) - 1)]
            after = self._tokens[min(at + 2, len(self._tokens) - 1)][1]
            if sign == "." and kind == "name" and after != "(":
                path.append(text)
                at += 2
            elif sign == "[" and kind == "text" and after == "]" and (key := _KEY.fullmatch(text)):
                path.append(key[2])
                at += 3
            else:
                self._end = at
                return path

    def _bound(self, name: str) -> int | None:
        at = self._inside
        while at >= 0:
            if self._scan.macros[at].variable == name:
                return at
            at = self._scan.macros[at].outer
        return None

    def _begin_macro(self, kind: str) -> None:
        macro = Macro(kind, self._inside, own=self._is_own(), commas=-1, paths=[], foreign=[], patterns=[])
        macro.start = self._tokens[self._at - 1][2]
        if self._over is not None and self._over[0] == self._at - 1:
            macro.over = self._over[1]
            # The macro iterates over this value, so it does not count as read by the enclosing body.
            if self._inside >= 0 and macro.over in (foreign := self._scan.macros[self._inside].foreign):
                foreign.remove(macro.over)
        self._scan.macros.append(macro)
        number = len(self._scan.macros) - 1
        self._at += 1
        self._open(number, self._root)
        variable = self._tokens[self._at + 1]
        after = self._peek(2)
        if variable[0] == "name" and after == ",":
            macro.variable = variable[1]
            self._at += 1
        self._root = None

    def _is_own(self) -> bool:
        if self._root is None:
            return False
        bound = self._bound(self._root)
        if bound is None:
            return self._inside < 0
        return bound == self._inside and self._scan.macros[bound].own

    def _bracket(self, text: str) -> None:
        if self._after_value():
            pick = self._picking() if text == "[" else None
            self._open(self._inside, self._root)
            self._frames[-1].pick = pick
            self._frames[-1].start = self._tokens[self._at][2] + 1
            return
        if text != "(":
            self._counts().commas += 1
        self._open(self._inside, None)

    def _picking(self) -> Pick | None:
        """Return the pick for the current bracket if it follows a context value or another pick."""
        if self._inside >= 0 or self._end != self._at or self._over is None:
            return None
        if self._over[0] == self._at:
            return Pick(self._over[1].path, self._over[1].position, keys=[])
        if self._pick is None:
            return None
        pick, names = self._pick
        pick.keys += names
        return pick

    def _picked(self, pick: Pick, start: int) -> None:
        """Add the index that ends at the current token to `pick`."""
        end = self._tokens[self._at][2]
        pick.keys.append((start, end))
        pick.end = end + 1
        self._pick = (pick, self._path())
        self._add(pick)

    def _add(self, pick: Pick) -> None:
        """Add a pick, replacing those nested in it and its own earlier entry (it is added once per key)."""
        picks = self._scan.picks
        while picks and picks[-1].start >= pick.start:
            picks.pop()
        picks.append(pick)

    def _counts(self) -> Macro | Scan:
        return self._scan.macros[self._inside] if self._inside >= 0 else self._scan

    def _open(self, macro: int, root: str | None) -> None:
        self._frames.append(_Frame(self._inside, root))
        self._inside = macro
        self._root = None

    def _close(self, text: str) -> None:
        if not self._frames:
            return
        frame = self._frames.pop()
        ended = self._inside
        self._inside = frame.macro
        self._root = frame.root
        if frame.pick is not None:
            self._picked(frame.pick, frame.start)
        if text == ")" and ended != frame.macro:
            macro = self._scan.macros[ended]
            macro.end = self._tokens[self._at][2] + 1
            if macro.kind == "map":
                self._root = None
            elif macro.kind == "filter" and macro.over is not None:
                self._over = (self._at + 1, macro.over)

    def _other(self, kind: str, text: str) -> None:
        counts = self._counts()
        if kind == "sign":
            # Adding a number literal cannot lengthen a list or string.
            counts.sums += text == "+" and "number" not in {self._tokens[self._at + step][0] for step in (-1, 1)}
            counts.commas += text == ","
        if text not in {".", "?"} or kind != "sign":
            self._root = None

    def _count_match(self, position: int) -> None:
        self._scan.matches += 1
        if self._inside < 0:
            return
        kind, text, _ = self._tokens[min(self._at + 2, len(self._tokens) - 1)]
        self._scan.macros[self._inside].patterns.append(text)
        if kind != "text" or len(text) > MAX_PATTERN or "{" in text:
            self._scan.hard_patterns.append(position)
