"""Converting nested tables, and checking the name of an environment variable."""

import msgspec
import pytest

from wsaios.config.convert import check_variable, convert
from wsaios.kernel.errors import InvalidInput


class Inner(msgspec.Struct):
    size: int = 0


class Outer(msgspec.Struct):
    one: Inner = msgspec.field(default_factory=Inner)
    optional: Inner | None = None
    named: dict[str, Inner] = {}
    listed: tuple[Inner, ...] = ()
    plain: dict[str, int] = {}


@pytest.mark.parametrize(
    "table, field, reason",
    [
        ({"one": {"sise": 1}}, "top.one.sise", "unknown key; did you mean size?"),
        ({"one": None}, "top.one", "must be a table, not NoneType"),
        ({"optional": 3}, "top.optional", "must be a table, not int"),
        ({"named": []}, "top.named", "must be a table, not list"),
        ({"named": {"a.b": {"size": "1"}}}, 'top.named."a.b".size', "expected `int`, got `str`"),
        ({"listed": [{}, {"other": 1}]}, "top.listed[1].other", "unknown key; the keys are size"),
        ({"listed": {}}, "top.listed", "expected `array`, got `object`"),
    ],
)
def test_an_error_in_a_nested_table_gives_the_whole_path(table, field, reason):
    with pytest.raises(InvalidInput) as caught:
        convert("top", table, Outer)
    assert (caught.value.field, caught.value.reason) == (field, reason)


def test_a_parser_converts_each_table_of_its_field_and_no_other():
    paths = []

    def parse(path, table):
        paths.append(path)
        return Inner(table["size"] * 2)

    inner = {"size": 1}
    table = {"one": inner, "optional": None, "named": {"a": inner}, "listed": [inner], "plain": inner}
    found = convert("top", table, Outer, optional=parse, named=parse, listed=parse)
    assert found == Outer(Inner(1), None, {"a": Inner(2)}, (Inner(2),), inner)
    assert paths == ["top.named.a", "top.listed[0]"]


@pytest.mark.parametrize("name", ["", "1A", "sk-secret", "A\n", "whsec_secret"])
def test_what_is_not_the_name_of_a_variable_is_refused_without_quoting_it(name):
    with pytest.raises(InvalidInput) as caught:
        check_variable("secret_env", name, "the secret", ("whsec_",))
    assert caught.value.reason == "must be the name of an environment variable, not the secret"
