"""Cutting requests into pieces."""

import pytest

from wsaios.definitions.transcripts import request_pieces
from wsaios.definitions.transcripts.request_pieces import PieceReader, RequestCutter
from wsaios.kernel.functions.transcript import decode_request
from wsaios.kernel.tasks.task import HandlerSpec, ModelSpec

SPECS = {"model/m": HandlerSpec("model/m", "default", model=ModelSpec(embeds=False, system="Be brief"))}


def texts_in(cut):
    reader = PieceReader(cut.pieces.__getitem__)
    return [reader.value(name)["parts"][0]["content"] for name in reader.names(decode_request(cut.record).messages)]


@pytest.mark.parametrize("form", ["line {} of the notes\n", "第{}行，没有句号", "word "])
def test_a_prompt_that_grows_shares_what_it_repeats(form):
    cutter = RequestCutter({})
    stored = {}
    notes = ""
    for turn in range(100):
        notes += "".join(form.format(100 * turn + line) for line in range(100))
        cut = cutter.cut("model/m", {"prompt": notes, "schema": {"description": notes}}, has_stages=False)
        stored |= cut.pieces
    assert texts_in(cut) == [notes]
    assert PieceReader(stored.get).value(decode_request(cut.record).settings) == {"schema": {"description": notes}}
    # Each turn stores the last chunk of both again. Whole copies would take 100 times the size of the notes.
    assert sum(map(len, stored.values())) < 2 * (len(notes.encode()) + 100 * 8192)


def test_long_instructions_that_begin_with_the_time_share_the_rest():
    cutter = RequestCutter({})
    rules = " ".join(f"Follow rule {number}." for number in range(5000))
    stored = {}
    for minute in range(20):
        stored |= cutter.cut("model/m", {"prompt": f"{'!' * minute} {rules}"}, has_stages=False).pieces
    assert sum(map(len, stored.values())) < 2 * len(rules)


@pytest.mark.parametrize("window", [1000, 100])
@pytest.mark.parametrize("repeats", [False, True])
def test_each_turn_adds_only_a_few_names(window, repeats):
    cutter = RequestCutter({})
    texts = ["go on" if repeats else f"message {number}" for number in range(300)]
    stored = {}
    size_bytes = 0
    for turn in range(1, len(texts) + 1):
        sent = [f"minute {turn}", *texts[:turn][-window:]]
        cut = cutter.cut("model/m", {"messages": sent}, has_stages=False)
        stored |= cut.pieces
        size_bytes += len(cut.record)
    assert texts_in(cut) == sent
    assert size_bytes + sum(map(len, stored.values())) < 1000 * len(texts)


@pytest.mark.parametrize(
    "url, body, texts",
    [
        ("/v1/responses", {"input": "Hi"}, ["Be brief", "Hi"]),
        ("/v1/responses", {"input": "Hi", "instructions": "Be kind"}, ["Be kind", "Hi"]),
        ("/v1/responses", {"input": [{"role": "developer", "content": "Be kind"}]}, ["Be kind"]),
        ("/v1/completions", {"prompt": "Hi"}, ["Hi"]),
    ],
)
def test_the_declared_system_text_is_added_only_where_the_model_gets_it(url, body, texts):
    assert texts_in(RequestCutter(SPECS).cut("model/m", {"url": url, "body": body}, has_stages=False)) == texts


def test_a_request_that_is_nested_too_deeply_is_not_kept():
    nested = []
    for _ in range(100_000):
        nested = [nested]
    assert RequestCutter({}).cut("model/m", {"prompt": "Hi", "params": {"a": nested}}, has_stages=False) is None


def test_a_full_cache_is_emptied(monkeypatch):
    converted = []
    convert = request_pieces.messages_of
    monkeypatch.setattr(request_pieces, "messages_of", lambda item: converted.append(item) or convert(item))
    monkeypatch.setattr(request_pieces, "_CACHE_BYTES", 500)
    cutter = RequestCutter({})
    for prompt in ("a", "a", "a long prompt", "a", "a"):
        cutter.cut("model/m", {"prompt": prompt}, has_stages=False)
    assert converted == ["a", "a long prompt", "a"]
