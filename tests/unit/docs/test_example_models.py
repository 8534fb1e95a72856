"""The examples call models that have no announced end, whatever today's date is."""

import re

import pytest

from tests.acceptance.docs.documents import DOCS, ROOT, blocks, documents
from wsaios.inference.formats.shutdowns import shutdown_of

EXAMPLE_MODELS = {"gpt-6-luna", "gpt-6.2-sol"}
SOURCES = ("src/wsaios/cli/**/*.py", "examples/*.*", "demo/*.py", "deploy/**/*.toml", "deploy/**/*.yaml")


def words(text):
    return set(re.findall(r"[a-z][a-z0-9]*(?:[-.][a-z0-9]+)*", text))


def ending(text):
    return sorted(word for word in words(text) if shutdown_of(word))


@pytest.fixture(scope="module")
def examples():
    """The code blocks of the manual, its table of providers, the help and the example programs, by place."""
    files = [DOCS / "how-to" / "choose-a-provider.md", *(path for each in SOURCES for path in ROOT.glob(each))]
    found = {str(path.relative_to(ROOT)): path.read_text(encoding="utf-8") for path in files}
    return found | {block.place: block.text for document in documents() for block in blocks(document)}


def test_a_model_with_an_announced_end_is_found_in_every_spelling():
    text = 'openai:gpt-4o-mini, model="gpt-4.1", `openai/gpt-5.4-nano`, gpt-6-luna and qwen-plus.'
    assert ending(text) == ["gpt-4.1", "gpt-4o-mini", "gpt-5.4-nano", "qwen-plus"]


def test_no_example_calls_a_model_with_an_announced_end(examples):
    assert {place: names for place, text in examples.items() if (names := ending(text))} == {}


def test_the_examples_use_the_same_two_gpt_models(examples):
    assert {word for text in examples.values() for word in words(text) if word.startswith("gpt-")} == EXAMPLE_MODELS
