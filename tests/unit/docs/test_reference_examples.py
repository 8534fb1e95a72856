"""The hand-written reference begins its pages with examples, which the command line accepts."""

import shlex

import typer

from tests.acceptance.docs.documents import DOCS, GENERATED, blocks, name
from tests.acceptance.docs.following import commands
from wsaios.cli.root import app

NOTHING_TO_WRITE = {"glossary.md"}
PAGES = [page for page in sorted((DOCS / "reference").glob("*.md")) if page.name not in GENERATED]
BLOCKS = [block for page in PAGES for block in blocks(page)]
LAST_LINE_OF_INTRODUCTION = 12


def test_a_page_about_something_that_users_write_begins_with_an_example():
    pages = [page for page in PAGES if page.name not in NOTHING_TO_WRITE]
    with_example = {block.document for block in BLOCKS if block.line <= LAST_LINE_OF_INTRODUCTION}
    assert [name(page) for page in pages if page not in with_example] == []


def test_the_command_line_accepts_each_command(monkeypatch):
    # Parsing `--log-format json` would change the logs of all later tests in this process.
    monkeypatch.setattr("wsaios.monitoring.json_log.use_json_logs", lambda: None)
    root = typer.main.get_command(app)
    guides = [block for page in sorted((DOCS / "how-to").glob("*.md")) for block in blocks(page)]
    not_run = [block for block in (*BLOCKS, *guides) if block.language == "console" and "runnable" not in block.marks]
    typed = [command for block in not_run for command, _ in commands(block.text)]
    ours = [command for command in typed if command.startswith("wsaios ")]
    assert ours
    for text in ours:
        command = root
        line = text.replace("\\\n", " ").removesuffix("&").partition(" > ")[0]
        words = shlex.split(line, comments=True)[1:]
        while hasattr(command, "commands"):
            command = command.commands[words.pop(0)]
        command.make_context("wsaios", words)
