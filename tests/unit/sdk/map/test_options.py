"""`map` has the options of ``batch run``, and refuses the others by name."""

from dataclasses import dataclass
from pathlib import Path

import msgspec
import pytest
import typer.main

from wsaios.cli.batch.commands import batch
from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.batch.plan import BatchRequest
from wsaios.sdk.map.options import ALIASES, OPTIONS, REFUSED, in_python, parse


@dataclass
class Verdict:
    sentiment: str


def test_every_flag_of_batch_run_is_an_option_or_is_refused_with_a_reason():
    command = typer.main.get_command(batch).commands["run"]
    flags = {flag[2:].replace("-", "_") for each in command.params for flag in each.opts if flag.startswith("--")}
    assert flags - {*OPTIONS, *ALIASES} == set(REFUSED)
    assert set(OPTIONS) - {ALIASES.get(flag, flag) for flag in flags} == set()


def test_every_field_of_the_request_has_an_option_of_its_own():
    request = BatchRequest(source="", out="")
    groups = {
        name: value for name, value in msgspec.structs.asdict(request).items() if isinstance(value, msgspec.Struct)
    }
    fields = {("", name) for name in request.__struct_fields__ if name not in groups}
    fields |= {(group, name) for group, value in groups.items() for name in value.__struct_fields__}
    without = fields - {(option.group, option.field) for option in OPTIONS.values()}
    assert {name for _, name in without} == {"source", "out", "keep_columns", "keep_failed", "tokens_flag"}


def test_python_values_become_those_of_the_command_line():
    options = {"params": {"stop": ["="], "user": "1"}, "map": {"prompt": 0}, "price": (1, 2.5), "schema": Verdict}
    options |= {"id": "key", "outage_timeout": 5, "config": Path("a.toml"), "then": "model/judge", "rpm": None}
    request = parse("", {"model": "chat", "token_budget": 9, **options}).request
    assert (request.prompt.params, request.mapping) == (('stop=["="]', 'user="1"'), ("prompt=0",))
    assert (request.budget.price, request.budget.max_tokens) == ("1,2.5", 9)
    assert request.prompt.schema["required"] == ["sentiment"]
    assert (request.id_column, request.outage_timeout_s, request.config) == ("key", 5, "a.toml")
    assert request.then == ("model/judge",)


@pytest.mark.parametrize(
    "options, message",
    [
        ({"max_tokens": 5}, 'max_tokens: to limit each answer, give params={"max_tokens": N}'),
        ({"out": "r.csv"}, "out: map returns the rows"),
        ({"keep_failed": False}, "keep_failed: map always returns"),
        ({"temperature": 0}, 'temperature: map has no such option; for a parameter of the model, give params={"temp'),
        ({"promt": "x"}, "promt: map has no such option; did you mean prompt?"),
        ({"running": "8"}, "running: '8' is not valid"),
        ({"id": "a", "id_column": "b"}, "id_column: is another name for id"),
        ({"handler": len}, "model: give either"),
    ],
)
def test_a_wrong_option_is_refused_by_name(options, message):
    with pytest.raises(InvalidInput) as caught:
        parse("", {"model": "chat", **options})
    assert str(caught.value).startswith(message)


def test_messages_name_options_instead_of_flags():
    assert in_python("--max-cost") == "max_cost"
    assert in_python("use --fresh, or --map text=COLUMN; --x") == 'use fresh=True, or map={"text": "COLUMN"}; --x'
