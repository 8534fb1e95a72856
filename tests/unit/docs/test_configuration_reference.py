"""The generated reference and JSON Schema of wsaios.toml agree with the parser."""

import json
import re
import tomllib

import jsonschema_rs
import pytest
from typer.testing import CliRunner

from tests.acceptance.docs.documents import ROOT, blocks, documents
from tests.compatibility import config_keys
from tools.config_tables import tables
from tools.config_variables import VARIABLES
from wsaios.cli.root import app

TOML = [block for page in documents() for block in blocks(page) if block.language == "toml"]
OURS = [block for block in TOML if block.file != ".codex/config.toml"]
EXAMPLES = [block for block in OURS if re.search(r"^\[(?!project)", block.text, re.MULTILINE)]


@pytest.fixture(scope="module")
def validator():
    return jsonschema_rs.validator_for(json.loads(CliRunner().invoke(app, ["config", "schema"]).stdout))


def test_the_reference_has_every_key_that_the_parser_takes():
    described = {(table.path[0], key.name) for table in tables() for key in table.keys}
    described |= {(table.path[0], name) for table in tables() for name in table.path}
    taken = [line for line in config_keys.current() if line.startswith("[")]
    assert len(taken) > 200
    assert [line for line in taken if (re.search(r"\w+", line)[0], line.split()[-1]) not in described] == []


def test_the_reference_has_every_variable_of_ours():
    source = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "src").rglob("*.py"))
    listed = {name for names in VARIABLES for name in names.split() if name.startswith("WSAIOS_")}
    assert listed == set(re.findall(r'"(WSAIOS_[A-Z_]+)"', source))


def test_the_schema_accepts_the_examples_of_the_manual(validator):
    assert len(EXAMPLES) > 10
    errors = [(each.place, error) for each in EXAMPLES for error in validator.iter_errors(tomllib.loads(each.text))]
    # An example may show only a part of a table.
    assert [(place, error.message) for place, error in errors if error.schema_path[-1] != "required"] == []


@pytest.mark.parametrize(
    "text",
    [
        "[model]",
        "[models.chat]\nruning = 3",
        "[models.chat]\nrunning = 0",
        '[lanes.gpu]\nengine = "spark"',
        "[limits.a.learn]\nfastest = 1",
        "[[models.chat.endpoints]]\nweight = 1",
    ],
)
def test_the_schema_refuses_a_mistake(validator, text):
    assert not validator.is_valid(tomllib.loads(text))
