"""Declaring labels, and recognizing one in an answer."""

from enum import Enum, auto
from itertools import count
from typing import Literal

import pytest

from wsaios.config.files.labels_file import read_labels_file
from wsaios.definitions.json_schema import Mismatch, check_schema, parse_answer
from wsaios.definitions.labels import check_labels
from wsaios.inference.formats.label_logprobs import label_logprobs
from wsaios.inference.formats.response_format import response_formats
from wsaios.kernel.batches.batch_definition import label_schema
from wsaios.kernel.errors import InputError, InvalidInput

LABELS = ["Positive", "very bad", "C", "C++", ".NET", "etc.", "1", "true", "好评"]
SCHEMA = label_schema(dict.fromkeys(LABELS, ""))


@pytest.mark.parametrize(
    "given, labels",
    [
        ([" a", "B "], {"a": "", "B": ""}),
        ({"a": "The\n first.", "b": None}, {"a": "The first.", "b": ""}),
        (Literal["b", "a"], {"b": "", "a": ""}),
        (Enum("Mood", {"GOOD": "good", "BAD": "bad"}), {"good": "", "bad": ""}),
        (Enum("Mood", {"GOOD": auto(), "BAD": auto()}), {"GOOD": "", "BAD": ""}),
        ({"b", "a"}, {"a": "", "b": ""}),
        (range(1, 3), {"1": "", "2": ""}),
    ],
)
def test_each_form_gives_labels_in_order(given, labels):
    assert list(check_labels("labels", given).items()) == list(labels.items())


@pytest.mark.parametrize(
    "given", [[], ["a"], ["a", "a"], ["a", "A."], ["a", " "], ["a", "b\nc"], ["a", None], "ab", str]
)
def test_labels_among_which_no_answer_can_choose_are_refused(given):
    with pytest.raises(InvalidInput, match="labels"):
        check_labels("labels", given)


@pytest.mark.parametrize("label", LABELS)
@pytest.mark.parametrize(
    "form", ["{}", " {}.\n", '"{}"', "'{}'.", "“{}。”", "`{}`", '{{"label": "{}"}}', "```\n{}\n```"]
)
def test_the_result_is_the_label_as_the_user_spelled_it(label, form):
    assert parse_answer(form.format(label.swapcase().replace(" ", "  ")), SCHEMA, cut_off=False) == label


@pytest.mark.parametrize(
    "text", ["not positive", "Positive or very bad", "Positive?", "C#", "NET", "-1", ".1", "", '{"not": "Positive"}']
)
def test_any_other_answer_is_no_label(text):
    with pytest.raises(Mismatch):
        parse_answer(text, SCHEMA, cut_off=False)


@pytest.mark.parametrize(
    "params, root", [({}, "object"), ({"max_tokens": 50}, "object"), ({"max_tokens": 5}, "string")]
)
def test_no_object_is_enforced_that_the_token_limit_would_cut_off(params, root):
    first, last = response_formats(SCHEMA, params)
    assert (first["response_format"]["json_schema"]["schema"]["type"], last) == (root, {})


@pytest.mark.parametrize(
    "text, label",
    [('{"label": 1.10}', "1.10"), ('{"label": 1.1 }', "1.1"), ("**Good**.", "good"), ("**B**", "**b**"), ("**", "**")],
)
def test_bold_type_and_unquoted_numbers_give_the_label_that_was_written(text, label):
    schema = label_schema(dict.fromkeys(["1.1", "1.10", "good", "b", "**b**", "**"], ""))
    assert parse_answer(text, schema, cut_off=False) == label


def test_an_answer_that_was_cut_off_counts_unless_it_may_begin_a_longer_label():
    assert parse_answer("positive", SCHEMA, cut_off=True) == "Positive"
    with pytest.raises(Mismatch):
        parse_answer("C", SCHEMA, cut_off=True)


@pytest.mark.parametrize(
    "tokens, label, own",
    [
        (['{"', "label", '":', ' "', "very", " bad", '"}'], "very bad", ["very", " bad"]),
        ([" POS", "ITIVE", ".", "<|end|>"], "Positive", [" POS", "ITIVE"]),
        (['{"label":"', "C", '"', "}"], "C", ["C", '"']),
        (['{"label":"', "\\u597d", "\\u8bc4", '"}'], "好评", ["\\u597d", "\\u8bc4"]),
        (['{"label":"', "", "好", "评", '"}'], "好评", ["", "好", "评"]),
        (["x", "y"], "Positive", ["x", "y"]),
    ],
)
def test_only_the_tokens_that_decide_the_label_keep_their_logprobs(tokens, label, own):
    chat = {"content": [{"token": each, "logprob": -1.0} for each in tokens]}
    assert [each["token"] for each in label_logprobs(chat, label, LABELS)["content"]] == own
    completion = {"tokens": tokens, "token_logprobs": [-1.0] * len(tokens)}
    assert label_logprobs(completion, label, LABELS) == {"tokens": own, "token_logprobs": [-1.0] * len(own)}


@pytest.mark.parametrize(
    "name, text, encoding",
    [
        ("l.txt", "good: Praise, or thanks: both\n\n16:9\n", "utf-8"),
        ("l.txt", "good\tPraise, or thanks: both \r\n 16:9\t\r\n", "utf-16"),
        ("l.txt", '"good": Praise, or thanks: both\n"16:9"', "utf-8-sig"),
        ("l.csv", 'label,description\ngood,"Praise, or thanks: both"\n16:9,\n', "utf-8-sig"),
        ("l.csv", 'Title\ndescription,Label,notes\n"Praise, or thanks: both",good,x\n,16:9,y\n', "utf-8"),
        ("l.csv", "good;Praise, or thanks: both\n;\n16:9;\n", "utf-8"),
    ],
)
def test_a_file_has_a_label_and_an_optional_description_on_each_line(tmp_path, name, text, encoding):
    (tmp_path / name).write_bytes(text.encode(encoding))
    assert read_labels_file(name, tmp_path).labels == {"good": "Praise, or thanks: both", "16:9": ""}


@pytest.mark.parametrize(
    "text, message",
    [
        ("good,bad", "one label on each line"),
        ("good - praise\nbad - blame", "with a colon"),
        ("good, praise\nbad, blame", "with a colon"),
        ('["good",\n"bad"]', "JSON"),
        ("good: a\nbad\ngood: b", "given twice"),
        ("", "at least two"),
    ],
)
def test_a_file_that_could_be_misread_is_refused(tmp_path, text, message):
    (tmp_path / "l.txt").write_text(text)
    with pytest.raises(InputError, match=message):
        read_labels_file("l.txt", tmp_path)


@pytest.mark.parametrize("labels", [count(), ["same"] * 100_000, {"a": "x" * (1 << 18), "A": ""}, {*range(100_000)}])
def test_the_size_of_labels_is_checked_before_anything_else(labels):
    with pytest.raises(InvalidInput, match="at most 256 KiB"):
        check_labels("labels", labels)


def test_labels_that_are_written_as_a_schema_have_the_size_limit_of_one():
    with pytest.raises(InvalidInput, match="the limit is"):
        check_schema("schema", label_schema({"a": "x" * (1 << 20), "b": ""}))


TOPICS = {"bill": "Fees; refunds, too.", "bill: late": "", "app": "It crashes."}


@pytest.mark.parametrize(
    "text", ["- Bill", "- **bill**", "bill: fees; refunds, too", "- bill: Fees; refunds, too.\n", '{"label": "- bill"}']
)
def test_a_label_may_be_copied_with_its_bullet_or_description(text):
    assert parse_answer(text, label_schema(TOPICS), cut_off=False) == "bill"


@pytest.mark.parametrize("pattern", ["{} - {}", "{} \u2014 {}", "{} ({})", "- **{}**: {}", "**{}:** {}"])
def test_other_punctuation_may_join_a_label_and_its_own_description(pattern):
    labels = {"app": "The app fails", "bill": "Fees"}
    text = pattern.format("app", labels["app"])
    assert parse_answer(text, label_schema(labels), cut_off=False) == "app"
    with pytest.raises(Mismatch):
        parse_answer(pattern.format("app", labels["bill"]), label_schema(labels), cut_off=False)
    logprobs = {"tokens": list(text.partition("app")), "token_logprobs": [0, -2, 0]}
    assert sum(label_logprobs(logprobs, "app", labels)["token_logprobs"]) == -2


@pytest.mark.parametrize("text", ["- bill\n- app", "bill: It crashes.", "bill: no", "-bill", "- "])
def test_a_label_with_any_other_addition_is_refused(text):
    with pytest.raises(Mismatch):
        parse_answer(text, label_schema(TOPICS), cut_off=False)


@pytest.mark.parametrize("text", ["- app: It crashes.\n- bill: Fees; refunds, too.", '["app: It crashes.", "- bill"]'])
def test_several_labels_may_be_copied_in_the_same_way(text):
    schema = label_schema(TOPICS, several=True)
    assert parse_answer(text, schema, cut_off=False) == ["bill", "app"]
    with pytest.raises(Mismatch):
        parse_answer(text.replace("crashes", "works"), schema, cut_off=False)


def test_the_confidence_in_a_label_is_not_that_of_its_repetition_in_the_description():
    logprobs = {"tokens": ["-", " app", ":", " The", " app", " fails"], "token_logprobs": [0, -2, 0, 0, 0, 0]}
    assert label_logprobs(logprobs, "app", TOPICS)["token_logprobs"] == [-2]
