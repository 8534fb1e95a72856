"""Labels, marked prompts and typed inputs, from the request to the results."""

import json
import sys
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import wsaios
from tests.acceptance.model_service import Reply, chat, error
from tests.acceptance.two_models import PRICES, is_hard, number_in
from tests.integration.inference.models.labelling import mapped, run
from tests.unit.batches.read_back import read_back
from wsaios import Scheduler
from wsaios.batches.results.export import BatchExport
from wsaios.definitions.fields import schema_of_fields
from wsaios.kernel.errors import InputError


def first_line(request):
    return request.body["messages"][0]["content"].partition("\n")[0]


async def test_each_result_is_a_label_or_fails_and_the_summary_counts_them(service):
    def script(request):
        is_corrected = len(request.body["messages"]) > 1 and first_line(request) == "maybe"
        return chat("bad" if is_corrected else first_line(request))

    service.script = script
    Path("in.csv").write_text("text\nGOOD.\ngood\nmaybe\nnot good\n")
    summary = await run(service, "in.csv", "r.csv", labels={"Good": "Praise", "Bad": "", "Other": ""})
    assert read_back(Path("r.csv")) == [["id", "result"], ["1", "Good"], ["2", "Good"], ["3", "Bad"]]
    assert (summary.labels, summary.failed, len(service.requests)) == ({"Good": 2, "Bad": 1, "Other": 0}, 1, 7)
    body = service.requests[0].body
    assert body["messages"][0]["content"].endswith("nothing else:\n- Good: Praise\n- Bad\n- Other")
    assert body["response_format"]["json_schema"]["schema"]["properties"]["label"]["enum"] == ["Good", "Bad", "Other"]


def test_a_warning_names_the_times_that_a_dataclass_cannot_check(service):
    @dataclass
    class Visit:
        day: date
        start: datetime | None
        breaks: list[time]

    with pytest.warns(UserWarning, match="any text as a time in 'start', 'breaks';"):
        mapped(service, [{"text": "a"}], schema=Visit, dry_run=True)


def test_changed_labels_are_not_called_a_changed_schema(service, capsys):
    service.script = lambda _: chat("good")
    for labels in (["good", "bad"], ["bad", "good"]):
        wsaios.map([{"text": "a"}], model="m", base_url=service.url, prompt="{text}", labels=labels)
    (line,) = (each for each in capsys.readouterr().err.splitlines() if each.startswith("changed since"))
    assert (line.partition(": ")[2], len(service.bill)) == ("labels", 2)


def test_a_call_with_other_rows_and_another_prompt_is_not_called_a_change(service, capsys):
    for text, prompt in (("a", "Rate {text}"), ("b", "Translate {text}")):
        wsaios.map([{"text": text}], model="m", base_url=service.url, prompt=prompt)
    assert "changed since" not in capsys.readouterr().err


def test_a_list_works_on_a_server_that_takes_only_objects(service):
    def script(request):
        schema = request.body["response_format"]["json_schema"]["schema"]
        is_object = schema["type"] == "object"
        return chat(json.dumps(dict.fromkeys(schema["required"], (1, 2)))) if is_object else error(400, "no object")

    service.script = script
    (row,) = mapped(service, [{"text": "a"}], schema={"type": "array", "items": {"type": "integer"}})
    assert (row["result"], len(service.bill)) == ([1, 2], 1)


@pytest.mark.slow
@pytest.mark.parametrize("labels", [["even", "odd"], None])
async def test_a_cascade_keeps_the_confident_labels_in_one_spelling(service, labels):
    def script(request):
        number, is_cheap = number_in(request), request.body["model"] == "small"
        word = ("even", "odd")[(number + (is_cheap and is_hard(number))) % 2]
        if not is_cheap:
            return chat(word if labels else f"{word} {number // 30}")
        # The tokens around a label are surest where the label is wrong.
        own, around = (-2.0, 0.0) if is_hard(number) else (-0.1, -5.0)
        tokens = [('{"label": "', around), (word.upper(), own), ('"}', 0.0)]
        tokens = tokens if labels else [(f"{word.upper()} {number // 30}", own)]
        reply = chat("".join(token for token, _ in tokens))
        reply.body["choices"][0]["logprobs"] = {"content": [{"token": text, "logprob": each} for text, each in tokens]}
        return reply

    service.script, scheduler = script, Scheduler("sqlite:///work.db")
    for name, price in PRICES.items():
        scheduler.add_model(name, backend="openai", base_url=service.url, price=price)
    async with scheduler:
        options = {"prompt": "row {n}", "labels": labels, "cheap_model": "small", "agreement": 0.8, "quiet": True}
        rows = await scheduler.map([{"n": n} for n in range(240)], model="big", **options)
    easy = [row for row in rows if not is_hard(row["n"])]
    assert all(row["result"].lower().split()[0] == ("even", "odd")[row["n"] % 2] for row in easy)
    assert len({row["result"] for row in rows}) == len({row["result"].lower() for row in rows})
    assert sum(row["model"] == "small" for row in easy) > len(easy) / 3


@pytest.fixture
def cutting(service):
    usage = {"prompt_tokens": 512, "completion_tokens": 1}
    service.script = lambda _: Reply(200, chat("no").body | {"usage": usage})
    return [{"text": "tea"}, {"text": " \u200b"}, {"text": "word " * 2000}]


async def test_blank_and_cut_prompts_are_marked_and_counted(service, cutting):
    Path("in.jsonl").write_text("\n".join(map(json.dumps, cutting)))
    summary = await run(service, "in.jsonl", "r.csv", include="blank")
    assert [row[-1] for row in read_back(Path("r.csv"))] == ["prompt_warning", "", "blank", "cut"]
    assert summary.prompt_warnings == {"blank": 1, "cut": 1}
    async with Scheduler("sqlite:///work.db") as scheduler:
        export = await BatchExport.open(scheduler._send, await scheduler.batch_status(summary.id))  # noqa: SLF001
        await export.write(Path("export.csv"))
    assert [row[-1] for row in read_back(Path("export.csv"))] == ["prompt_warning", "", "blank", "cut"]


@pytest.mark.parametrize("again", [{}, {"cache": True, "reuse": False}], ids=["reused", "cached"])
def test_a_quiet_map_warns_and_an_answer_keeps_its_mark(service, cutting, capsys, again):
    for rows in (cutting, [*cutting, {"text": "more"}]):
        assert [row["prompt_warning"] for row in mapped(service, rows, include="blank", **again)[:3]] == [
            None,
            "blank",
            "cut",
        ]
        said = capsys.readouterr().err
        assert ("blank prompts" in said, "cut prompts" in said, "succeeded" in said) == (True, True, False)
    assert len(service.requests) == 4


async def test_kept_parquet_columns_keep_their_types_beside_failed_rows(service):
    service.script = lambda request: error(400, "no") if first_line(request) == "b" else None
    table = pa.table(
        {
            "Text": ["a", "b", "c"],
            "at": pa.array([1, 2, None], pa.timestamp("ns", "Europe/Paris")),
            "day": [date(2026, 3, 2), None, date(1800, 1, 1)],
            "price": [Decimal("1.10"), None, Decimal("12345678901234567.89")],
            "photo": [b"\x89PNG", b"", None],
            "ratio": pa.array([float("inf"), 0, 0.5], pa.float32()),
            "seen": [[datetime(2026, 3, 2, tzinfo=UTC)], [], None],
        }
    )
    pq.write_table(table, "in.parquet")
    await run(service, "in.parquet", "r.parquet", keep_columns=True)
    kept = pq.read_table("r.parquet").drop_columns(["id", "result"])
    assert kept.rename_columns(table.column_names).equals(pq.read_table("in.parquet").take([0, 2]))
    await run(service, "in.parquet", "r.xlsx", keep_columns=True)
    assert [row[4:6] for row in read_back(Path("r.xlsx"))[1:]] == [
        [datetime.fromisoformat("2026-03-02"), 1.1],
        ["1800-01-01", "12345678901234567.89"],
    ]


async def test_kept_excel_dates_stay_dates(service):
    midnight, later = map(datetime.fromisoformat, ("2026-03-02", "2026-03-02T09:30"))
    rows = [["a", midnight, time(9), 1, "2026-03-02"], ["b", later, None, None, "x"]]
    book = openpyxl.Workbook()
    for row in (["text", "at", "opens", "count", "code"], *rows):
        book.active.append(row)
    book.save("in.xlsx")
    for out in ("r.xlsx", "r.parquet"):
        await run(service, "in.xlsx", out, keep_columns=True)
        assert [row[2:] for row in read_back(Path(out))[1:]] == rows


@pytest.mark.parametrize("mode", ["F", "I", "I;16B"])
def test_an_image_whose_pixels_would_be_clipped_is_refused(service, monkeypatch, mode):
    monkeypatch.setitem(sys.modules, "PIL.Image", SimpleNamespace(Image=SimpleNamespace))
    with pytest.raises(InputError, match=f"row 1.*has the mode {mode}, "):
        mapped(service, [{"text": "a", "scan": SimpleNamespace(mode=mode)}], attach="scan")
    assert not service.requests


def test_pillow_images_are_attached(service, monkeypatch):
    class Image:
        format, mode = None, "RGB"

        def save(self, file, kind, **_):
            file.write(b"\x89%b\r\n\x1a\n\0\0\0\0" % kind.encode())

    monkeypatch.setitem(sys.modules, "PIL.Image", SimpleNamespace(Image=Image))
    service.script = lambda _: chat("two dots")
    mapped(service, [{"text": "What?", "images": [Image(), Image()]}], attach="images")
    parts = service.requests[0].body["messages"][0]["content"][1:]
    assert [part["image_url"]["url"] for part in parts] == ["data:image/png;base64,iVBORw0KGgoAAAAA"] * 2


def test_rows_that_only_a_later_row_shows_to_be_cut_are_marked_and_stay_so_when_reused(service):
    def script(request):
        usage = {"prompt_tokens": min(len(first_line(request)), 2400), "completion_tokens": 1}
        return Reply(200, chat("no").body | {"usage": usage})

    def marks(*lengths):
        rows = mapped(service, [{"text": "茶" * length} for length in lengths], running=1)
        return [row.get("prompt_warning") for row in rows]

    service.script = script
    assert marks(2440, 20) == [None, None]
    assert marks(2440, 20, 2480, 3600) == ["cut", None, "cut", "cut"]
    assert marks(2480, 2360) == ["cut", None]
    assert len(service.requests) == 5


@pytest.mark.parametrize(
    "options, total", [({"fields": ["shop", "total"]}, None), ({"schema": schema_of_fields(["shop", "total"])}, "9")]
)
def test_an_omitted_field_is_null_but_is_asked_again_under_an_equal_schema(service, options, total):
    def script(request):
        is_corrected = len(request.body["messages"]) > 1
        return chat('{"shop": "A", "total": "9"}' if is_corrected else '{"shop": "A"}')

    service.script = script
    assert mapped(service, [{"text": "receipt"}], **options)[0]["result"] == {"shop": "A", "total": total}
