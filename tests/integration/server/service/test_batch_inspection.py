"""The routes with which the dashboard prepares a batch and looks into one."""

import io
import json
import zipfile

import openpyxl
import pytest

from tests.integration.server.service.helpers import finished, ok, problem, unique

FILE = {"file": ("in.csv", b"id,text\n1,one\n2,two\n3,three\n4,four\n")}
FORM = {"handler": "model/upper", "prompt": "Say {text}"}
PNG = b"\x89PNG\r\n\x1a\n"


def zipped(members):
    with zipfile.ZipFile(buffer := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in members.items():
            archive.writestr(name, content)
    return buffer.getvalue()


def attached(http, path, cells, archive):
    files = {"file": ("in.csv", "image\n" + "\n".join(cells))} | (
        {"attachments": ("a.zip", archive)} if archive else {}
    )
    form = {"handler": "model/upper", "prompt": "Describe it.", "attach": "image", "options": '{"delay_s": 3600}'}
    return http.post(path, data=form, files=files)


def test_a_preview_has_the_columns_and_an_estimate_the_first_prompts(http):
    lines = {"file": ("in.jsonl", '{"a": 1}\n{"b": ["x"], "a": "y"}\n')}
    preview = ok(http.post("/batches/preview/upload", files=lines))
    assert (preview["columns"], preview["rows"]) == (["a", "b"], [["1", ""], ["y", '["x"]']])
    estimate = ok(http.post("/batches/estimate/upload", data=FORM, files=FILE))
    assert [each[-1]["content"] for each in estimate["first"]] == ["Say one", "Say two", "Say three"]


def test_a_preview_shows_numbers_as_a_prompt_gets_them(http):
    book = openpyxl.Workbook()
    book.active.append(["text", "not sent"])
    book.active.append([2134, 0.075])
    book.active["A2"].number_format = "00000"
    book.active["B2"].number_format = "0.0%"
    book.save(buffer := io.BytesIO())
    file = {"file": ("in.xlsx", buffer.getvalue())}
    shown = [["02134", "7.5%"]]
    assert ok(http.post("/batches/preview/upload", files=file))["rows"] == shown
    assert ok(http.post("/batches/estimate/upload", data=FORM, files=file))["preview"]["rows"] == shown


def test_an_estimate_counts_the_system_text_of_the_model_and_shows_only_that_of_the_batch(served):
    http = served.client(served.new_key(unique(), "submitter"))
    instructed = FORM | {"handler": "model/instructed"}
    plain, hidden, own = (
        ok(http.post("/batches/estimate/upload", data=form, files=FILE))
        for form in (FORM, instructed, instructed | {"options": '{"system": "Be brief."}'})
    )
    assert hidden["first"] == plain["first"]
    assert hidden["input_tokens"] > plain["input_tokens"]
    assert own["first"][0][0] == {"role": "system", "content": "Be brief."}


def test_a_full_run_reuses_the_answers_of_a_trial(served):
    http, form = served.client(served.new_key(unique(), "submitter")), FORM | {"options": '{"reuse": true}'}
    for limit, rows, reused in (({"limit": "3"}, 3, 0), ({}, 4, 3)):
        batch = ok(http.post("/batches/upload", data=form | limit, files=FILE), 201)
        view = finished(http, f"/batches/{batch['id']}")
        assert (view["rows"], view["reused"]) == (rows, reused)
    assert ok(http.get("/usage"))["items"][0]["calls"] == 4
    problem(http.post("/batches/upload", data=FORM | {"limit": "0"}, files=FILE), 422)


def test_only_a_submitter_sees_the_template_and_the_inputs(served):
    tenant, schema = unique(), {"type": "object", "properties": {"label": {"type": "string"}}}
    http, viewer = (served.client(served.new_key(tenant, role)) for role in ("submitter", "viewer"))
    form = FORM | {"options": json.dumps({"schema": schema, "delay_s": 3600})}
    path = ok(http.post("/batches/upload", data=form, files=FILE), 201)["url"].removeprefix("/api/v1")
    own, hidden = (ok(each.get(path))["definition"] for each in (http, viewer))
    assert (own["prompt"], own["schema"], hidden["prompt"], hidden["schema"]) == ("Say {text}", schema, None, None)
    assert [ok(each.get("/batches"))["items"][0]["prompt_start"] for each in (http, viewer)] == ["Say {text}", None]
    assert ok(viewer.get(f"{path}/fields")) == {"fields": ["label"]}
    assert ok(http.get(f"{path}/results?keep_columns=true"))["items"][1]["input"] == {"id": "2", "text": "two"}
    assert "input" not in ok(viewer.get(f"{path}/results"))["items"][0]
    problem(viewer.get(f"{path}/results?keep_columns=true&only=failed"), 403)
    problem(viewer.get(f"{path}/download?keep_columns=true"), 403)
    assert ok(viewer.get(f"{path}/why"))["waiting"]["waits_for"] == "time"


def test_failed_rows_are_listed_a_page_at_a_time(http):
    batch = ok(http.post("/batches", json={"handler": "fail", "rows": [{}] * 3, "max_attempts": 1}), 201)
    path = f"/batches/{batch['id']}"
    finished(http, path)
    first = ok(http.get(f"{path}/results", params={"only": "failed", "limit": 2}))
    second = ok(http.get(f"{path}/results", params={"only": "failed", "limit": 2, "cursor": first["next"]}))
    assert [[row["row"] for row in page["items"]] for page in (first, second)] == [[1, 2], [3]]
    assert second["next"] is None
    assert ok(http.get(f"{path}/results?only=truncated")) == {"items": [], "next": None}


def test_attachments_are_found_in_the_archive_by_path_or_by_name(http):
    archive = zipped({"a/1.png": PNG + b"a", "b/1.png": PNG + b"bb", "2.png": PNG + b"ccc"})
    batch = ok(attached(http, "/batches/upload", ["a/1.png", "./b/1.png", r"C:\photos\2.png"], archive), 201)
    rows = ok(http.get(f"/batches/{batch['id']}/results"))["items"]
    contents = [ok(http.get(f"/tasks/{row['id']}/arguments"))["arguments"]["messages"][0]["content"] for row in rows]
    assert [image["image_url"]["url"].split(":")[2] for _, image in contents] == ["9", "10", "11"]
    assert contents[0][0]["text"] == "Describe it."


@pytest.mark.parametrize(
    "cells, archive, words",
    [
        (["1.png"], zipped({"a/1.png": PNG, "b/1.png": PNG}), "could be"),
        (["a/1.png", "b/1.png"], zipped({"1.png": PNG}), "has the same file name"),
        (["1.png"], zipped({"1.png": b"text"}), "is not a JPEG"),
        (["1.png"], b"text", "must be a ZIP file"),
    ],
    ids=["ambiguous", "shared name", "no image", "no archive"],
)
def test_unusable_attachments_are_refused(http, cells, archive, words):
    assert words in problem(attached(http, "/batches/upload", cells, archive), 422)["detail"]


def test_an_attachment_is_never_read_from_the_disk_of_the_server(served, http):
    (own := served.folder / "own.png").write_bytes(PNG)
    for cell in (own.name, str(own), own.as_uri()):
        assert "is not among the uploaded" in problem(attached(http, "/batches/upload", [cell], None), 422)["detail"]


@pytest.mark.parametrize("path", ["/batches/estimate/upload", "/batches/upload"])
def test_an_upload_with_a_credential_among_its_parameters_gets_a_warning(http, path):
    form = FORM | {"options": '{"params": {"api_key": "sk-given"}}'}
    (note,) = http.post(path, data=form, files=FILE).raise_for_status().json()["notes"]
    assert ("api_key_env" in note, "sk-given" in note) == (True, False)
