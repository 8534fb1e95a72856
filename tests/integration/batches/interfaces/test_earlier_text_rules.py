"""An unfinished batch of release 0.15.0 continues, although its encoding, labels or braces are now read otherwise."""

from pathlib import Path

import pytest

import wsaios
from tests.acceptance.model_service import chat
from tests.doubles.readers import leave_out_of_meta
from tests.integration.batches.interfaces.ways import CONFIG, RUNNING
from wsaios.batches.plan import planner
from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.compare.rounds import Rounds
from wsaios.tables import detection

POLISH = "text\nZły rozmiar\nBardzo miła obsługa\nProszę o zwrot pieniędzy\n".encode("cp1250")
RUSSIAN = "text\nДолгая доставка\nОчень вежливый оператор\nСпасибо\n".encode("cp1251")  # noqa: RUF001 - Russian
PLAIN = b"text,language\none,French\ntwo,German\nthree,Polish\n"


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("wsaios.toml").write_text(CONFIG.replace(f"running = {RUNNING}", "running = 1"))
    provider.script = lambda _: chat("1")


def ask(**options):
    return wsaios.map("in.csv", model="chat", prompt="{text}", quiet=True, **options)


def stop_as_earlier_release(max_cost=0.01, **options):
    source_of = planner.source_of

    def with_earlier_rules(request):
        source = source_of(request)
        source.earlier_rules = True
        return source

    with pytest.MonkeyPatch.context() as patch:
        leave_out_of_meta(patch, "input_rules")
        patch.setattr(planner, "source_of", with_earlier_rules)
        with pytest.raises(wsaios.BatchStopped):
            ask(max_cost=max_cost, **options)


def assert_continues(provider, **options):
    asked = len(provider.requests)
    with pytest.raises(wsaios.BatchStopped):
        ask(max_cost=0.01, **options)
    assert len(provider.requests) == asked < 3
    assert [row["result"] for row in ask(max_cost=1, **options)] == ["1"] * 3
    assert len(provider.requests) == 3


@pytest.mark.parametrize(
    "data, options", [(POLISH, {}), (PLAIN, {"system": "In {language}."})], ids=["cp1250", "braces"]
)
def test_a_batch_is_refused_only_once_it_has_finished(provider, data, options):
    Path("in.csv").write_bytes(data)
    stop_as_earlier_release(**options)
    assert_continues(provider, **options)
    with pytest.raises(InvalidInput, match=r"encoding|literal_braces"):
        ask(**options)


def test_a_misread_batch_is_replaced_only_once_it_has_finished(provider):
    Path("in.csv").write_bytes(RUSSIAN)
    stop_as_earlier_release()
    assert_continues(provider)
    assert ask()[0]["text"] == "Долгая доставка"
    assert "Долгая доставка" in provider.prompts


def test_a_batch_keeps_the_ids_that_were_its_labels(provider):
    Path("in.csv").write_bytes(PLAIN)
    Path("labels.csv").write_text("id,label\n1,Price\n2,Staff\n")
    stop_as_earlier_release(labels={"1": "Price", "2": "Staff"})
    assert_continues(provider, labels_file="labels.csv")
    provider.script = lambda _: chat("Price")
    assert [row["result"] for row in ask(labels_file="labels.csv")] == ["Price"] * 3


def test_a_batch_keeps_the_ids_that_its_examples_use(provider):
    Path("in.csv").write_bytes(PLAIN)
    Path("labels.csv").write_text("id,label\n1,Price\n2,Staff\n")
    Path("examples.csv").write_text("text,label\ndear,1\nrude,2\n")
    stop_as_earlier_release(labels={"1": "Price", "2": "Staff"}, examples="examples.csv")
    assert_continues(provider, labels_file="labels.csv", examples="examples.csv")
    with pytest.raises(InvalidInput, match="the example's label '1' is not one of"):
        ask(labels_file="labels.csv", examples="examples.csv")


@pytest.mark.parametrize("max_cost, calls", [(0.05, 4), (0.07, 5)])
def test_a_batch_continues_while_one_of_its_folds_is_unfinished(provider, max_cost, calls):
    Path("in.csv").write_bytes(POLISH)
    Path("examples.csv").write_text("text,label\ndear,1\nrude,2\ncheap,1\nkind,2\n")
    stop_as_earlier_release(max_cost, examples="examples.csv", folds=2)
    assert len(provider.requests) == calls
    ask(max_cost=1, examples="examples.csv", folds=2)
    assert len(provider.requests) == 7
    for options in ({"folds": 2}, {}):
        with pytest.raises(InvalidInput, match="encoding"):
            ask(examples="examples.csv", **options)


def test_a_batch_keeps_the_labels_that_ended_at_a_comma(provider):
    Path("in.csv").write_bytes(PLAIN)
    Path("labels.csv").write_text("label\n1, or more\n2\n")
    stop_as_earlier_release(labels=["1", "2"])
    assert_continues(provider, labels_file="labels.csv")


@pytest.mark.parametrize("is_recorded", [True, False])
@pytest.mark.parametrize("guess, calls", [("cp1252", 4), ("gb18030", 2)])
def test_a_finished_batch_is_replaced_if_the_encoding_is_guessed_otherwise(provider, is_recorded, guess, calls):
    Path("in.csv").write_bytes("text\n物流太慢了\n商品有破损\n".encode("gbk"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(detection, "detect_encoding", lambda _, __, findings, **___: guessed(guess, findings))
        if not is_recorded:
            leave_out_of_meta(patch, "encodings")
        ask(reuse=False)
    for _ in range(2):
        ask(reuse=False)
        assert "物流太慢了" in provider.prompts
        assert len(provider.requests) == calls


def guessed(encoding, findings):
    findings.guessed_encoding = (encoding, "")
    return encoding


async def use_earlier_rules(rounds):
    rounds._use(rounds.candidates, earlier_rules=True)  # noqa: SLF001 - as release 0.15.0 did


@pytest.mark.parametrize("data", [POLISH, b"id,text\n1,one\n2,\n3,three\n"], ids=["refused", "changed"])
@pytest.mark.parametrize("max_cost", [0.01, 0.05])
def test_a_comparison_continues_under_its_cap(provider, data, max_cost):
    Path("in.csv").write_bytes(data)

    def compare(max_cost):
        return wsaios.compare("in.csv", model="chat", prompt=["A {text}", "B {text}"], max_cost=max_cost, quiet=True)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Rounds, "choose_rules", use_earlier_rules)
        with pytest.raises(wsaios.BatchStopped):
            compare(max_cost)
    asked = len(provider.requests)
    with pytest.raises(wsaios.BatchStopped):
        compare(max_cost)
    assert len(provider.requests) == asked
    assert compare(10).rows == 3
    assert len(provider.requests) == 6
    if data is POLISH:
        with pytest.raises(InvalidInput, match="encoding"):
            compare(10)
    else:
        assert compare(10).rows == 2
