"""The dashboard's Chinese tables still match what the server says."""

import ast
import functools
import re

import pytest

from wsaios.server.dashboard.files import FOLDER

pytestmark = pytest.mark.slow
PLACEHOLDER = r"\{[#!]?(\d)\}"
# What ends a phrase: a clause, a bracket, a placeholder, a quoted value, or the bar that joins a template's parts.
PHRASE_END = r"[;:] |\n|\(s\)|[()|]|\{[^{}]*\}|(?<!\w)'[^']*'"
# The dashboard gives this reason itself when it cancels a run.
OWN_REASON = "the step {0} was rejected"
# Earlier releases stored these in tasks' histories and batches' notes.
EARLIER_TEXTS = ("its owner died while it ran", "it is sent all the same")


@functools.cache
def source_texts():
    """Return the names of all classes, and all strings other than docstrings."""
    texts = set()
    for path in FOLDER.parents[2].rglob("*.py"):
        nodes = list(ast.walk(ast.parse(path.read_text(encoding="utf-8"))))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        constants = [node for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
        texts |= {node.value for node in constants if isinstance(node.value, str)}
        texts |= {node.name for node in nodes if isinstance(node, ast.ClassDef)}
    return texts


def phrases_in(text):
    return {part.strip(" ,;:?") for part in re.split(PHRASE_END, text)} - {""}


def templates():
    catalog = (FOLDER / "lib/chinese_messages.js").read_text("utf-8")
    entries = re.findall(r'^  "(.+)":\s+"(.+)",$', catalog, re.MULTILINE)
    assert len(entries) == len(re.findall(r'^  "', catalog, re.MULTILINE))
    return dict(entries)


def test_each_translation_has_the_placeholders_of_its_template():
    for english, chinese in templates().items():
        assert sorted(re.findall(PLACEHOLDER, english)) == sorted(re.findall(r"\{(\d)\}", chinese)), english


def test_each_template_has_the_wording_of_the_source():
    assert f"`{OWN_REASON.format('${wait.step}')}`" in (FOLDER / "lib/inbox.js").read_text("utf-8")
    phrases = {phrase for text in (*source_texts(), OWN_REASON, *EARLIER_TEXTS) for phrase in phrases_in(text)}
    assert [english for english in templates() if not phrases_in(english) <= phrases] == []


def test_texts_that_earlier_releases_stored_are_still_translated():
    assert set(EARLIER_TEXTS) <= templates().keys()


def test_the_codes_and_kinds_are_those_of_the_source():
    causes = (FOLDER / "lib/chinese_causes.js").read_text("utf-8")
    names = set(re.findall(r"^  ([A-Za-z_]+):", causes, re.MULTILINE))
    # An error's code is usually the name of its class, in snake case.
    codes = {re.sub(r"(?<=.)(?=[A-Z])", "_", text).lower() for text in source_texts() if text.isalpha()}
    assert {"input_error", "StepFailed", "slot"} <= names
    assert names - source_texts() - codes == set()
