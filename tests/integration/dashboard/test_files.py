"""The dashboard's files are complete, and none can turn text into markup."""

import ast
import re

import pytest

from wsaios.server.dashboard.files import FOLDER


def scripts():
    return "".join(path.read_text(encoding="utf-8") for path in FOLDER.rglob("*.js"))


def test_every_text_has_a_chinese_translation_with_the_same_placeholders():
    chinese = dict(re.findall(r'^  "(.+)": "(.+)",$', (FOLDER / "lib/chinese.js").read_text("utf-8"), re.MULTILINE))
    used = set(re.findall(r'\bt\(\s*"([^"]+)"', scripts()))
    assert "Overview" in used
    assert used - chinese.keys() == set()
    for english, translated in chinese.items():
        assert sorted(re.findall(r"\{\w+\}", english)) == sorted(re.findall(r"\{\w+\}", translated)), english


def texts_in(path):
    nodes = ast.walk(ast.parse(path.read_text(encoding="utf-8")))
    return [node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)]


def phrases_of(template):
    parts = [part.split() for part in re.split(r"\{#?\d\}|\(s\)|[,:] ", template)]
    length = min(3, max(map(len, parts)))
    return [" ".join(words[start : start + length]) for words in parts for start in range(len(words) - length + 1)]


@pytest.mark.slow
def test_the_translated_messages_are_still_those_of_the_server():
    source = "\n".join(text for path in FOLDER.parents[2].rglob("*.py") for text in texts_in(path))
    catalog = (FOLDER / "lib/chinese_messages.js").read_text("utf-8")
    templates = dict(re.findall(r'^  "(.+)": "(.+)",$', catalog, re.MULTILINE))
    assert templates
    for english, chinese in templates.items():
        assert sorted(re.findall(r"\{#?(\d)\}", english)) == sorted(re.findall(r"\{(\d)\}", chinese)), english
    # The server joins many messages from parts, so a template is current if any three of its words are still together.
    assert [english for english in templates if not any(phrase in source for phrase in phrases_of(english))] == []


def test_no_script_parses_html():
    assert re.findall(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|DOMParser", scripts()) == []
