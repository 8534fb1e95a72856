"""Examples are divided into folds, and graded rows by their margins."""

from collections import Counter

import pytest

from wsaios.batches.trial.figures import surest_rows
from wsaios.batches.trial.fold_split import Fold, split, with_every_label
from wsaios.definitions.examples import check_examples
from wsaios.kernel.errors import InvalidInput

EXAMPLES = [(f"text {number}", "rare" if number % 5 == 0 else "common") for number in range(23)]


def test_each_example_is_held_out_once_and_trains_all_other_folds():
    folds = split(EXAMPLES, 5)
    assert sorted(example for fold in folds for example in fold.held_out) == sorted(EXAMPLES)
    assert all(sorted(fold.held_out + fold.training) == sorted(EXAMPLES) for fold in folds)
    assert {len(fold.held_out) for fold in folds} == {4, 5}
    assert [Counter(label for _, label in fold.held_out)["rare"] for fold in folds] == [1] * 5


def test_the_order_of_the_examples_does_not_matter():
    forwards, backwards = split(EXAMPLES, 4), split(EXAMPLES[::-1], 4)
    assert [set(fold.held_out) for fold in forwards] == [set(fold.held_out) for fold in backwards]


def test_texts_that_differ_only_in_case_or_spaces_share_a_fold():
    alike = {("Thank you", "a"), ("thank  you", "a"), ("THANK YOU", "b")}
    assert any(alike <= set(fold.held_out) for fold in split([*EXAMPLES, *alike], 5))
    with pytest.raises(InvalidInput, match="1 different text"):
        split(list(alike), 2)


def test_a_label_without_a_training_example_gets_its_name_and_no_text_of_an_example():
    fold = Fold([("late", "late"), ("gone", "lost_card")], [("fee", "billing")])
    examples = with_every_label(fold, {"billing": "", "late": "", "lost_card": "It is missing."})
    assert check_examples("examples", examples) == [
        ("fee", "billing"),
        ("late.", "late"),
        ("lost card: It is missing.", "lost_card"),
    ]


def test_the_surest_rows_are_all_those_with_at_least_the_lowest_margin():
    margins = [0.9, 0.8, 0.7, 0.5, 0.5, 0.3, 0.2, 0.1]
    grades = list(zip(margins, [True, True, False, True, False, False, True, False], strict=True))
    parts = [(part.lowest_margin, part.correct, part.rows) for part in surest_rows(grades[::-1])]
    assert parts == [(0.8, 2, 2), (0.5, 3, 5), (0.3, 3, 6)]
    assert surest_rows(grades[:3]) == ()
