"""`map` has the options of ``batch run``, and refuses the others by name."""

from dataclasses import dataclass
from pathlib import Path

import pytest
import typer.main

import wsaios
from wsaios.batches.map.job import MapJob
from wsaios.batches.map.options import ALIASES, NAMES, RunOptions, parse
from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.plan.options.supplied import Supplied
from wsaios.cli.batch.commands import batch
from wsaios.cli.batch.flags import RunFlags
from wsaios.config.sections.prices import Price
from wsaios.kernel.errors import InvalidInput
from wsaios.tables.options import TableOptions


@dataclass
class Verdict:
    sentiment: str


def test_every_flag_of_batch_run_is_an_option_or_is_refused_with_a_reason():
    command = typer.main.get_command(batch).commands["run"]
    flags = {flag[2:].replace("-", "_") for each in command.params for flag in each.opts if flag.startswith("--")}
    assert flags - NAMES == {
        "out",
        "overwrite",
        "json",
        "explode",
        "fields_only",
        "delete_earlier",
        "max_failed",
    }
    assert NAMES - flags - set(ALIASES.values()) == {
        "api_key",
        "hold",
        "on_stop",
        "reuse",
        "store_columns",
        "validate",
    }


def test_the_typed_options_are_those_that_are_declared():
    fields = {*BatchRequest.__struct_fields__, *TableOptions.__struct_fields__, *RunOptions.__struct_fields__}
    fields -= {"delete_earlier", "max_failed"}  # they need a results file, or an exit status
    fields -= {"example_files", "example_notes", "example_numbers"}  # they follow from `examples`
    fields -= {"label_notes", "labels_with_header"}  # they follow from `labels_file`
    assert NAMES - ALIASES.keys() == fields - {"source", "out", "overwrite", "reading", "explode", "fields_only"} | {
        "prompt_file",
        "labels_file",
    }


def test_every_flag_of_batch_run_reaches_the_request_or_the_command():
    fields = {*BatchRequest.__struct_fields__, *TableOptions.__struct_fields__, *RunOptions.__struct_fields__}
    assert set(RunFlags.__struct_fields__) - fields == {"prompt_file", "labels_file", "as_json"}


def test_python_values_keep_their_types():
    options = {"params": {"stop": ["="], "user": "1"}, "map": {"prompt": 0}, "price": (1, 2.5), "schema": Verdict}
    options |= {"id": "key", "outage_timeout": 5, "config": Path("a.toml"), "then": "model/judge", "rpm": None}
    request = parse("", {"model": "chat", "token_budget": 9, **options}).request
    assert (request.params, request.mapping) == ({"stop": ["="], "user": "1"}, {"prompt": "0"})
    assert (request.price, request.token_budget) == (Price(1, 2.5), 9)
    assert request.schema["required"] == ["sentiment"]
    assert (request.id_column, request.outage_timeout_s, request.config) == ("key", 5, "a.toml")
    assert request.then == ("model/judge",)


def test_the_text_forms_of_the_command_line_are_accepted_too():
    request = parse("", {"model": "chat", "param": ["seed=1"], "map": "prompt=a=b", "price": "1,2,eur"}).request
    assert (request.params, request.mapping) == ({"seed": 1}, {"prompt": "a=b"})
    assert request.price == Price(1, 2, currency="EUR")


@pytest.mark.parametrize(
    "options, message",
    [
        ({"max_tokens": 5}, 'max_tokens: to limit each answer, give params={"max_tokens": …}'),
        ({"out": "r.csv"}, "out: map returns the rows"),
        ({"keep_failed": False}, "keep_failed: map always returns"),
        ({"temperature": 0}, 'temperature: map has no such option; for a parameter of the model, give params={"temp'),
        ({"promt": "x"}, "promt: map has no such option; did you mean prompt?"),
        ({"openai_api_key": "k"}, "openai_api_key: map has no such option; give the key as api_key="),
        ({"api_base": "x"}, "api_base: map has no such option; give the address as base_url"),
        ({"headers": {}}, "headers: map has no such option; declare the model with headers_env"),
        ({"proxy": "x"}, "proxy: map has no such option; set the environment variable HTTPS_PROXY"),
        ({"api_key_env": "X"}, "api_key_env: map has no such option; declare the model"),
        ({"api_key": "two\nlines"}, "api_key: must be one line"),
        ({"limit": 0}, "limit: must be an integer from 1 to"),
        ({"running": "8"}, "running: must be an integer"),
        ({"id": "a", "id_column": "b"}, "id_column: is another name for id"),
        ({"handler": len}, "model: give either"),
    ],
)
def test_a_wrong_option_is_refused_by_name(options, message):
    with pytest.raises(InvalidInput) as caught:
        parse("", {"model": "chat", **options})
    assert str(caught.value).startswith(message)


def test_a_column_that_is_named_like_a_flag_keeps_its_name_in_an_error(tmp_path):
    with pytest.raises(InvalidInput, match="available columns: '--quiet'"):
        wsaios.map([{"--quiet": "a"}], handler=lambda text: text, ledger=tmp_path / "work.db")


def test_a_cost_cap_stops_a_function_that_reports_its_cost(tmp_path):
    async def spend(number, context: wsaios.Context):
        context.used(cost=0.5)
        return number

    rows = [{"number": number} for number in range(20)]
    with pytest.raises(wsaios.errors.BatchStopped, match="which reaches max_cost 1") as caught:
        wsaios.map(rows, handler=spend, max_cost=1, running=1, ledger=tmp_path / "work.db", quiet=True)
    assert sum(row["error"] is None for row in caught.value.rows) == 2


@pytest.mark.parametrize("params", [{}, []])
def test_empty_params_count_as_not_given(tmp_path, params):
    rows = wsaios.map([{"text": "a"}], handler=lambda text: text, params=params, ledger=tmp_path / "work.db")
    assert rows[0]["result"] == "a"


def test_a_set_is_accepted_for_an_option_with_several_values():
    options = {
        "attach": {"photo"},
        "map": {"prompt=text"},
        "params": frozenset({"seed=1"}),
        "then_prompt": {"{result}"},
    }
    request = parse("", {"model": "chat", **options}).request
    assert (request.attach, request.mapping, request.params) == (("photo",), {"prompt": "text"}, {"seed": 1})
    assert request.then_prompt == ["{result}"]


def test_a_call_that_forbids_reuse_does_not_get_the_batch_of_a_call_that_allowed_it():
    def key(**options):
        asked = {"model": "openai:m", "base_url": "http://127.0.0.1:1/v1", "prompt": "{text}", "quiet": True}
        return MapJob([{"text": "a"}], asked | options).prepare(Supplied()).key

    assert key() == key(reuse=True) != key(reuse=False)
