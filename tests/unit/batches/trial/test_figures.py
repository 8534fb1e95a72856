"""The figures by label equal scikit-learn's."""

import random
from math import nan

import pytest
from sklearn import metrics
from sklearn.preprocessing import MultiLabelBinarizer

from wsaios.batches.trial.grading import Grader
from wsaios.batches.trial.report import trial_lines
from wsaios.batches.trial.scores import Score
from wsaios.kernel.batches.batch_definition import label_schema
from wsaios.kernel.statistics.wilson import wilson_interval

LABELS = ["common", "rare", "never given", "never expected"]


def score_of(expected, given, labels=LABELS, several=False):
    score = Score(Grader.of("right", label_schema(dict.fromkeys(labels, ""), several=several)))
    for cell, answer in zip(expected, given, strict=True):
        score.add(cell, answer, failed=answer == "failed")
    return score


def by_label(accuracy, name):
    values = {each.label: getattr(each, name) for each in accuracy.labels}
    return pytest.approx([nan if values[label] is None else values[label] for label in LABELS], nan_ok=True)


@pytest.mark.parametrize("seed", range(3))
def test_one_label_for_each_row(seed):
    rng = random.Random(seed)
    expected = rng.choices(LABELS[:3], [20, 2, 1], k=300)
    others = ["common", "rare", "never expected", "failed"]
    given = [each if each in others and rng.random() < 0.7 else rng.choice(others) for each in expected]
    found = score_of(expected, given, [*LABELS, "unused"]).accuracy()
    theirs = metrics.precision_recall_fscore_support(expected, given, labels=LABELS, average=None, zero_division=nan)
    for name, values in zip(("precision", "recall", "f1", "rows"), theirs, strict=True):
        assert list(values) == by_label(found, name)
    assert found.macro_f1 == pytest.approx(metrics.f1_score(expected, given, labels=LABELS, average="macro"))
    assert found.kappa == pytest.approx(metrics.cohen_kappa_score(expected, given))
    assert (found.commonest_label, found.commonest_share) == ("common", expected.count("common") / 300)
    cells, names = {(each.expected, each.answer or "failed"): each.rows for each in found.table}, [*LABELS, "failed"]
    matrix = [[cells.get((right, answer), 0) for answer in names] for right in names]
    assert matrix == metrics.confusion_matrix(expected, given, labels=names).tolist()
    assert [each.label for each in found.labels] == ["never given", "never expected", "rare", "common", "unused"]
    rare = found.labels[2]
    assert (rare.recall_low, rare.recall_high) == wilson_interval(rare.correct, expected.count("rare"))
    assert (rare.precision_low, rare.precision_high) == wilson_interval(rare.correct, given.count("rare"))


def test_several_labels_for_each_row():
    rng = random.Random(1)
    expected, given = ([rng.sample(LABELS, rng.randrange(3)) for _ in range(200)] for _ in range(2))
    found = score_of(["; ".join(each) or "none" for each in expected], given, several=True).accuracy()
    right, answers = map(MultiLabelBinarizer(classes=LABELS).fit_transform, (expected, given))
    theirs = metrics.precision_recall_fscore_support(right, answers, average=None)
    for name, values in zip(("precision", "recall", "f1", "rows"), theirs, strict=True):
        assert list(values) == by_label(found, name)
    assert found.share == metrics.accuracy_score(right, answers)
    assert found.macro_f1 == pytest.approx(metrics.f1_score(right, answers, average="macro"))


def test_kappa_is_undefined_if_every_row_has_the_same_label():
    assert score_of(["rare"] * 3, ["rare"] * 3).accuracy().kappa is None


def test_the_summary_shows_the_worst_labels_and_says_who_answered_the_graded_rows():
    labels = [f"label {each}" for each in range(10)]
    score = score_of([], [], labels)
    for label in labels:
        score.add(label, "label 0" if label == "label 9" else label, model="large")
        score.add("", label, model="small")
    lines = list(trial_lines((), score.accuracy(), None))
    assert lines[2] == "macro-F1: 0.867, Cohen's kappa: 0.889; always answering label 0 would be right on 10.0%"
    assert lines[4].split() == ["label", "9", "1", "-", "0.0%", "(0.0%", "to", "79.3%)", "0.000"]
    assert lines[-4:] == [
        "  and 2 further labels; the worst are shown",
        "large answered 10 of the graded rows, and 9 of those are correct",
        "small answered none of the graded rows, so the accuracy says nothing about its 10 answers",
        "these figures say nothing about the 10 rows without an expected answer",
    ]


def test_the_summary_counts_the_wrong_rows_that_it_does_not_show():
    score = Score(Grader.of("right"))
    for expected in "abcdefg":
        score.add(expected, "z")
    lines = list(trial_lines((), score.accuracy(), None))
    assert lines[-2:] == ["  1 row: expected e, got z", "  and 2 other wrong rows"]


def test_the_whole_summary_has_the_confusion_table():
    score = score_of(["a", "a", "b"], ["a", "failed", "a"], ["a", "b"])
    assert list(trial_lines((), score.accuracy(), None, whole=True))[-3:] == [
        "  expected \\ answer  a  b  (failed)",
        "  a                  1  0  1",
        "  b                  1  0  0",
    ]


def test_long_answers_are_shown_where_they_differ():
    clause = "This agreement is to be read and enforced under the laws of the State of {}."
    score = Score(Grader.of("right"))
    score.add(clause.format("Texas"), clause.format("Utah"))
    _, mistake = trial_lines((), score.accuracy(), None)
    assert mistake == "  1 row: expected ...aws of the State of Texas., got ...aws of the State of Utah."
