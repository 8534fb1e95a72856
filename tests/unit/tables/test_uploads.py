"""An uploaded table gives a handler the same arguments as `batch run`."""

import io
import json
from dataclasses import dataclass

import pytest

from wsaios.definitions.rendering import why_unreadable
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.sdk.embedded.scheduler import Scheduler, view_of
from wsaios.server.rest.batch_models import UploadForm
from wsaios.server.upload_plans import UploadPlan


@dataclass
class Span:
    start: int
    end: int

    def __post_init__(self):
        if self.end < self.start:
            raise ValueError("ends before it starts")


def shout(text: str):
    return text.upper()


def lengths(rows: list[Span]):
    return [row.end - row.start for row in rows]


def planned(scheduler, data, name, handler, **options):
    return UploadPlan(view_of(scheduler), UploadForm(io.BytesIO(data), name, handler, options))


def uploaded(function, name, data, **options):
    scheduler = Scheduler()
    scheduler.add_handler("work", function, **options)
    return list(planned(scheduler, data, name, "work"))


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_a_formula_without_a_result_is_stored_as_a_row_that_fails():
    book, file, scheduler = pytest.importorskip("openpyxl").Workbook(), io.BytesIO(), Scheduler()
    for text in ("text", "a", "=A2"):
        book.active.append([text, "b"])
    book.save(file)
    scheduler.add_handler("work", shout)
    plan = planned(scheduler, file.getvalue(), "in.xlsx", "work", store_columns=False)
    assert list(plan) == [{"text": "a"}]
    assert [why_unreadable(row) is None for row in plan.stored()] == [True, False]


def test_a_number_in_a_workbook_is_text_for_a_str_argument():
    book, file = pytest.importorskip("openpyxl").Workbook(), io.BytesIO()
    book.active.append(["text"])
    book.active.append([2024])
    book.save(file)
    assert uploaded(shout, "in.xlsx", file.getvalue()) == [{"text": "2024"}]


def test_a_row_that_does_not_fit_the_row_type_is_refused():
    with pytest.raises(InputError, match=r"row 2.*ends before it starts"):
        uploaded(lengths, "in.csv", b"start,end\n1,2\n2,1\n", batch_size=8)


MESSAGES = [{"role": "user", "content": "tea"}]
REQUEST = {"url": "/v1/chat/completions", "body": {"messages": MESSAGES}}
AZURE = REQUEST | {"custom_id": "a", "method": "POST", "url": "/chat/completions"}
TASK = {"prompt": "tea", "system": "", "params": {"seed": 1}, "schema": None}


def for_model(row, **form):
    scheduler = Scheduler()
    scheduler.add_model("m", base_url="http://127.0.0.1:9/v1")
    return planned(scheduler, json.dumps(row).encode(), "in.jsonl", "model/m", **form)


@pytest.mark.parametrize(
    "row, form, arguments",
    [
        ({"turns": ["tea"]}, {"prompt": "{turns[0]}"}, {"prompt": "tea"}),
        ({"id": 1, "prompt": "tea", "max_tokens": 5}, {}, {"prompt": "tea", "params": {"max_tokens": 5}}),
        ({"conversations": [{"from": "human", "value": "tea"}]}, {}, {"messages": MESSAGES}),
        (AZURE, {}, REQUEST),
        (REQUEST, {}, REQUEST),
        (TASK, {}, TASK),
    ],
)
def test_a_model_takes_the_rows_of_batch_run_and_the_arguments_of_a_task(row, form, arguments):
    assert list(for_model(row, **form)) == [arguments]


def test_a_batch_file_keeps_its_ids_and_takes_no_system_text():
    assert for_model(AZURE).ids() == ["a"]
    with pytest.raises(InvalidInput, match="system: does not apply"):
        for_model(AZURE, system="Be brief.")
