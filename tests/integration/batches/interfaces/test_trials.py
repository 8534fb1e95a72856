"""A trial draws the same rows everywhere, grades their answers, and makes no later run pay for them again."""

import base64
import csv
import json
import uuid
from pathlib import Path

import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import wsaios
from tests.acceptance.model_service import Reply, chat, error
from tests.integration.batches.interfaces.ways import CONFIG, RUNNING
from tests.servers.wsaios_serve import Served
from wsaios.batches.trial.order import random_order
from wsaios.cli.application import build_app
from wsaios.kernel.errors import BatchStopped, InvalidInput

ROWS = 20
ASKED = ("--model", "chat", "--prompt", "Say {text}", "--labels", "odd,even")
OPTIONS = {"model": "chat", "prompt": "Say {text}", "labels": ["odd", "even"]}
DRAWN = sorted(random_order(ROWS, 5))


def rows(right=lambda number: "odd" if number % 2 else "even"):
    return [{"key": f"k{each}", "text": f"row {each}", "kind": right(each)} for each in range(1, ROWS + 1)]


def write(found):
    pd.DataFrame(found).to_csv("in.csv", index=False)


def read(name):
    with Path(name).open(encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file))


def asked(provider):
    return sorted(int(prompt.split()[2]) for prompt in provider.prompts)


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    """The model always answers "odd", at 0.015 for each row."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "wsaios.toml").write_text(CONFIG, encoding="utf-8")
    provider.script = lambda _: chat("odd")
    write(rows())


@pytest.fixture
def batch(capfd):
    def command(*words, status=0):
        with pytest.raises(SystemExit) as exited:
            build_app(["batch"])(["batch", *words])
        out, err = capfd.readouterr()
        assert exited.value.code == status, out + err
        return json.loads(out) if "--json" in words else out + err

    return command


@pytest.fixture
def run(batch):
    return lambda *words, out="trial.csv", status=0: batch("run", "in.csv", *ASKED, "--out", out, *words, status=status)


def test_a_larger_sample_and_the_full_run_pay_only_for_new_rows(run, provider):
    summary = run("--sample", "5")
    assert asked(provider) == [int(row["id"]) for row in read("trial.csv")] == DRAWN
    assert f"row {DRAWN[0]}: row {DRAWN[0]} -> odd" in summary
    assert "projected cost of all 20 rows: about 0.30 for 180 tokens" in summary
    assert run("--sample", "8", "--json")["projection"]["cost"] == 0.3
    assert len(provider.requests) == 8
    assert run("--sample", "5", "--json")["ran"] == 0
    assert run("--json")["projection"] is None
    assert asked(provider) == list(range(1, ROWS + 1))
    assert "--sample 5 shrinks it" in run("--sample", "5", status=2)


def test_an_answer_that_a_later_function_raises_on_is_wrong(provider):
    def check(answer):
        if answer == "even":
            raise ValueError(answer)
        return answer

    replies = {"1": error(400, "no"), "2": chat("even"), "3": chat("odd")}
    provider.script = lambda request: replies[request.body["messages"][-1]["content"].split()[2]]
    results = wsaios.map(rows()[:3], **OPTIONS, then=check, expect="kind", max_attempts=1, quiet=True)
    assert [row["correct"] for row in results] == [None, False, True]


def test_a_row_without_an_answer_is_not_graded_and_keeps_its_number(run, batch, provider):
    failing = f"row {DRAWN[-1]}"
    provider.script = lambda request: error(400, "no") if failing in str(request.body) else chat("odd")
    summary = run("--sample", "5", "--expect", "kind", "--keep-failed", "--id", "key", "--json", status=1)
    correct = [each % 2 == 1 for each in DRAWN[:-1]]
    assert [row["correct"].lower() for row in read("trial.csv")] == [*(str(each).lower() for each in correct), ""]
    assert (summary["accuracy"]["rows"], summary["accuracy"]["correct"]) == (4, sum(correct))
    assert {(each["expected"], each["answer"]) for each in summary["accuracy"]["confusions"]} == {("even", "odd")}
    (in_file,), (listed,) = read("trial.errors.csv"), batch("errors", summary["id"], "--json")
    assert (in_file["id"], int(in_file["row"])) == (listed["id"], listed["row"]) == (f"k{DRAWN[-1]}", DRAWN[-1])
    batch("export", summary["id"], "--out", "export.csv", "--keep-columns")
    exported = [(int(row["row"]), row["input_id"], row["text"]) for row in read("export.csv")]
    assert exported == [(each, f"k{each}", f"row {each}") for each in DRAWN]
    assert [row["correct"] for row in read("export.csv")] == [row["correct"] for row in read("trial.csv")]


def test_an_export_grades_from_the_ledger_once_the_input_is_gone(run, batch):
    summary = run("--sample", "5", "--expect", "KIND", "--json")
    Path("in.csv").unlink()
    batch("export", summary["id"], "--out", "export.csv")
    assert [row["correct"].lower() for row in read("export.csv")] == [str(each % 2 == 1).lower() for each in DRAWN]


def test_changing_the_right_answers_pays_for_nothing(run, provider):
    assert run("--sample", "5", "--json")["accuracy"] is None
    assert run("--sample", "5", "--expect", "KIND", "--json")["accuracy"]["share"] < 1
    write(rows(lambda _: "Odd"))
    summary = run("--sample", "5", "--expect", "kind")
    assert "accuracy: 100.0% (95% interval: 56.6% to 100.0%), 5 of the 5 rows" in summary
    assert "projected cost of all 20 rows: about 0.30" in summary
    assert asked(provider) == DRAWN


def test_a_sample_prefers_rows_with_an_expected_answer(run, provider):
    write(rows({2: "even", 3: "odd", 7: "od"}.get))
    summary = run("--sample", "5", "--expect", "kind", "--limit", "10", "--keep-columns")
    assert "in 1 row, 'kind' has a value that is not a label" in summary
    assert "of all 10 rows" in summary
    marks = {row["text"]: row["correct"].lower() for row in read("trial.csv")}
    assert [marks.pop(f"row {each}") for each in (2, 3, 7)] == ["false", "true", "false"]
    assert list(marks.values()) == ["", ""]
    assert asked(provider)[-1] <= 10


def test_kept_columns_of_a_typed_file_belong_to_the_drawn_rows(batch):
    pq.write_table(pa.Table.from_pylist([row | {"correct": row["kind"]} for row in rows()]), "in.parquet")
    batch("run", "in.parquet", *ASKED, "--out", "o.parquet", "--sample", "5", "--expect", "correct", "--keep-columns")
    found = [(row["text"], row["result_correct"]) for row in pq.read_table("o.parquet").to_pylist()]
    assert found == [(f"row {each}", each % 2 == 1) for each in DRAWN]
    assert [row["key"] for row in wsaios.map("in.parquet", **OPTIONS, sample=5)] == [f"k{each}" for each in DRAWN]


@pytest.mark.parametrize(
    "options, message",
    [
        ({"expect": "Text"}, "would see the right answer"),
        ({"expect": "kind", "then": "model/unpriced", "then_prompt": ["{result} {kind}"]}, "would see"),
        ({"expect": "sort"}, "kind"),
        ({"expect": "empty"}, "is empty"),
        ({"expect": "key"}, "none of the labels"),
        ({"expect": "kind", "labels": None, "schema": {"type": "object", "properties": {"a": {}}}}, "no field 'kind'"),
        ({"expect": "kind", "labels": None, "model": "all-MiniLM-L6-v2"}, "embedding model"),
        ({"expect": "kind", "into": "kind"}, "replace the right answers"),
        ({"sample": 0}, "sample"),
        ({"sample": 5, "cheap_model": "unpriced"}, "a sample cannot show"),
    ],
)
def test_a_trial_that_cannot_work_is_refused_before_the_first_call(provider, options, message):
    with pytest.raises(InvalidInput, match=message):
        wsaios.map([row | {"empty": None} for row in rows()], **OPTIONS | options)
    assert not provider.requests


@pytest.mark.parametrize("kind", [pd.DataFrame, pl.DataFrame, pa.Table.from_pylist, list])
def test_map_returns_the_drawn_rows_and_marks_them(kind, provider, capfd):
    found = wsaios.map(kind(rows()), **OPTIONS, sample=5, expect="kind")
    assert "accuracy: " in capfd.readouterr().err
    if kind is pd.DataFrame:
        assert list(found.index + 1) == DRAWN
    table = pa.Table.from_pylist(found) if kind is list else pa.table(found)
    assert table["text"].to_pylist() == [f"row {each}" for each in DRAWN]
    assert table["correct"].to_pylist() == [each % 2 == 1 for each in DRAWN]
    assert asked(provider) == DRAWN


def test_map_grades_a_schemas_field_and_needs_no_reuse_for_other_right_answers(provider):
    provider.script = lambda _: chat('{"n": 3}')
    schema = {"type": "object", "properties": {"n": {"type": "integer"}}, "required": ["n"]}
    frame = pd.DataFrame({"text": ["a", "b", "c"], "n": [3, None, 4]})
    options = OPTIONS | {"labels": None, "schema": schema, "reuse": False, "expect": "n", "into": "got"}
    assert wsaios.map(frame, **options)["got_correct"].tolist() == [True, pd.NA, False]
    assert wsaios.map(frame.assign(n=3), **options)["got_correct"].all()
    assert len(provider.requests) == 3


def test_a_sample_sends_the_attachments_of_its_own_rows(provider):
    photos = [{"photo": b"\xff\xd8\xff" + bytes([number]) * 2000} for number in range(1, ROWS + 1)]
    wsaios.map(photos, model="chat", prompt="What is it?", attach="photo", sample=5)
    urls = (each.body["messages"][-1]["content"][-1]["image_url"]["url"] for each in provider.requests)
    assert sorted(base64.b64decode(url.partition(",")[2])[-1] for url in urls) == DRAWN


def test_rows_that_a_cap_has_stopped_are_not_marked_wrong():
    with pytest.raises(BatchStopped) as stopped:
        wsaios.map(rows(lambda _: "odd"), **OPTIONS, expect="kind", max_cost=0.015 * RUNNING)
    assert {row["correct"] for row in stopped.value.rows} == {True, None}


def test_a_cap_and_a_wrong_key_are_reported_once(run, provider):
    assert run("--max-cost", "0.03", status=75).count("which reaches") == 1
    provider.script = lambda _: error(401, "no such key")
    assert run(status=2).count("no such key") == 1


def test_an_upload_draws_the_same_rows(server, provider):
    form = {"handler": "model/chat", "prompt": "Say {text} " + uuid.uuid4().hex, "sample": 5}
    files = {"file": ("in.csv", Path("in.csv").read_bytes())}
    path = "/batches/" + server.http.post("/batches/upload", files=files, data=form).json()["id"]
    while not (view := server.http.get(path, params={"wait": 10}).json())["finished"]:
        pass
    assert asked(provider) == view["meta"]["sample"] == DRAWN
    assert server.http.post("/batches/upload", files=files, data=form | {"sample": 10**6}).json()["options"] == [
        "sample"
    ]


def test_the_cost_is_projected_from_the_lengths_of_all_rows(run, provider):
    def billed(request):
        usage = {"prompt_tokens": len(request.body["messages"][-1]["content"]) // 4, "completion_tokens": 20}
        return Reply(200, chat("odd").body | {"usage": usage})

    provider.script = billed
    write([row if at < 4 else {"text": row["text"] + " word" * 200, "kind": ""} for at, row in enumerate(rows())])
    trial = ("--sample", "4", "--expect", "kind")
    assert "times as long" in run(*trial)
    projected, used = run(*trial, "--json")["projection"], run("--json", "--fresh")["usage"]
    assert (projected["cost"], projected["tokens"]) == pytest.approx((used["cost"], used["tokens"]), rel=0.1)


def test_a_result_without_the_expected_field_gets_a_message(capfd):
    wsaios.map(rows(), **OPTIONS, then=lambda answer: {"label": answer}, expect="kind", quiet=True)
    assert capfd.readouterr().err.count("a result has no field 'kind', first in row 1") == 1


def test_a_row_with_null_for_a_placeholder_is_marked():
    given = [{"text": "a", "more": "b"}, {"text": "a", "more": None}, {"text": "a", "more": ""}]
    found = wsaios.map(given, model="chat", prompt="{text} {more}", quiet=True)
    assert [row["prompt_warning"] for row in found] == [None, "incomplete", None]


def test_several_labels_are_a_list_in_json_and_one_text_in_a_spreadsheet(run, batch, provider):
    answers = {"1": '{"labels": ["even", "odd"]}', "2": "[]", "3": "Odd"}
    provider.script = lambda request: chat(answers[request.body["messages"][-1]["content"].split()[2]])
    write([row | {"kind": kind} for row, kind in zip(rows(), ("even, odd", "none", "even"), strict=False)])
    summary = run("--multi-label", "--expect", "kind", "--json")
    assert (summary["labels"], summary["accuracy"]["correct"]) == ({"odd": 2, "even": 1}, 2)
    assert provider.requests[0].body["response_format"]["json_schema"]["schema"]["required"] == ["labels"]
    batch("export", summary["id"], "--out", "again.xlsx")
    texts, lists = ["odd; even", "", "odd"], [["odd", "even"], [], ["odd"]]
    assert [row["result"] for row in read("trial.csv")] == list(pd.read_excel("again.xlsx").result.fillna("")) == texts
    run("--multi-label", out="all.parquet")
    assert pq.read_table("all.parquet")["result"].to_pylist() == lists
    assert [row["result"] for row in wsaios.map("in.csv", **OPTIONS, multi_label=True, quiet=True)] == lists
    assert len(provider.requests) == 3


@pytest.mark.parametrize(
    "options, reason",
    [
        ({"cheap_model": "small"}, "cheap_model"),
        ({"labels": None}, "only with"),
        ({"labels": ["a;b", "c"]}, "semicolon"),
    ],
)
def test_several_labels_are_refused_where_they_cannot_work(provider, options, reason):
    with pytest.raises(InvalidInput, match=reason):
        wsaios.map(rows(), **OPTIONS | options, multi_label=True)
    assert not provider.requests


def test_a_label_that_is_a_signed_number_reaches_a_csv_file_unchanged(batch, provider):
    provider.script = lambda request: chat("-1" if "row 1\\n" in str(request.body) else "+1")
    batch("run", "in.csv", *ASKED[:4], "--labels=-1,0,+1", "--limit", "2", "--out", "out.csv")
    assert [row["result"] for row in read("out.csv")] == ["-1", "+1"]


def test_the_status_has_the_settings_that_the_model_had_without_credentials(run, batch):
    params = "{ seed = 1, top_p = 0.5, api_key = 'hidden-value' }"
    Path("wsaios.toml").write_text(f"[models.chat]\nsystem = 'Be brief.'\nparams = {params}\n", encoding="utf-8")
    name = run("--param", "seed=7", "--sample", "2", "--json")["id"]
    Path("wsaios.toml").unlink()
    status = " ".join(batch("status", name).split())
    assert 'system text Be brief. labels odd even parameters {"seed":7,"top_p":0.5,' in status
    assert "hidden-value" not in str(batch("status", name, "--json"))


@pytest.mark.slow
def test_a_trial_on_a_service_does_not_record_the_operators_settings(run, provider, tmp_path):
    Path("wsaios.toml").write_text("[models.chat]\nsystem = 'Private rules.'\n", encoding="utf-8")
    with Served(tmp_path, env=provider.environment) as served:
        form = {"handler": "model/chat", "prompt": "{text}", "sample": 2}
        served.http.post("/batches/upload", files={"file": ("in.csv", Path("in.csv").read_bytes())}, data=form)
        run("--sample", "3")
        listed = served.http.get("/batches").text
    assert (listed.count("input_rows"), "Private" in listed) == (2, False)


def test_the_status_has_the_prompt_of_a_batch_with_attachments(run, batch):
    Path("a.png").write_bytes(b"\x89PNG\r\n\x1a\n" + bytes(20))
    write([{"text": "row 1", "image": "a.png"}])
    assert "prompt Say {text} labels" in " ".join(batch("status", run("--attach", "image", "--json")["id"]).split())


def test_the_status_has_what_a_methods_section_needs_also_for_reused_answers(run, batch, provider):
    asked = ("--system", "Be brief.\nBe fair.", "--param", "seed=7", "--json")
    for version, created, size in (("chat-01", 1_767_225_600, "2"), ("chat-02", 1_769_904_000, "3")):
        provider.script = lambda _, more={"model": version, "created": created}: Reply(200, chat("odd").body | more)
        name = run(*asked, "--sample", size)["id"]
    status = " ".join(batch("status", name).split())
    assert 'prompt Say {text} system text Be brief. Be fair. labels odd even parameters {"seed":7}' in status
    assert "model versions chat-01, answered on 2026-01-01 chat-02, answered on 2026-02-01" in status
    assert batch("status", name, "--json")["model_versions"][0]["version"] == "chat-01"
