"""Help pages whose commands or options are grouped by what they are for."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, Final

from typer import Typer
from typer.core import TyperCommand, TyperGroup

Groups = Mapping[str, Sequence[str]]
"""The names under each heading, in the order in which they are shown."""
_PLACEHOLDERS: Final = {"int": "N", "float": "NUMBER", "path": "PATH"}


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
    """A command whose help names no Python types, and lists its parameters under the headings of `groups`, if any."""

    groups: ClassVar[Groups] = {}

    def collect_usage_pieces(self, ctx: Any) -> list[str]:  # noqa: ARG002  # the signature is Typer's
        """Return the parts of the usage line."""
        return ["[OPTIONS]", *(_usage_of(argument) for argument in self._arguments() if not argument.hidden)]

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Write the groups, and then the options that are in none."""
        groups = self.groups or {"Arguments": [argument.opts[0] for argument in self._arguments()]}
        _write(formatter, groups, self.help_rows(ctx), "Other options" if self.groups else "Options")

    def help_rows(self, ctx: Any) -> dict[str, tuple[str, str]]:
        """Return the label and the description of each parameter, by its first name."""
        rows = {}
        for param in self.get_params(ctx):
            if record := param.get_help_record(ctx):
                label, description = record
                plain_label = _label_of(param) if param.param_type_name == "argument" else _without_types(label)
                rows[param.opts[0]] = plain_label, description
        return rows

    def _arguments(self) -> list[Any]:
        return [param for param in self.params if param.param_type_name == "argument"]


class ShortHelp(GroupedOptions):
    """A command with so many options that ``-h`` shows only an `example`, and the first sentences about `common`."""

    example: ClassVar[str]
    common: ClassVar[Sequence[str]]
    _is_short = False

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Note which of the two help options was given, since Typer treats them as one."""
        self._is_short = "-h" in args and "--help" not in args
        return super().parse_args(ctx, args)

    def format_help(self, ctx: Any, formatter: Any) -> None:
        """Write the short or the whole page."""
        if not self._is_short:
            super().format_help(ctx, formatter)
            return
        self.format_usage(ctx, formatter)
        with formatter.section("Example"):
            formatter.write_text(f"\b\n{self.example}")
        rows = self.help_rows(ctx)
        with formatter.section("Common options"):
            common_rows = (rows[name] for name in self.common)
            formatter.write_dl([(label, _first_sentence(description)) for label, description in common_rows])
        formatter.write_paragraph()
        formatter.write_text(f"{ctx.command_path} --help lists all options.")


def use_plain_help(app: Typer) -> None:
    """Make `GroupedOptions` the class of each command of an application that has none of its own."""
    for command in app.registered_commands:
        if command.cls is TyperCommand:
            command.cls = GroupedOptions
    for group in app.registered_groups:
        if group.typer_instance is not None:
            use_plain_help(group.typer_instance)


def _label_of(argument: Any) -> str:
    """Return an argument's name, with dots if it takes several values."""
    label: str = argument.metavar or argument.opts[0].upper()
    return f"{label}..." if argument.nargs == -1 and "..." not in label else label


def _usage_of(argument: Any) -> str:
    label = _label_of(argument)
    return label if argument.required or label.startswith("[") else f"[{label}]"


def _without_types(label: str) -> str:
    """Replace Typer's placeholder for an option's value, such as ``<int range>``. A list of choices stays."""

    def placeholder(match: re.Match[str]) -> str:
        words = match[1].removesuffix(" range")
        return words if "|" in words else _PLACEHOLDERS.get(words, "TEXT")

    return re.sub(r"<([^<>]+)>", placeholder, label)


def _first_sentence(text: str) -> str:
    sentence, _, _ = text.partition(". ")
    return sentence.removesuffix(".") + "."


def _write(formatter: Any, groups: Groups, rows: Mapping[str, tuple[str, str]], rest: str) -> None:
    grouped = {name for names in groups.values() for name in names}
    for heading, names in {**groups, rest: [name for name in rows if name not in grouped]}.items():
        if shown := [rows[name] for name in names if name in rows]:
            with formatter.section(heading):
                formatter.write_dl(shown)
