"""Generated classes and answers, through validation and every output format. A value is right, or its row fails."""

import io
import json
import random
import re
import threading
from datetime import date, datetime
from functools import reduce
from typing import Literal

import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pydantic
import pytest

from tests.unit.batches.read_back import read_back
from wsaios.batches.map.inputs import frame_of
from wsaios.batches.map.results import Results
from wsaios.definitions.json_schema import Mismatch, parse_answer, schema_fields
from wsaios.definitions.schema_types import type_of
from wsaios.inference.answer_schema import answer_schema
from wsaios.tables.output.formats import writer_for
from wsaios.tables.output.jsonl_file import write_jsonl
from wsaios.tables.output.layout import ResultLayout
from wsaios.tables.output.nested import nested_parts

SCALARS = {
    str: ["tea", "007", "=1+1", "null", '{"a": 1}', "茶\n🍵", "2026-03-10"],
    int: [0, -7, 2**53 + 1],
    float: [0.1, 3, -1e300],
    bool: [True, False],
    date: ["2026-03-10", "0001-01-01"],
    datetime: ["2026-03-10T09:00:00", "2026-03-10T09:00:00+02:00"],
    Literal["a", "b"]: ["a", "b"],
    int | str: [1, "1"],
}
WRONG = ["next Tuesday", 1.5, [[1]], {"other": [1]}, None]
FRAMES = {"pandas": pd.DataFrame, "polars": pl.DataFrame, "arrow": pa.table}


def generated_type(rng, depth):
    """Return an annotation, and a function that returns one of its values."""
    shape = rng.choice(["scalar", "scalar", "list", "dict", "optional", "class"]) if depth else "scalar"
    if shape == "scalar":
        kind = rng.choice(list(SCALARS))
        return kind, lambda: rng.choice(SCALARS[kind])
    if shape == "class":
        return generated_class(rng, depth - 1)
    kind, value = generated_type(rng, depth - 1)
    return {
        "list": (list[kind], lambda: [value() for _ in range(rng.randrange(3))]),
        "dict": (dict[str, kind], lambda: {f"k{rng.randrange(99)}": value() for _ in range(rng.randrange(3))}),
        "optional": (kind | None, lambda: rng.choice([None, value()])),
    }[shape]


def generated_class(rng, depth):
    fields = {f"f{at}": generated_type(rng, depth) for at in range(rng.randint(1, 4))}
    model = pydantic.create_model(f"M{rng.randrange(10**9)}", **{name: (each[0], ...) for name, each in fields.items()})
    return model, lambda: {name: value() for name, (_, value) in fields.items()}


def checked_answers(seed):
    """Return a schema and the results of some answers, with None for those that fail. The class judges each too."""
    rng = random.Random(seed)
    model, value = generated_class(rng, 3)
    schema, results = answer_schema(model), []
    for at in range(10):
        answer = value() | ({"f0": rng.choice(WRONG)} if at % 3 == 2 else {})
        text = rng.choice(["{}", "```json\n{}\n```", "Here it is: {}"]).format(json.dumps(answer))
        try:
            results.append(parse_answer(text, schema, cut_off=False))
        except Mismatch:
            assert at % 3 == 2
            results.append(None)
        else:
            assert results[-1] == answer
            model.model_validate_json(json.dumps(answer))
    return schema, results


def is_right(cell, value):
    if value is None:
        return cell is None or cell is pd.NA or cell != cell  # noqa: PLR0124
    if isinstance(cell, date):
        return cell.isoformat() == value
    if isinstance(cell, dict):
        return cell.keys() == value.keys() and all(is_right(cell[name], value[name]) for name in value)
    if isinstance(cell, list):
        return len(cell) == len(value) and all(map(is_right, cell, value, strict=True))
    is_equal = cell == value and isinstance(cell, bool) == isinstance(value, bool)
    return is_equal or (isinstance(cell, str) and json.loads(cell) == value)


def layout_of(schema):
    return ResultLayout.of(fields=schema_fields(schema), answer=type_of(schema))


def expected_columns(schema, results):
    return {"result": results} | {name: [each and each[name] for each in results] for name in schema_fields(schema)}


def write(schema, results, path):
    lines = io.BytesIO(b"".join(json.dumps({"id": 1, "result": each}).encode() + b"\n" for each in results))
    writer = writer_for(path)
    table = layout_of(schema).table(lines, threading.Event(), path, any_truncated=False)
    (writer or write_jsonl)(table, path)
    return path


def frame_with(kind, schema, results):
    found = Results()
    found.values, found.errors = results, [None] * len(results)
    columns, types = found.columns(["n"], layout_of(schema))
    frame = frame_of(FRAMES[kind]({"n": list(range(len(results)))}))
    return frame.with_columns(columns, len(results), types, pytest.fail)


@pytest.mark.parametrize("seed", range(12))
def test_every_value_in_a_file_is_right_or_failed(seed, tmp_path):
    schema, results = checked_answers(seed)
    for name in ("r.jsonl", "r.csv", "r.xlsx", "r.parquet"):
        expected = expected_columns(schema, results)
        for part in nested_parts(type_of(schema)) if name in {"r.csv", "r.xlsx"} else ():
            expected[part.name] = [reduce(lambda value, key: value and value[key], part.path, row) for row in results]
        header, *rows = read_back(write(schema, results, tmp_path / name))
        assert header[1:] == (["result"] if name == "r.jsonl" else list(expected))
        for column, cells in list(zip(header, zip(*rows, strict=True), strict=True))[1:]:
            read = [re.sub(r"^'(?==)", "", each) or None for each in cells] if name == "r.csv" else cells
            assert is_right(list(read), expected[column]), (name, column)
    for part in ([None], results[:1]):
        assert pq.read_schema(write(schema, part, tmp_path / "part.parquet")) == pq.read_schema(tmp_path / "r.parquet")


@pytest.mark.parametrize("kind", FRAMES)
@pytest.mark.parametrize("seed", range(12))
def test_every_value_in_a_frame_is_right_or_failed_and_parts_have_the_same_types(seed, kind):
    schema, results = checked_answers(seed)
    whole = frame_with(kind, schema, results)
    for column, values in expected_columns(schema, results).items():
        assert is_right(whole[column].to_pylist() if kind == "arrow" else whole[column].to_list(), values), column
    for part in (frame_with(kind, schema, each) for each in ([None], results[:1])):
        assert part.dtypes.equals(whole.dtypes) if kind == "pandas" else part.schema == whole.schema


@pytest.mark.parametrize("schema", [{"properties": {"counts": {"type": "object"}}}, {}], ids=["schema", "none"])
def test_the_size_of_free_keys_is_proportional_to_the_rows(schema):
    def size(rows):
        return frame_with("polars", schema, [{"counts": {f"{at:04}": 1}} for at in range(rows)]).estimated_size()

    assert size(1000) <= 12 * size(100)


def test_a_value_that_its_declared_type_cannot_hold_is_kept_as_json_text(tmp_path):
    path = write({"type": "integer"}, [1, 2**70], tmp_path / "r.parquet")
    assert pq.read_table(path)["result"].to_pylist() == ["1", str(2**70)]
