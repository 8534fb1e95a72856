"""The notebook how-to, in a real Jupyter kernel."""

import sys

import pytest

from tests.acceptance.docs.documents import DOCS, blocks

LIMIT_S = 120


@pytest.fixture
def run_cell(tmp_path, monkeypatch):
    from jupyter_client.manager import KernelManager  # noqa: PLC0415  # slow to import

    for variable in ("IPYTHONDIR", "JUPYTER_DATA_DIR", "JUPYTER_RUNTIME_DIR"):
        monkeypatch.setenv(variable, str(tmp_path))

    def run(source):
        shown = []
        reply = client.execute_interactive(source, timeout=LIMIT_S, output_hook=shown.append)["content"]
        assert reply["status"] == "ok", reply
        return "".join(each["content"]["text"] for each in shown if each["content"].get("name") == "stdout")

    manager = KernelManager(ip="127.0.0.1")
    manager.kernel_spec.argv[0] = sys.executable
    manager.start_kernel(cwd=str(tmp_path))
    client = manager.client()
    try:
        client.start_channels()
        client.wait_for_ready(LIMIT_S)
        yield run
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)


@pytest.mark.slow
def test_every_cell_can_run_again(run_cell):
    start, use = (block.text for block in blocks(DOCS / "how-to" / "use-in-a-notebook.md"))
    run_cell(start)
    assert [run_cell(use), run_cell(use)] == ["42\n"] * 2
    run_cell(start.replace("2 * n", "3 * n"))
    assert run_cell("print(await scheduler.result(task.id))") == "42\n"
    assert run_cell(use) == "63\n"
    block = "async with scheduler:\n    print(await (await scheduler.submit('double', {'n': 1})).result())"
    assert [run_cell(block), run_cell(block)] == ["3\n"] * 2
