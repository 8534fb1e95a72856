"""The help pages."""

import re

import typer
from typer.testing import CliRunner

from wsaios.cli.batch.flags import RunCommand
from wsaios.cli.root import app


def help_of(*command):
    return CliRunner().invoke(app, [*command, "--help"]).stdout


def test_every_command_is_in_a_group_and_batch_comes_first_after_an_example():
    text = help_of()
    assert "Other commands" not in text
    assert text.index("wsaios batch run") < text.index("Run files and models:\n  batch ")
    assert set(typer.main.get_command(app).commands) <= set(re.findall(r"^  (\w+) ", text, re.MULTILINE))


def test_the_options_of_batch_run_are_grouped_and_a_switch_takes_no_value():
    text = help_of("batch", "run")
    assert re.findall(r"^  (?:-\w, )?(--[\w-]+)", text.partition("Other options:")[2], re.MULTILINE) == [
        "--config",
        "--ledger",
        "--help",
    ]
    assert re.findall(r"^(\w[\w ]*):$", text, re.MULTILINE) == [*RunCommand.groups, "Other options"]
    assert re.search(r"^  --fresh +Start over", text, re.MULTILINE)


def test_the_help_of_batch_run_shows_no_python_types():
    text = help_of("batch", "run")
    assert text.startswith("Usage: wsaios batch run [OPTIONS] INPUT...\n")
    assert re.findall(r"<(?:list|str|int|float)\S*", text) == []
