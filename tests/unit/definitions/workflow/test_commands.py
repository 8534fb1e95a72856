"""A definition may not put an expression into a shell's script."""

import json

import pytest

from tests.unit.definitions.workflow.texts import plan
from wsaios.definitions.workflow.plan import plan_of
from wsaios.kernel.errors import InvalidDefinition

VALUE = "${run.id}"


def definition(words, **fields):
    command = [word.replace("VALUE", VALUE) for word in words.split()]
    return json.dumps({"name": "n", "steps": [{"id": "a", "command": command, **fields}]})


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


@pytest.mark.parametrize(
    "words",
    ["sh", "/bin/bash -euo pipefail", "bash --norc", "sh -s a", "sh -", "sh /dev/stdin", "env A=1 sh", "ssh host bash"],
)
def test_an_expression_in_the_input_that_a_shell_runs_is_refused(words):
    plan(definition(words, stdin="echo $${HOME}"))
    with pytest.raises(InvalidDefinition, match="in its stdin"):
        plan(definition(words, stdin=f"echo {VALUE}"))


@pytest.mark.parametrize("words", ["sh job.sh", "bash -e job.sh -s", "sh -c cat", "sh -sc cat", "grep bash", "env cat"])
def test_the_input_of_a_script_or_another_program_is_data(words):
    assert plan(definition(words, stdin=VALUE)).steps[0].stdin == VALUE


def test_a_stored_version_still_loads():
    content = plan(definition("sh -c script")).content.replace(b"script", VALUE.encode())
    assert list(plan_of(content).steps[0].command) == ["sh", "-c", VALUE]
