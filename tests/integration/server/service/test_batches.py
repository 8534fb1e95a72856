import csv
import gzip
import json
from compression import zstd
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.integration.server.service.helpers import all_pages, events, finished, ok, problem, submit, unique


def upload(http, name, content, **fields):
    return http.post("/batches/upload", files={"file": (name, content)}, data=fields)


def results(http, batch):
    assert finished(http, f"/batches/{batch['id']}")["finished"]
    return [each["result"] for each in all_pages(http, f"/batches/{batch['id']}/results", limit=500)]


def test_results_come_in_input_order_as_pages_and_as_a_file(http):
    batch = ok(http.post("/batches", json={"handler": "add", "rows": [{"a": a} for a in range(1200)]}), 201)
    assert batch["rows"] == 1200
    assert results(http, batch) == list(range(1, 1201))
    lines = http.get(f"/batches/{batch['id']}/download").text.splitlines()
    assert [(row["row"], row["result"]) for row in map(json.loads, lines)] == [(n, n) for n in range(1, 1201)]


def test_a_csv_download_keeps_text_from_becoming_a_formula(http):
    submit(http, "release", {"gate": "=1+1"})
    batch = ok(http.post("/batches", json={"handler": "gated", "rows": [{"gate": "=1+1"}]}), 201)
    assert results(http, batch) == ["=1+1"]
    text = http.get(f"/batches/{batch['id']}/download", params={"format": "csv"}).content.decode("utf-8-sig")
    assert [row["result"] for row in csv.DictReader(text.splitlines())] == ["'=1+1"]


def test_a_download_has_an_error_column_on_request(http):
    batch = ok(http.post("/batches", json={"handler": "fail", "rows": [{}]}), 201)
    assert results(http, batch) == [None]
    path = f"/batches/{batch['id']}/download"
    assert list(ok(http.get(path))) == ["row", "id", "state", "result", "failure"]
    assert ok(http.get(path, params={"keep_failed": True}))["error"] == "ValueError: no luck"
    text = http.get(path, params={"format": "csv", "keep_failed": True}).content.decode("utf-8-sig")
    assert [row["error"] for row in csv.DictReader(text.splitlines())] == ["ValueError: no luck"]


def test_only_a_submitter_downloads_an_unfinished_upload_with_its_arguments(served):
    tenant = unique()
    submitter, viewer = (served.client(served.new_key(tenant, role)) for role in ("submitter", "viewer"))
    fields = {"handler": "echo", "id": "key", "options": '{"delay_s": 3600}'}
    batch = ok(upload(submitter, "a.csv", "key,state,text\nk1,NY,=1+1\n", **fields), 201)
    path = f"/batches/{batch['id']}/download"
    text = submitter.get(path, params={"format": "csv", "keep_columns": True}).content.decode("utf-8-sig")
    (row,) = csv.DictReader(text.splitlines())
    assert [row[name] for name in ("input_id", "state", "input_state", "text")] == ["k1", "unfinished", "NY", "'=1+1"]
    problem(viewer.get(path, params={"keep_columns": True}), 403)
    assert "text" not in ok(viewer.get(path))
    assert ok(viewer.get(path, params={"readable": True})) == {
        "key": "k1",
        "row": 1,
        "result": None,
        "error": "Unfinished",
    }
    text = submitter.get(path, params={"format": "csv", "keep_columns": True, "readable": True}).content
    assert text.decode("utf-8-sig").splitlines() == ["key,state,text,row,result,error", "k1,NY,'=1+1,1,,Unfinished"]


def test_the_arguments_of_a_batch_with_stages_cannot_be_downloaded(http):
    batch = ok(http.post("/batches", json={"handler": "echo", "rows": [{"a": 1}], "then": ["add"]}), 201)
    response = http.get(f"/batches/{batch['id']}/download", params={"keep_columns": True})
    assert "stages" in problem(response, 409)["detail"]


def test_wrong_rows_are_all_named_and_none_is_accepted(http):
    tenant, rows = unique(), [{"a": 1}, {"a": "x"}, *[{"a": 1}] * 1000, {}]
    found = problem(http.post("/batches", json={"handler": "add", "rows": rows, "tenant": tenant}), 422)
    assert [each["pointer"] for each in found["errors"]] == ["/rows/1/a", "/rows/1002/a"]
    rows = [*[{}] * 600, {"x": "x" * (1 << 20)}]
    problem(http.post("/batches", json={"handler": "echo", "rows": rows, "tenant": tenant}), 422)
    assert all_pages(http, "/batches", tenant=tenant, state="sealed") == []


def test_too_many_rows_are_refused(http):
    found = problem(http.post("/batches", json={"handler": "echo", "rows": [{}] * 100_001}), 422)
    assert "100000" in found["detail"]


@pytest.mark.parametrize(
    "name, content, fields",
    [
        ("rows.csv", "a,b\n1,2\n3,\n", {}),
        ("rows.csv", "x,y,other\n1,2,\n3,1,\n", {"map": ["a=x", "b=y"]}),
        pytest.param("rows.csv.gz", gzip.compress(b"a;b;c\n1;2;x\n3;1;y\n"), {}, id="gzip"),
        pytest.param("rows.csv.zst", zstd.compress(b"a;b;c\n1;2;x\n3;1;y\n"), {}, id="zstd"),
        ('数据 "May".json', '[{"a": 1, "b": 2}, {"a": 3}]', {}),
        ("rows.jsonl", '{"a": 1, "b": 2}\n{"a": 3}\n', {}),
    ],
)
def test_a_file_becomes_a_batch(http, name, content, fields):
    batch = ok(upload(http, name, content, handler="add", options='{"name": "mine"}', **fields), 201)
    assert results(http, batch) == [3, 4]
    notes = {"notes": batch["notes"]} if "notes" in batch else {}
    meta = ok(http.get(f"/batches/{batch['id']}"))["meta"]
    meta.pop("input_style", None)  # test_download_style.py checks its effect
    assert len(meta.pop("file_digest")) == 64
    assert meta == {"name": "mine", "file": name} | notes


@pytest.mark.parametrize(
    "name, content, fields, says",
    [
        ("rows.csv", "a\n1\nmany\n", {"handler": "add"}, "row 2"),
        ("rows.csv", "a\n1\n", {"handler": "os:getcwd"}, "os:getcwd"),
        ("rows.csv", "a\n1\n", {}, "handler"),
        ("rows.csv", "a\n1\n", {"handler": "add", "options": '{"priorty": 1}'}, "priorty"),
        ("rows.pdf", "%PDF-1.7", {"handler": "add"}, "PDF"),
        pytest.param(
            "a.gz",
            gzip.compress(b"a" * (1 << 20)) * 257,
            {"handler": "add"},
            "256 MiB",
            id="bomb",
            marks=pytest.mark.slow,
        ),
        ("rows.csv", "", {"handler": "add"}, "rows.csv"),
    ],
)
def test_a_bad_upload_says_why(http, name, content, fields, says):
    assert says in problem(upload(http, name, content, **fields), 422)["detail"]


def test_an_upload_can_say_how_its_file_is_written(http):
    content = "title\nwho!what\nZoë!a,b\n".encode("cp437")
    batch = ok(
        upload(http, "rows", content, handler="echo", format="csv", encoding="cp437", delimiter="!", header_line="2"),
        201,
    )
    assert results(http, batch) == [{"who": "Zoë", "what": "a,b"}]
    for field in ("format", "encoding", "delimiter", "decimal", "header_line"):
        refused = problem(upload(http, "a.csv", "a\n1\n", handler="echo", **{field: "nonsense"}), 422)
        assert field in refused["detail"].replace("-", "_")


def test_several_tables_are_uploaded_as_one(http):
    def sent(*tables):
        files = [("file", table) for table in tables]
        return http.post("/batches/upload", files=files, data={"handler": "add", "skip": "headers"})

    batch = ok(sent(("2.csv", "b,a\n1,2\nb,a\n2,3\n"), ("1.csv", "a,b\n1,1\n")), 201)
    assert results(http, batch) == [2, 3, 5]
    assert [each["input_id"] for each in all_pages(http, f"/batches/{batch['id']}/results", limit=9)] == [1, 2, 4]
    refused = problem(sent(("1.csv", "a\n1\n"), ("2.csv", "b\n2\n")), 422)
    assert "2.csv, line 2: no column 'a'" in refused["detail"]


def test_concurrent_requests_with_one_key_make_one_batch(http):
    def post(a):
        return http.post("/batches", json={"handler": "add", "rows": [{"a": a}]}, headers={"Idempotency-Key": key})

    key = unique()
    with ThreadPoolExecutor(4) as pool:
        assert len({ok(each, 201)["id"] for each in pool.map(post, [1] * 4)}) == 1
    problem(post(2), 409)


def test_a_batch_can_be_followed_paused_and_cancelled(http):
    batch = ok(http.post("/batches", json={"handler": "echo", "rows": [{}, {}], "delay_s": 3600}), 201)
    path = f"/batches/{batch['id']}"
    assert [each["state"] for each in all_pages(http, f"{path}/results")] == ["unfinished"] * 2
    assert len(all_pages(http, "/tasks", batch=batch["id"])) == 2
    with http.stream("GET", f"{path}/updates") as response:
        stream = events(response)
        assert next(stream)[1]["state"] == "running"
        ok(http.post(f"{path}/pause"))
        assert next(stream)[1]["state"] == "paused"
        assert ok(http.post(f"{path}/cancel")) == {"count": 2}
        assert list(stream)[-1][1]["counts"] == {"cancelled": 2}


def test_a_stage_with_a_prompt_is_refused(http):
    body = {"handler": "add", "rows": [{"a": 1}], "then": [{"handler": "echo", "prompt": "Judge {result}"}]}
    assert "prompt" in problem(http.post("/batches", json=body), 422)["detail"]
