"""Find the columns of a row that a `foreach` step reads."""

from collections.abc import Iterator, Mapping

from wsaios.definitions.template import Template, is_blank, value_of
from wsaios.definitions.workflow.definition import Step
from wsaios.definitions.workflow.template import expressions_in, prepared, split_template
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.expression import Expression, Expressions


def input_of(step: Step) -> str | None:
    """Return the name of the input in ``foreach: input.NAME``, or None for any other step."""
    root, _, name = step.foreach.strip().partition(".")
    return name if root == "input" and name.isidentifier() else None


def listed_inputs(step: Step, language: Expressions) -> set[str]:
    """Return the inputs from which a step's own `foreach` takes its elements, as in ``input.NAME.filter(…)``."""
    lists = language.list_sources(step.foreach).lists if step.foreach else ()
    return {path[-1] for path in lists if path[:-1] == ("input",)}


def template_of_step(step: Step) -> Template:
    """Return a step's prompt without its expressions."""
    prompt = step.batch_options.get("prompt")
    parts = split_template(prompt) if isinstance(prompt, str) else []
    text = "".join("${{" if part == "${" else part for part in parts if isinstance(part, str))
    return Template.parse(text, "prompt", allow_constant=True)


def placeholders_of(step: Step) -> Template:
    """Return a template with those placeholders of a step's prompt that its rows must fill."""
    columns = [
        column
        for column in template_of_step(step).columns
        if step.args.keys().isdisjoint(Template("", (), (column,)).wanted)
    ]
    return Template.parse("".join(f"{{{column}}}" for column in columns), "prompt", allow_constant=True)


def prompt_columns(step: Step, language: Expressions) -> list[str]:
    """Return a model step's placeholders, and the fields of `item` in its prompt and its arguments."""
    fields = (field for expression in prompt_expressions(step, language) for field in item_fields(expression))
    return list(dict.fromkeys([*placeholders_of(step).columns, *fields]))


def prompt_expressions(step: Step, language: Expressions) -> Iterator[Expression]:
    """Yield the expressions in a model step's prompt and its arguments."""
    return expressions_in(prepared([step.batch_options.get("prompt"), step.args], language.compile))


def item_fields(expression: Expression) -> list[str]:
    """Return the fields of `item` that an expression reads."""
    paths = (reference.path for reference in expression.references)
    return [path[1] for path in paths if path[0] == "item" and len(path) > 1]


def computed_columns(step: Step, language: Expressions) -> set[str]:
    """Return the fields of `item` that a model step's expressions compute with, and do not merely insert."""
    return {
        field
        for expression in prompt_expressions(step, language)
        for field in item_fields(expression)
        if expression.source.strip() != f"item.{field}"
    }


def deciding_columns(step: Step, language: Expressions) -> list[str]:
    """Return the columns without whose text a step has nothing to ask about a row.

    There are none unless it is a model step that reads only single columns of its row: not all of `item`, and nothing
    by its `index`, such as another step's result.
    """
    if step.model is None:
        return []
    references = (reference for expression in prompt_expressions(step, language) for reference in expression.references)
    if any(reference.path in {("item",), ("index",)} or reference.subscript == "index" for reference in references):
        return []
    return prompt_columns(step, language)


def is_blank_row(row: object, columns: list[str]) -> bool:
    """Return whether a row has all of these columns, and no text in any of them."""
    try:
        return bool(columns) and isinstance(row, Mapping) and all(is_blank(value_of(name, row)) for name in columns)
    except InvalidInput:  # filling the prompt reports it
        return False
