"""The functions that the library lacks or implements differently follow the CEL specification."""

import pytest

from wsaios.kernel.errors import ExpressionFailed
from wsaios.scheduler.expressions.cel import Cel

AT = 'timestamp("2026-12-31T23:30:05.250-02:00")'
CONTEXT = {"input": {"text": "你好😀", "texts": ["é", "ab"], "size": 7}}


@pytest.mark.parametrize(
    "source, value",
    [
        (f"[{AT}.getFullYear(), {AT}.getMonth(), {AT}.getDate(), {AT}.getDayOfMonth()]", [2027, 0, 1, 0]),
        (f"[{AT}.getDayOfYear(), {AT}.getDayOfWeek(), {AT}.getHours(), {AT}.getMilliseconds()]", [0, 5, 1, 250]),
        (f"[{AT}.getHours('Asia/Shanghai'), {AT}.getMinutes('+05:45'), {AT}.getDate('-02:30')]", [9, 15, 31]),
        (f"string({AT})", "2027-01-01T01:30:05.25Z"),
        ("int(timestamp('2009-02-13T23:31:30Z'))", 1234567890),
        ("string(timestamp(1234567890))", "2009-02-13T23:31:30Z"),
        ("[string(true), string(1u), string(2.5), string(duration('-90.5s'))]", ["true", "1", "2.5", "-90.5s"]),
        ("string(18446744073709551615u)", "18446744073709551615"),
        (
            "[duration('90m').getHours(), duration('-90m').getMinutes(), duration('1.5s').getMilliseconds()]",
            [1, -90, 500],
        ),
        ("['1h 30m', '1h30m', ' 10ms ', '0'].map(t, string(duration(t)))", ["5400s", "5400s", "0.01s", "0s"]),
        ("[bool('true'), bool('f'), bool(true), bool('x') || true]", [True, False, True, True]),
        ("[size(input.text), input.text.size(), size(bytes(input.text)), size(input.texts)]", [3, 3, 10, 2]),
        ("input.texts.map(t, t.size() + size(t + 'é'))", [3, 5]),
        ("-(input.text + 'é').size() + input.texts[0].size() + input.size", 4),
        ("2 in ['你好'.size()] && string(size('é')).size() == 1 // size(", True),
        ("input.texts.filter(t, size(t) == 1).size() + {'a': 'size(é)'}.a.size()", 8),
    ],
)
def test_standard_expressions_have_the_specified_values(source, value):
    assert Cel().compile(source).evaluate(CONTEXT) == value


@pytest.mark.parametrize(
    "source, reason",
    [
        (f"{AT}.getHours('Mars/Base')", "there is no time zone 'Mars/Base'"),
        ("input.text.getHours()", "'getHours' does not take a value of this type"),
        ("bool('yes')", r"bool\(\) takes a bool"),
        *((f"string(duration('{text}'))", "is not a duration") for text in ("1month", "1h30", "7d", "1 5m")),
        ("size(1)", "'size' does not take a value of this type"),
    ],
)
def test_standard_error_cases_fail(source, reason, caplog):
    with pytest.raises(ExpressionFailed, match=reason):
        Cel().compile(source).evaluate(CONTEXT)
    assert not caplog.records
