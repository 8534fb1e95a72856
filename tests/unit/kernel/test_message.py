"""A message keeps the options that it names, so that each front end can spell them."""

import pickle

import msgspec
import pytest

from wsaios.cli.flags import flag_spelling
from wsaios.kernel.errors import InputError, InvalidInput, UnknownTask
from wsaios.kernel.message import ANY_VALUE, joined, option, spell
from wsaios.scheduler.api.errors import EncodedError, decode_error, encode_error
from wsaios.server.rest.spelling import field_spelling


@pytest.mark.parametrize(
    "named, python, flag, field",
    [
        (option("finish_within_s"), "finish_within_s", "--finish-within", "finish_within_s"),
        (option("fresh", value=True), "fresh=True", "--fresh", "fresh=true"),
        (option("encoding", ANY_VALUE), "encoding=…", "--encoding", "encoding=…"),
        (option("decimal", ","), 'decimal=","', "--decimal ','", "decimal=,"),
        (option("mapping", "body", key="text"), 'mapping={"text": "body"}', "--map text=body", "map=text=body"),
        (option("params", ANY_VALUE, key="seed"), 'params={"seed": …}', "--param seed=N", 'params={"seed": …}'),
    ],
)
def test_each_front_end_spells_an_option_its_own_way(named, python, flag, field):
    assert (named, spell(named, flag_spelling), spell(named, field_spelling)) == (python, flag, field)


def test_text_that_looks_like_an_option_stays_as_it_is():
    error = InputError("in.csv", "row 1", "no column '--quiet' or 'max_cost'; see " + option("mapping"))
    assert str(error) == "in.csv, row 1: no column '--quiet' or 'max_cost'; see mapping"
    assert error.spelled(flag_spelling) == "in.csv, row 1: no column '--quiet' or 'max_cost'; see --map"


def _through_a_socket(error):
    return decode_error(msgspec.msgpack.decode(msgspec.msgpack.encode(encode_error(error)), type=EncodedError))


@pytest.mark.parametrize(
    "sent", [lambda error: error, lambda error: pickle.loads(pickle.dumps(error)), _through_a_socket]
)
def test_an_error_has_its_code_and_options_in_any_process(sent):
    reason = "applies only with " + joined(" or ", [option("provider_batch", value=True), option("hold")])
    error = sent(InvalidInput(option("finish_within_s"), reason, code="no_effect"))
    assert (error.code, error.options) == ("no_effect", ("finish_within_s", "provider_batch", "hold"))
    assert error.spelled(flag_spelling) == "--finish-within: applies only with --provider-batch or --hold"
    assert (type(error.field), type(error.reason), type(error.args[0])) == (str, str, str)


def test_the_default_code_is_the_name_of_the_class():
    assert (UnknownTask("task_1").code, UnknownTask("task_1").options) == ("unknown_task", ())
