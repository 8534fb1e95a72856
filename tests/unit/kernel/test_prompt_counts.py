from itertools import permutations

import pytest

from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.batches.prompt_counts import note_prompt, was_cut
from wsaios.kernel.costs.usage import PromptCount


def limits_in(prompts):
    meta = {}
    for tokens, size_bytes in prompts:
        note_prompt(meta, "model/m", Origin(prompt_bytes=size_bytes), tokens)
    return {tokens for tokens, _ in prompts if was_cut(meta, PromptCount("model/m", "", tokens))}


@pytest.mark.parametrize(
    "prompts, limits",
    [
        pytest.param([(20, 0), (1999, 8000), (2000, 8300), (2000, 11400)], {2000}, id="any limit from 2,000 on"),
        pytest.param([(20, 0), (1998, 8000), (1999, 8300), (1999, 11400)], set(), id="parts of under 2,000 tokens"),
        pytest.param([(20, 0), (510, 2100), (510, 2900)], {510}, id="a small round limit"),
        pytest.param([(900, 3600), (4095, 17000), (4095, 18000)], {4095}, id="a round limit"),
        pytest.param([(2100, 8700), (2100, 12000), (2100, 30)], set(), id="a constant count"),
        pytest.param([(20, 0), (2100, 8700), (2100, 9900)], set(), id="similar lengths"),
        pytest.param([(20, 0), (2100, 8700), (2100, 12000), (2250, 9000)], set(), id="not the highest"),
        pytest.param([(300, 1150), (400, 2000), (2400, 9300), (2400, 12300)], set(), id="a text split by tokens"),
        pytest.param([(1900, 7500), (2000, 9000), (2044, 8200), (2044, 8900)], set(), id="a round count by chance"),
        pytest.param([(500, 2500), (2048, 6200), (2048, 7500)], {2048}, id="cut in a denser language"),
        pytest.param([(200, 600), (300, 4500), (2100, 8700), (2100, 18000)], {2100}, id="beside an unusual prompt"),
    ],
)
def test_the_same_highest_count_for_different_lengths_is_a_limit_in_any_order(prompts, limits):
    assert all(limits_in(order) == limits for order in permutations(prompts))


def test_marks_stay_when_the_context_is_raised_during_a_batch():
    assert limits_in([(20, 0), (1024, 5000), (1024, 6000), (1500, 6000)]) == {1024}


def test_an_input_that_is_sorted_by_length_passes_round_counts_without_a_mark():
    assert limits_in([(20, 0), (2044, 8200), (2044, 8900), (2100, 8800)]) == set()
