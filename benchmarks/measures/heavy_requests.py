"""What the noisy neighbour does: each kind of heavy work, first within its bound and then beyond it."""

import gzip
import io
import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import httpx
import pyarrow as pa
import pyarrow.parquet as pq
import xlsxwriter

_TEXT: Final = "word " * 100_000
_LATER: Final = {"delay_s": 3600}
_LISTS: Final = [{"type": "array", "items": {"$ref": "#"}, "maxItems": n} for n in range(1, 5)]
_TREE: Final = {"anyOf": [{"type": "null"}, *_LISTS]}


class Neighbour:
    """Tenant A's client. Work within a bound is scaled by `scale`; work beyond one always has its full size."""

    def __init__(self, http: httpx.Client, handler: str, scale: float) -> None:
        self.http = http
        self.handler = handler
        self._scale = scale

    def size(self, full: int) -> int:
        """Scale a size."""
        return max(1, int(full * self._scale))

    def warm_up(self) -> None:
        """Make the server import its readers and its expression language."""
        for file in (_parquet("text", 1), _workbook("text", 1)):
            self.upload(file, 201)
        self.run({"when": "1 < 2"}, {}, "succeeded")

    def post(self, path: str, body: object, status: int) -> Any:
        """Post JSON, check the status and return the answer."""
        return _expect(self.http.post(path, json=body), status)

    def upload(self, file: tuple[str, bytes], status: int) -> None:
        """Upload a file whose rows never run, and check the status."""
        form = {"handler": self.handler, "options": json.dumps(_LATER)}
        _expect(self.http.post("/batches/upload", data=form, files={"file": file}), status)

    def finish(self, path: str, body: object, state: str | None = None) -> None:
        """Submit work, wait for it and check how it ended."""
        found = _expect(self.http.get(f"{path}/{self.post(path, body, 201)['id']}", params={"wait": 100}), 200)
        if state is not None and found["state"] != state:
            raise AssertionError(f"expected the state {state}: {found!r:.500}")

    def run(self, step: dict[str, Any], values: dict[str, Any], state: str) -> None:
        """Run a workflow of one step."""
        steps = [{"id": "only", "handler": self.handler, **step}]
        definition = {"name": "heavy", "input": {name: {} for name in values}, "steps": steps, "output": 0}
        self.finish("/runs", {"definition": definition, "input": values}, state)

    def declare(self, name: str, event: str, rows: list[dict[str, str]], where: str = "") -> None:
        """Declare a trigger that starts a batch."""
        start = {"start": "batch", "handler": self.handler, "rows": rows}
        body = {"when": {"on": "event", "event": event, "where": where}, "start": start}
        self.http.put(f"/triggers/{name}", json=body).raise_for_status()


def ordinary_batch(a: Neighbour) -> None:
    """Run batches of short rows for several seconds."""
    until_s = time.monotonic() + a.size(10_000) / 1000
    while time.monotonic() < until_s:
        a.finish("/batches", {"handler": a.handler, "rows": [{"text": "a short review"}] * a.size(10_000)})


def _schemas(a: Neighbour) -> None:
    def ask(answer: str, schema: dict[str, Any], state: str) -> None:
        a.finish("/tasks", {"handler": "model/parrot", "arguments": {"prompt": answer, "schema": schema}}, state)

    ask("[" * 50 + "null" + "]" * 50, _TREE, "succeeded")
    ask("[" * 14 + "1" + "]" * 14, _TREE, "failed")
    doubling = {f"d{n}": {"allOf": [{"$ref": f"#/$defs/d{n + 1}"}] * 2} for n in range(40)}
    ask("1", {"$ref": "#/$defs/d0", "$defs": doubling | {"d40": {"type": "number"}}}, "failed")


def _filters(a: Neighbour) -> None:
    for number in range(20):
        a.declare(f"filter{number}", "numbers", [{}], "event.data.exists(n, n < 0)")
    a.post("/events", {"name": "numbers", "data": list(range(a.size(9000)))}, 201)
    a.post("/events", {"name": "numbers", "data": list(range(20_000))}, 422)


def _trigger_rows(a: Neighbour) -> None:
    for event, rows in (("some", a.size(30)), ("many", 3000)):
        a.declare(event, event, [{"text": f"${{event.data}} {number}"} for number in range(rows)])
        a.post("/events", {"name": event, "data": _TEXT}, 201)


def _foreach(a: Neighbour) -> None:
    a.run({"foreach": "input.all"}, {"all": [0] * a.size(30_000)}, "succeeded")
    step = {"foreach": "input.all", "args": {"text": "${input.text}" * 1000}}
    a.run(step, {"all": [0] * 1000, "text": _TEXT}, "failed")


def _uploads(a: Neighbour) -> None:
    table = ("rows.csv", b"text\n" + b"an ordinary short review\n" * a.size(10_000))
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: a.upload(table, 201), range(8)))
    a.upload(_parquet(_TEXT, a.size(100)), 201)
    a.upload(_workbook("an ordinary short review", a.size(20_000)), 201)
    a.upload(_parquet(_TEXT, 6000), 422)
    a.upload(_workbook(_TEXT[:30_000], 10_000), 422)
    a.upload(("rows.csv.gz", gzip.compress(b"text\n" * 200_000) * 300), 422)


def _bodies(a: Neighbour) -> None:
    a.post("/batches", {"handler": a.handler, "rows": [{"text": "word " * 28}] * a.size(50_000), **_LATER}, 201)
    lists = b'{"handler": "%b", "rows": [{"text": [%b[]]}]}' % (a.handler.encode(), b"[]," * 5_000_000)
    _expect(a.http.post("/batches", content=lists), 422)


HEAVY: Final[dict[str, Callable[[Neighbour], None]]] = {
    "schemas": _schemas,
    "filters": _filters,
    "trigger_rows": _trigger_rows,
    "foreach": _foreach,
    "uploads": _uploads,
    "bodies": _bodies,
}


def _parquet(text: str, rows: int) -> tuple[str, bytes]:
    file, column = io.BytesIO(), pa.DictionaryArray.from_arrays(pa.array([0] * rows, pa.int32()), pa.array([text]))
    pq.write_table(pa.table({"text": column}), file, compression="zstd", store_schema=False)
    return "rows.parquet", file.getvalue()


def _workbook(text: str, rows: int) -> tuple[str, bytes]:
    file = io.BytesIO()
    with xlsxwriter.Workbook(file) as book:
        book.add_worksheet().write_column(0, 0, ["text", *[text] * rows])
    return "rows.xlsx", file.getvalue()


def _expect(response: httpx.Response, status: int) -> Any:
    if response.status_code != status:
        raise AssertionError(f"expected status {status}, got {response.status_code}: {response.text:.500}")
    return response.json()
