"""Help pages whose commands or options are grouped by what they are for."""

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from typer.core import TyperCommand, TyperGroup

Groups = Mapping[str, Sequence[str]]
"""The names under each heading, in the order in which they are shown."""


class GroupedCommands(TyperGroup):
    """A command whose help lists its subcommands under the headings of `groups`, before its options."""

    groups: ClassVar[Groups] = {}

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Write the subcommands, each with the first sentence of its help, and then the options."""
        rows = {name: (name, command.get_short_help_str(limit=200)) for name, command in self.commands.items()}
        options = {param.opts[0]: record for param in self.get_params(ctx) if (record := param.get_help_record(ctx))}
        _write(formatter, self.groups, rows, "Other commands" if self.groups else "Commands")
        _write(formatter, {}, options, "Options")


class GroupedOptions(TyperCommand):
    """A command whose help lists its arguments and options under the headings of `groups`."""

    groups: ClassVar[Groups] = {}

    def collect_usage_pieces(self, ctx: Any) -> list[str]:  # noqa: ARG002  # the signature is Typer's
        """Return the parts of the usage line."""
        return ["[OPTIONS]", *self._argument_labels().values()]

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Write the groups, and then the options that are in none."""
        rows = {param.opts[0]: record for param in self.get_params(ctx) if (record := param.get_help_record(ctx))}
        for name, label in self._argument_labels().items():
            _, description = rows[name]
            rows[name] = label, description
        _write(formatter, self.groups, rows, "Other options")

    def _argument_labels(self) -> dict[str, str]:
        """Return each argument's label by its name, without the braces and the Python type that Typer adds."""
        arguments = [param for param in self.params if param.param_type_name == "argument"]
        return {argument.opts[0]: argument.metavar or argument.opts[0].upper() for argument in arguments}


def _write(formatter: Any, groups: Groups, rows: Mapping[str, tuple[str, str]], rest: str) -> None:
    grouped = {name for names in groups.values() for name in names}
    for heading, names in {**groups, rest: [name for name in rows if name not in grouped]}.items():
        if shown := [rows[name] for name in names if name in rows]:
            with formatter.section(heading):
                formatter.write_dl(shown)
