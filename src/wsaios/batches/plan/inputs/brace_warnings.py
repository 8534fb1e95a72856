"""Warn about what looks like a placeholder but is plain text: a column in double braces, or in the system message."""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from wsaios.definitions.rendering import RESULT
from wsaios.definitions.template import Template, template_of
from wsaios.tables.formats.header import folded

_IN_BRACES: Final = re.compile(r"\{([^{}]+)\}")


def double_brace_warnings(
    template: Template | None, then_prompts: Iterable[str], columns: Callable[[], Iterable[str]]
) -> Iterator[str]:
    """Yield a warning for each such name in the first template or a later one. `columns` is called only if needed."""
    in_first = [] if template is None else template.in_double_braces
    in_later = [text for prompt in then_prompts for text in template_of(prompt).in_double_braces]
    if not in_first and not in_later:
        return
    names = set(map(folded, columns()))
    mistaken = [text for text in in_first if folded(text) in names]
    mistaken += [text for text in in_later if folded(text) in {*names, RESULT}]
    for text in dict.fromkeys(mistaken):
        written = "{{" + text + "}}"
        placeholder = "{" + text.strip() + "}"
        yield f"warning: {written} in the prompt is sent as plain text; to insert the row's value, write {placeholder}"


def system_warnings(
    system: object, columns: Callable[[], Iterable[str]], place: str = "the system message"
) -> Iterator[str]:
    """Yield a warning for each column that a system message has in braces. `columns` is called only if needed."""
    in_braces = _IN_BRACES.findall(system) if isinstance(system, str) else []
    if not in_braces:
        return
    names = set(map(folded, columns()))
    for text in dict.fromkeys(map(str.strip, in_braces)):
        # A path such as {meta.lang} names the column at which it starts.
        if not names.isdisjoint(map(folded, Template("", (), (text,)).wanted)):
            remedy = "to insert the row's value, move it to the prompt"
            yield f"warning: {{{text}}} in {place} is sent as plain text; {remedy}"
