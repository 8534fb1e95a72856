"""A definition may not put an expression into a shell's script."""

import json

import pytest

from tests.unit.definitions.workflow.texts import plan
from wsaios.definitions.workflow.plan import plan_of
from wsaios.kernel.errors import InvalidDefinition

VALUE = "${run.id}"


def definition(words):
    command = [word.replace("VALUE", VALUE) for word in words.split()]
    return json.dumps({"name": "n", "steps": [{"id": "a", "command": command}]})


@pytest.mark.parametrize(
    "words",
    [
        *(f"{shell} -c VALUE" for shell in ("sh", "/bin/bash", "dash", "ksh", "zsh", r"C:\Git\bash.exe")),
        "bash -euo pipefail -c echo:VALUE",
        "bash -lc VALUE",
        "bash --rcfile rc --noprofile -c VALUE",
        "sh -c -e -- VALUE",
        "env A=1 sh -c VALUE",
    ],
)
def test_an_expression_in_a_script_is_refused(words):
    with pytest.raises(InvalidDefinition, match="pass it after the script"):
        plan(definition(words))


@pytest.mark.parametrize(
    "words",
    [
        "sh -c script sh VALUE",
        "sh -c $${HOME}",
        "bash job.sh -c VALUE",
        "sh -- -c VALUE",
        "sh VALUE",
        "grep -c VALUE",
        "sh -c",
    ],
)
def test_an_expression_elsewhere_is_an_argument(words):
    assert len(plan(definition(words)).steps[0].command) == len(words.split())


def test_a_stored_version_still_loads():
    content = plan(definition("sh -c script")).content.replace(b"script", VALUE.encode())
    assert list(plan_of(content).steps[0].command) == ["sh", "-c", VALUE]
