"""Follow the example of recordings in docs/how-to/run-a-function-on-rows.md, and fall into its traps."""

import pytest

from tests.acceptance.docs.documents import DOCS, blocks
from tests.acceptance.docs.following import commands, difference, follow
from tests.acceptance.model_service import Reply, model_service

pytestmark = pytest.mark.slow

GUIDE = blocks(DOCS / "how-to" / "run-a-function-on-rows.md")
(FUNCTION,) = (block for block in GUIDE if block.file == "speech.py")
(COMMANDS,) = (block for block in GUIDE if "speech:transcribe" in block.text)
RUN = commands(COMMANDS.text)[0][0]


def recording(name, words):
    return FUNCTION._replace(file=f"recordings/{name}", text=f"ID3\0{words}")


def console(text):
    return COMMANDS._replace(marks={"runnable"}, text=text)


RECORDINGS = [
    recording("monday.mp3", "The parcel took three weeks."),
    recording("tuesday.mp3", "It costs more than elsewhere."),
]


@pytest.fixture
def service(monkeypatch):
    with model_service() as service:
        service.script = lambda request: Reply(200, {"text": request.body["file"].removeprefix("ID3\0")})
        for variable, value in service.environment.items():
            monkeypatch.setenv(variable, value)
        yield service


def test_recordings_are_paid_once_unless_the_run_overwrites(service, tmp_path):
    steps = [FUNCTION, *RECORDINGS, console(COMMANDS.text), console(COMMANDS.text), recording("wednesday.mp3", "Fine.")]
    outcomes = follow(
        [*steps, console(f"$ {RUN}"), recording("thursday.mp3", "Late."), console(f"$ {RUN} --overwrite")], tmp_path
    )

    assert difference(next(outcomes)) == ""
    assert [request.path for request in service.requests] == ["/v1/audio/transcriptions"] * 2
    assert difference(next(outcomes)) == ""
    assert "3 documents" in next(outcomes).found
    assert len(service.requests) == 3
    next(outcomes)
    assert len(service.requests) == 7


def test_the_path_is_relative_to_the_folder(service, tmp_path):
    function = FUNCTION._replace(text=FUNCTION.text.replace("FOLDER / path", "Path(path)"))
    run = console(f"$ {RUN} --max-attempts 1\n$ cat transcripts.errors.*")
    (outcome,) = follow([function, *RECORDINGS, run], tmp_path)
    assert "FileNotFoundError" in outcome.found
    assert service.requests == []
