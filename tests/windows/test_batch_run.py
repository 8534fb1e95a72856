"""`batch run` on Windows: files, paths, kills, and the ways to spend less."""

import base64
import json
import math
import signal
from collections import Counter

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.acceptance import two_models
from tests.acceptance.model_service import chat, error
from tests.servers.postgres import lacking
from tests.windows.wine import Gate, windows_path
from wsaios.inference.weights import MINILM, MODELS, minilm_folder
from wsaios.kernel.errors import ModelUnavailable

ASK = ("--model", "gpt-6-luna", "--prompt", "{text}")
TEXTS = [f"第{number}行 row" for number in range(20)]
PNG = b"\x89PNG\r\n\x1a\n" + bytes(range(256))


def write_workbook(path, texts):
    book = openpyxl.Workbook()
    for text in ("text", *texts):
        book.active.append([text])
    book.save(path)


def column(path, name):
    header, *rows = openpyxl.load_workbook(path).active.values
    return [row[header.index(name)] for row in rows]


@pytest.mark.parametrize("stop", [signal.SIGKILL, signal.SIGINT], ids=["killed", "ctrl_c"])
def test_an_excel_file_with_chinese_text_is_stopped_and_resumes(windows, service, stop):
    write_workbook(windows.folder / "评 论.xlsx", TEXTS)
    source, out, ledger = (windows_path(windows.folder / name) for name in ("评 论.xlsx", "结 果.xlsx", "账 本.db"))
    command = ("batch", "run", source, *ASK, "--out", out, "--ledger", f"sqlite:///{ledger}", "--running", "1")
    with Gate(service, TEXTS[12]) as gate, windows.interruptible("-m", "wsaios", *command, "--grace", "0") as first:
        first.wait_until(gate.reached)
        if stop == signal.SIGINT:
            windows.press_ctrl_c()
        else:
            first.kill()
        status = first.finish()
    if stop == signal.SIGINT:
        assert (status, "run the same command again" in first.output) == (130, True), first.output
        assert "Traceback" not in first.output
    assert windows.json(*command)["out"] == out
    assert column(windows.folder / "结 果.xlsx", "result") == [text.upper() for text in TEXTS]
    # The call in flight is made again, and after a kill so may be one whose answer was about to be stored.
    again = Counter(service.prompts) - Counter(TEXTS)
    assert Counter(TEXTS[12:13]) <= again <= Counter(TEXTS[11:13] if stop == signal.SIGKILL else TEXTS[12:13])
    assert (windows.folder / "账 本.db").exists()


def test_every_format_is_read_and_written_whatever_the_code_page(windows, service):
    texts, folder = ["你好 café", "笑 😀"], windows.folder
    answers = [text.upper() for text in texts]
    windows.write("in.csv", "\n".join(["text", *texts, ""]))
    (folder / "in.tsv").write_text("\r\n".join(["text\tn", *(f"{text}\t1" for text in texts)]), encoding="utf-16")
    windows.write("in.jsonl", "".join(json.dumps({"text": text}, ensure_ascii=False) + "\n" for text in texts))
    pq.write_table(pa.table({"text": texts}), folder / "in.parquet")
    for source, out in {"csv": "parquet", "tsv": "csv", "jsonl": "xlsx", "parquet": "jsonl"}.items():
        windows.run("wsaios", "batch", "run", f"in.{source}", *ASK, "--out", f"out.{out}")
    assert pq.read_table(folder / "out.parquet")["result"].to_pylist() == answers
    assert (folder / "out.csv").read_bytes().decode("utf-8-sig") == "id,result\r\n1,{}\r\n2,{}\r\n".format(*answers)
    assert column(folder / "out.xlsx", "result") == answers
    assert [line["result"] for line in windows.lines("out.jsonl")] == answers
    assert b"\r" not in (folder / "out.jsonl").read_bytes()
    assert service.prompts == sorted(texts)
    assert not list(folder.glob(".*.tmp"))


def test_a_pipe_gets_valid_json_and_escaped_text(windows, service):
    windows.write("in.csv", "text\ngood\nbad\n")
    message = "拒绝 café 😀"
    service.script = lambda request: error(400, message) if "bad" in str(request.body) else None
    command = ("batch", "run", "in.csv", *ASK, "--out", "out.jsonl")
    assert "\\u62d2\\u7edd café \\U0001f600" in windows.run("wsaios", *command, status=1).stdout
    assert message in windows.json(*command, status=1)["top_errors"][0]["message"]
    assert message in windows.lines("out.errors.jsonl")[0]["message"]


def test_a_prompt_is_not_expanded_like_a_file_name(windows, service):
    windows.write("in.csv", "text\nrow\n")
    prompt = "~ {text} costs $PATH or %PATH%, '' and 5%%"
    windows.run("wsaios", "batch", "run", "in.csv", *ASK[:3], prompt, "--system", "*", "--out", "out.csv")
    (request,) = service.requests
    assert [each["content"] for each in request.body["messages"]] == ["*", prompt.format(text="row")]


def test_a_printed_command_runs_as_it_is(windows):
    windows.write("in.csv", "text\nrow\n")
    windows.run("wsaios", "batch", "run", "in.csv", *ASK, "--out", "out.csv")
    printed = windows.run("wsaios", "ledger", "backup", "my copy.db").stdout
    assert '`wsaios ledger check --ledger "my copy.db"`' in printed
    windows.write("check.bat", printed.split("`")[1] + "\n")
    windows.run("cmd", "/c", "check.bat")


def test_attachments_are_found_by_every_form_of_path(windows, service):
    (windows.folder / "图 片").mkdir()
    (windows.folder / "图 片" / "猫.png").write_bytes(PNG)
    full = windows_path(windows.folder / "图 片" / "猫.png")
    url = (windows.folder / "图 片" / "猫.png").as_uri().replace("file://", "file:///Z:")
    cells = ["图 片\\猫.png", "图 片/猫.png", full, f'"{full}"', url]
    rows = [json.dumps({"text": str(number), "photo": cell}) for number, cell in enumerate(cells)]
    windows.write("in.jsonl", "\n".join(rows))
    service.script = lambda _: chat("猫")
    windows.run("wsaios", "batch", "run", "in.jsonl", *ASK, "--attach", "photo", "--out", "out.jsonl")
    sent = [each.body["messages"][0]["content"][1]["image_url"]["url"] for each in service.requests]
    assert sent == [f"data:image/png;base64,{base64.b64encode(PNG).decode()}"] * len(cells)


def test_an_output_that_cannot_be_replaced_is_reported_before_the_first_call(windows, service):
    windows.write("in.csv", "text\nrow\n")
    windows.write("out.csv", "mine")
    command = ("wsaios", "batch", "run", "in.csv", *ASK, "--overwrite", "--out")
    with windows.holding("out.csv"):
        assert "open in another program" in windows.run(*command, "out.csv", status=2).stderr
    assert "cannot be created" in windows.run(*command, "why?.csv", status=2).stderr
    assert service.requests == []


def test_results_go_beside_an_output_that_is_opened_during_the_run(windows, service):
    windows.write("in.csv", "text\nfirst\nheld\n")
    command = ("batch", "run", "in.csv", *ASK, "--out", "out.xlsx")
    windows.run("wsaios", *command, "--limit", "1")
    gate = Gate(service, "held")
    with gate, windows.started("python", "-m", "wsaios", *command) as run:
        run.wait_until(gate.reached)
        with windows.holding("out.xlsx"):
            gate.open()
            assert run.finish() == 0, run.output
    run.wait_for(r"out\.xlsx is open in another program.*out-2\.xlsx")
    run.wait_for(r"results: .*out-2\.xlsx")
    assert column(windows.folder / "out.xlsx", "result") == ["FIRST"]
    assert column(windows.folder / "out-2.xlsx", "result") == ["FIRST", "HELD"]
    windows.run("wsaios", *command)
    assert column(windows.folder / "out.xlsx", "result") == ["FIRST", "HELD"]
    assert service.prompts == ["first", "held"]


def test_a_providers_batch_is_collected_by_a_later_run(windows, service):
    windows.write("in.csv", "\n".join(["text", *TEXTS]))
    command = ("wsaios", "batch", "run", "in.csv", *ASK, "--out", "out.jsonl", "--provider-batch")
    service.outcomes = ["stall"]
    windows.run(*command, "--no-wait", status=75)
    service.finish()
    windows.run(*command)
    assert [line["result"] for line in windows.lines("out.jsonl")] == [text.upper() for text in TEXTS]
    assert (len(service.batched), service.online) == (len(TEXTS), [])


def test_a_cascade_keeps_answers_of_the_cheap_model(windows, service):
    rows = 160
    windows.write("in.csv", "\n".join(["text", *(f"row {number}" for number in range(rows))]))
    service.script = two_models.answer
    cascade = ("--model", "big", "--cheap-model", "small", "--agreement", "0.8", "--prompt", "{text}")
    assert windows.json("batch", "run", "in.csv", *cascade, "--out", "out.jsonl")["succeeded"] == rows
    big = two_models.asked(service, "big")
    assert len(big) < rows
    models = [line["model"] for line in windows.lines("out.jsonl")]
    assert models == ["big" if n in big else "small" for n in range(rows)]


def test_the_built_in_model_gives_the_published_similarity(windows):
    try:
        weights = minilm_folder()
    except ModelUnavailable as missing:
        lacking(str(missing))
    (windows.folder / MINILM).symlink_to(weights)
    windows.variables[MODELS] = windows_path(windows.folder)
    windows.write("in.csv", "text\nThe weather is lovely today.\nIt's so sunny outside!\n")
    windows.run("wsaios", "batch", "run", "in.csv", "--model", MINILM, "--out", "out.jsonl")
    one, other = (line["result"] for line in windows.lines("out.jsonl"))
    # Source: the usage example at sbert.net.
    assert math.fsum(a * b for a, b in zip(one, other, strict=True)) == pytest.approx(0.6660, abs=1e-4)
