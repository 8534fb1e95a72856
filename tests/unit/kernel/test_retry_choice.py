"""The rule for running failed work again."""

from wsaios.kernel.retry_choice import Rerun


def test_either_a_repeated_effect_or_a_later_step_needs_an_answer():
    assert Rerun(repeats=["charge"]).needs_answer
    assert Rerun(went_on_to="'release'").needs_answer
    assert not Rerun().needs_answer
