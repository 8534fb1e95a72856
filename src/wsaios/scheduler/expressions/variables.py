"""Pass the fields that macros read as variables, which the library borrows. It copies a field in each iteration.

For example, ``input.ids.all(id, input.users[id].active)`` is rewritten to ``input.ids.all(id, _0_0[id].active)``.
"""

from wsaios.scheduler.expressions.indexing import unused_prefixes
from wsaios.scheduler.expressions.scan import Scan, Token, tokens_of

Path = tuple[str, ...]


def with_variables(source: str, analysis: Scan) -> tuple[str, dict[Path, str]]:
    """Return the rewritten expression, and the name of the variable for each path that it replaces."""
    if not analysis.macros:
        return source, {}
    tokens = tokens_of(source)
    index_at = {token.position: index for index, token in enumerate(tokens)}
    prefix = next(unused_prefixes(source))
    names: dict[Path, str] = {}
    rewritten = ""
    copied_until = 0
    for reference in analysis.references:
        if not any(macro.start < reference.position < macro.end for macro in analysis.macros):
            continue
        first = index_at[reference.position]
        path = reference.path
        if _is_tested_by_has(tokens, first, _last_token(tokens, first, path)):
            path = path[:-1]
        if len(path) > 1:
            last = tokens[_last_token(tokens, first, path)]
            name = names.setdefault(path, f"{prefix}{len(names)}")
            rewritten += f"{source[copied_until : reference.position]}{name} "
            copied_until = last.position + len(last.text)
    return rewritten + source[copied_until:], names


def _last_token(tokens: list[Token], first: int, path: Path) -> int:
    """Return the index of a path's last token. ``.name`` has two tokens, and ``["name"]`` three."""
    last = first
    for _ in path[1:]:
        last += 2 if tokens[last + 1].text == "." else 3
    return last


def _is_tested_by_has(tokens: list[Token], first: int, last: int) -> bool:
    """Return whether these tokens are the argument of ``has``, whose last field must stay a field."""
    before = first - 1
    while tokens[before].text == "(":
        before -= 1
    return tokens[before].text == "has" and tokens[last + 1].text == ")"
