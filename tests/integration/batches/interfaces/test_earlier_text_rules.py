"""An unfinished batch of release 0.15.0 continues, although its encoding, labels or braces are now read otherwise."""

from pathlib import Path

import pytest

import wsaios
from tests.acceptance.model_service import chat
from tests.doubles.readers import leave_out_of_meta
from tests.integration.batches.interfaces.ways import CONFIG, RUNNING
from wsaios.batches.plan import planner
from wsaios.kernel.errors import InvalidInput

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


def stop_as_earlier_release(**options):
    source_of = planner.source_of

    def with_earlier_rules(request):
        source = source_of(request)
        source.earlier_rules = True
        return source

    with pytest.MonkeyPatch.context() as patch:
        leave_out_of_meta(patch, "input_rules")
        patch.setattr(planner, "source_of", with_earlier_rules)
        with pytest.raises(wsaios.BatchStopped):
            ask(max_cost=0.01, **options)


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
