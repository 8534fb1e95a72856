"""An uploaded table gives a handler the same arguments as `batch run`."""

import io
import json
from dataclasses import dataclass
from pathlib import Path

import pytest

from wsaios.bootstrap.lanes import lanes_of
from wsaios.bootstrap.log import StderrLog
from wsaios.bootstrap.settings import Settings
from wsaios.config.file import Config
from wsaios.config.models import ModelConfig
from wsaios.engines.invoke.handlers import Handlers
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.sdk.registry import Registry
from wsaios.server.tables import UploadedRows
from wsaios.tables.formats.mapping import ColumnMapping
from wsaios.tables.options import TableOptions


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


def uploaded(function, name, data, **options):
    handlers = Handlers()
    handlers.add("work", function, **options)
    return list(UploadedRows(handlers, io.BytesIO(data), name, "work", ColumnMapping(), TableOptions()))


def test_a_number_in_a_workbook_is_text_for_a_str_argument():
    book, file = pytest.importorskip("openpyxl").Workbook(), io.BytesIO()
    book.active.append(["text"])
    book.active.append([2024])
    book.save(file)
    assert uploaded(shout, "in.xlsx", file.getvalue()) == [{"text": "2024"}]


def test_a_row_that_does_not_fit_the_row_type_is_refused():
    with pytest.raises(InputError, match=r"row 2.*ends before it starts"):
        uploaded(lengths, "in.csv", b"start,end\n1,2\n2,1\n", batched=True)


MESSAGES = [{"role": "user", "content": "tea"}]
REQUEST = {"url": "/v1/chat/completions", "body": {"messages": MESSAGES}}
AZURE = REQUEST | {"custom_id": "a", "method": "POST", "url": "/chat/completions"}
TASK = {"prompt": "tea", "system": "", "params": {"seed": 1}, "schema": None}


def for_model(row, **form):
    registry = Registry(Config(Path()), lanes_of(Settings()), StderrLog())
    registry.add_model("m", ModelConfig())
    file, models = io.BytesIO(json.dumps(row).encode()), registry.models.served
    return UploadedRows(
        registry.handlers, file, "in.jsonl", "model/m", ColumnMapping(), TableOptions(), models=models, asked=form
    )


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
