"""Refuse what looks like a placeholder but is plain text: a column in double braces, or in the system message."""

from collections.abc import Callable, Iterable

from wsaios.definitions.template import Template, texts_in_braces
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.tables.formats.header import folded


def check_braces(
    template: Template | None,
    system: object,
    columns: Callable[[], Iterable[str]],
    *,
    filled: Iterable[str] = (),
    prompt_field: str = option("prompt"),
    system_field: str = option("system"),
) -> None:
    """Raise `InvalidInput` for a column that one request has in such braces, and that its prompt does not fill.

    `columns` returns the names that a placeholder could have, and is called only if needed. `filled` are those that the
    prompt gets in another way than by a placeholder. The two fields are what the error calls the texts.
    """
    in_prompt = [] if template is None else template.in_double_braces
    in_system = texts_in_braces(system) if isinstance(system, str) else []
    if not in_prompt and not in_system:
        return
    unfilled = set(map(folded, columns()))
    unfilled.difference_update(map(folded, (*filled, *(() if template is None else template.wanted))))
    for text in in_prompt:
        if _names_one_of(text, unfilled):
            placeholder = "{" + text.strip() + "}"
            raise _refusal(prompt_field, "{{" + text + "}}", f"to insert the row's value, write {placeholder}")
    for text in in_system:
        if _names_one_of(text, unfilled):
            raise _refusal(system_field, "{" + text + "}", "to insert the row's value, move it to the prompt")


def check_argument_braces(argument: str, columns: Iterable[str], filled: Iterable[str], field: str) -> None:
    """Raise `InvalidInput` for a column in braces in a workflow step's argument, where only expressions are filled."""
    unfilled = set(map(folded, columns)).difference(map(folded, filled))
    for text in texts_in_braces(argument):
        if _names_one_of(text, unfilled):
            name = text.strip()
            expression = f"item.{name}" if name.isascii() and name.isidentifier() else f"item[{name!r}]"
            raise _refusal(field, "{" + text + "}", "to insert the row's value, write ${" + expression + "}")


def _refusal(field: str, written: str, remedy: str) -> InvalidInput:
    literal = "to send it as it is, add " + option("literal_braces", value=True)
    return InvalidInput(field, f"{written} would be sent as plain text; {remedy}; " + literal)


def _names_one_of(text: str, columns: set[str]) -> bool:
    """Return whether a text is a folded column's name, or a path such as ``meta.lang`` that starts at one."""
    return not columns.isdisjoint(map(folded, Template("", (), (text.strip(),)).wanted))
