"""Every front end gets the same rows, notes, estimate and grades from the same awkward file and options."""

import asyncio
import json
import re
import uuid
from pathlib import Path
from typing import NamedTuple

import msgspec
import openpyxl
import pytest

import wsaios
from tests.acceptance.model_service import chat, error
from tests.integration.batches.interfaces.ways import CONFIG
from tests.servers.wsaios_serve import ADMIN_KEY
from wsaios.batches.results.tally import label_lines
from wsaios.batches.trial.report import trial_lines
from wsaios.cli.application import build_app
from wsaios.kernel.reports.trial_views import BatchSummary

FILE = "tickets.xlsx"
TICKETS = [
    ("a", "Cold food", "food"),
    ("b", "Long wait", "Wait."),
    ("c", 2024, "wait"),
    ("d", "Not graded", None),
    ("e", "Refuse this", "food"),
    ("f", " ", "other"),
    ("g", "Beyond the limit", "food"),
]
ROWS = [("a", "food", True), ("b", "wait", True), ("c", "food", False), ("e", None, None), ("f", "food", False)]
NOTES = [
    "in 1 row, 'kind' has a value that is not a label, such as 'other'",
    "tickets.xlsx: read the sheet 'Tickets', not 'Read me'",
    "tickets.xlsx: skipped the title 'Tickets of March'; line 3 is the header",
    "tickets.xlsx: read the columns 'Text ' as 'text'",
]
GRADES = [
    "labels: food 3, wait 1",
    "accuracy: 50.0% (95% interval: 15.0% to 85.0%), 2 of the 4 rows with an expected answer",
    "  1 row: expected wait, got food",
    "  1 row: expected other, got food",
    "projected cost of all 6 rows: about 0.09 for 54 tokens (at the average of 4 paid rows)",
]


class Estimate(NamedTuple):
    rows: int
    reused: int
    input_tokens: int
    input_cost: float


def estimate_in(preview):
    return Estimate(
        preview["rows"], preview["reused"], preview["estimated_input_tokens"], preview["estimated_input_cost"]
    )


class Command:
    def __init__(self, request, options):
        self.capfd = request.getfixturevalue("capfd")
        flags = {"id_column": "id"}
        values = options | {"labels": ",".join(options["labels"])}
        self.words = [word for name, value in values.items() for word in (f"--{flags.get(name, name)}", str(value))]

    def call(self, *words):
        with pytest.raises(SystemExit):
            build_app(["batch"])(["batch", "run", FILE, "--out", "out.jsonl", *self.words, *words])
        return self.capfd.readouterr()

    def estimate(self):
        return estimate_in(json.loads(self.call("--dry-run", "--json").out))

    def run(self):
        printed = "".join(self.call("--keep-failed"))
        rows = map(json.loads, Path("out.jsonl").read_text().splitlines())
        return [(row["id"], row["result"], row["correct"]) for row in rows], printed


class CommandOnService(Command):
    def __init__(self, request, options):
        super().__init__(request, options | {"ledger": request.getfixturevalue("server").url})
        request.getfixturevalue("monkeypatch").setenv("WSAIOS_API_KEY", ADMIN_KEY)


class MapFunction:
    def __init__(self, request, options):
        self.fixture, self.options = request.getfixturevalue, options
        self.capfd = self.fixture("capfd")

    def map(self, **more):
        return wsaios.map(FILE, **self.options, **more)

    def estimate(self):
        return estimate_in(msgspec.to_builtins(self.map(dry_run=True)))

    def run(self):
        self.capfd.readouterr()
        return [(row["key"], row["result"], row["correct"]) for row in self.map()], self.capfd.readouterr().err


class SchedulerMap(MapFunction):
    def map(self, **more):
        async def call():
            async with wsaios.Scheduler("sqlite:///work.db") as scheduler:
                return await scheduler.map(FILE, **self.options, **more)

        return asyncio.run(call())


class ClientMap(MapFunction):
    def map(self, **more):
        self.fixture("monkeypatch").setenv("WSAIOS_API_KEY", ADMIN_KEY)
        with wsaios.Client(self.fixture("server").url) as client:
            return client.map(FILE, **self.options, **more)


class Upload:
    def __init__(self, request, options):
        self.http = request.getfixturevalue("server").http
        self.form = {name: options[name] for name in ("prompt", "limit", "sample", "expect", "include")} | {
            "handler": f"model/{options['model']}",
            "id": options["id_column"],
            "options": json.dumps({"labels": options["labels"], "reuse": True}),
        }

    def post(self, path, form=None):
        files = {"file": (FILE, Path(FILE).read_bytes())}
        return self.http.post(path, files=files, data=self.form if form is None else form).raise_for_status().json()

    def finished(self, form=None):
        accepted = self.post("/batches/upload", form)
        path = f"/batches/{accepted['id']}"
        while not self.http.get(path, params={"wait": 10}).json()["finished"]:
            pass
        return path, accepted["notes"]

    def estimate(self):
        found = self.post("/batches/estimate/upload")
        return Estimate(found["rows"], found["reused"], found["input_tokens"], found["ways"][0]["input_cost"])

    def run(self):
        path, notes = self.finished()
        summary = msgspec.json.decode(self.http.get(f"{path}/summary").content, type=BatchSummary)
        lines = [*notes, *label_lines(summary.labels), *trial_lines((), summary.accuracy, summary.projection)]
        rows = map(json.loads, self.http.get(f"{path}/download").text.splitlines())
        return [(row["input_id"], row["result"], row["correct"]) for row in rows], "\n".join(lines)


def answer(request):
    text = request.body["messages"][-1]["content"]
    return error(400, "no") if "Refuse" in text else chat("wait" if "Long" in text else "food")


@pytest.fixture
def options(provider, tmp_path, monkeypatch):
    """Write a workbook with a cover sheet, a title above its header, and columns in another letter case."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "wsaios.toml").write_text(CONFIG, encoding="utf-8")
    provider.script = answer
    # The service is shared, so each test needs its own file and prompts, or it would reuse answers.
    book, unique = openpyxl.Workbook(), uuid.uuid4().hex
    book.active.title = "Read me"
    for line in ("About this file", "Exported on Monday", unique):
        book.active.append([line])
    sheet = book.create_sheet("Tickets")
    for row in (["Tickets of March"], [], ["key", "Text ", "Kind"], *TICKETS):
        sheet.append(row)
    book.save(FILE)
    asked = {"model": "chat", "prompt": unique + ": {text}", "labels": ["food", "wait"]}
    return asked | {"id_column": "key", "limit": 6, "sample": 5, "expect": "kind", "include": "blank"}


@pytest.mark.parametrize("kind", [Command, CommandOnService, MapFunction, SchedulerMap, ClientMap, Upload])
def test_a_front_end_gives_the_same_rows_notes_estimate_and_grades(kind, request, options, provider):
    front_end = kind(request, options)
    before = front_end.estimate()
    assert before == MapFunction(request, options).estimate()
    assert (before.rows, before.reused, before.input_cost) == (5, 0, before.input_tokens / 1000)
    assert not provider.requests
    rows, printed = front_end.run()
    assert rows == ROWS
    assert [note for note in NOTES if note in printed] == NOTES
    assert [
        line for line in printed.splitlines() if re.match(r"labels|accuracy|  1 row: exp|projected", line)
    ] == GRADES
    after = front_end.estimate()
    assert (after.rows, after.reused) == (5, 4)
    assert 0 < after.input_cost == after.input_tokens / 1000 < before.input_cost / 4


def test_a_preview_names_the_sheets_and_shows_the_one_that_a_run_reads(request, options):
    upload = Upload(request, options)
    cover = upload.post("/batches/preview/upload", {})
    assert (cover["sheet"], cover["sheets"]) == ("Read me", ["Read me", "Tickets"])
    assert "'Tickets'" in cover["notes"][0]
    by_prompt = upload.post("/batches/preview/upload", {"prompt": options["prompt"]})
    assert (by_prompt["sheet"], by_prompt["rows"][0]) == ("Tickets", list(TICKETS[0]))
    assert upload.post("/batches/preview/upload", {"sheet": "Tickets", "header_line": 3})["rows"] == by_prompt["rows"]
    planned = upload.post("/batches/estimate/upload")["preview"]
    assert (planned["sheet"], [row[0] for row in planned["rows"]]) == ("Tickets", [row[0] for row in ROWS])


@pytest.mark.parametrize("form", [{"prompt": "Say {prompt}"}, {}])
def test_an_uploaded_row_that_cannot_be_read_fails_alone_and_is_not_estimated(form, request, options, provider):
    book = openpyxl.Workbook()
    for row in (["prompt"], ["=A3"], ["Cold food"]):
        book.active.append([*row, "n"])
    book.save(FILE)
    upload, form = Upload(request, options), form | {"handler": "model/chat"}
    assert upload.post("/batches/estimate/upload", form)["rows"] == 1
    path, _ = upload.finished(form)
    unreadable, sent = upload.http.get(f"{path}/results").json()["items"]
    assert "has no stored result" in unreadable["failure"]["message"]
    assert (sent["result"], len(provider.requests)) == ("food", 1)


def test_wrong_rows_are_listed_with_their_text_a_page_at_a_time(request, options):
    upload = Upload(request, options)
    path, _ = upload.finished()
    first = upload.http.get(f"{path}/wrong", params={"limit": 1}).json()
    rest = upload.http.get(f"{path}/wrong", params={"cursor": first["next"]}).json()
    assert (len(first["items"]), rest["next"]) == (1, None)
    found = [(row["row"], row["text"], row["expected"], row["answer"]) for row in first["items"] + rest["items"]]
    assert found == [(3, "2024", "wait", "food"), (6, "", "other", "food")]
    ungraded, _ = upload.finished(upload.form | {"expect": ""})
    assert upload.http.get(f"{ungraded}/summary").json()["accuracy"] is None
    assert upload.http.get(f"{ungraded}/wrong").status_code == 409


def test_the_trials_of_a_file_are_listed_and_one_runs_on_all_rows_without_paying_again(request, options, provider):
    upload = Upload(request, options)
    upload.finished(upload.form | {"options": json.dumps({"labels": options["labels"]}), "sheet": "Tickets"})
    upload.finished(upload.form | {"handler": "model/unpriced", "prompt": "Other " + options["prompt"]})
    digest = upload.post("/batches/preview/upload", {})["digest"]
    other, chosen = upload.http.get("/trials", params={"digest": digest}).json()["items"]
    assert (chosen["handler"], chosen["prompt"]) == ("model/chat", options["prompt"])
    assert [each["summary"]["projection"]["cost"] for each in (chosen, other)] == [0.09, None]
    assert chosen["summary"]["accuracy"]["share"] == 0.5
    before = len(provider.requests)
    path, _ = upload.finished(chosen["form"])
    summary = upload.http.get(f"{path}/summary").json()
    accuracy = chosen["summary"]["accuracy"] | {"ungraded": 1}  # the row that the sample left out
    assert (summary["rows"], summary["reused"], summary["accuracy"]) == (6, 4, accuracy)
    assert len(provider.requests) == before + 2


def test_a_viewer_gets_no_grades_and_no_expected_answers(request, options, server):
    path, _ = Upload(request, options).finished()
    key = server.http.post("/keys", json={"name": uuid.uuid4().hex, "role": "viewer"}).raise_for_status().json()["key"]
    viewer = {"Authorization": f"Bearer {key}"}
    for each in (f"{path}/summary", f"{path}/wrong", "/trials"):
        assert server.http.get(each, headers=viewer).status_code == 403
    assert "correct" not in server.http.get(f"{path}/download", headers=viewer).raise_for_status().text
    assert "'other'" not in server.http.get(path, headers=viewer).raise_for_status().text
