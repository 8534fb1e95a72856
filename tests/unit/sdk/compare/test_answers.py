"""How often two candidates agree on each field."""

from wsaios.batches.trial.method import Method
from wsaios.sdk.compare.answers import Answers
from wsaios.sdk.compare.result import Agreement

FAILED = None


def answers(fields, *results):
    schema = {"type": "object", "properties": {name: {"type": "integer"} for name in fields}}
    made = Answers({}, Method(None, None, None, multi_label=False, schema=schema, params=None), schema)
    made.results = dict(enumerate(results))
    made.errors = {row: "too long" for row, result in made.results.items() if result is FAILED}
    return made


def test_two_failures_are_no_agreement():
    one = answers(["style", "facts"], {"style": 1, "facts": 1}, FAILED)
    other = answers(["style", "facts"], {"style": 1, "facts": 2}, FAILED)
    assert one.agreement_by_field(other, [0, 1]) == {"style": 0.5, "facts": 0.0}


def test_a_single_field_gets_no_figure_of_its_own():
    one = answers(["style"], {"style": 1})
    assert one.agreement_by_field(one, [0]) == {}


def test_only_the_fields_of_both_candidates_are_compared():
    one = answers(["style", "facts", "tone"], {"style": 1, "facts": 1, "tone": 1})
    other = answers(["style", "facts"], {"style": 1, "facts": 2})
    assert one.agreement_by_field(other, [0]) == {"style": 1.0, "facts": 0.0}


def test_agreements_can_be_members_of_a_set():
    pairs = [Agreement("big", "small", 10, 0.0, {"style": 0.5, "facts": 1.0}) for _ in range(2)]
    assert len(set(pairs)) == 1
