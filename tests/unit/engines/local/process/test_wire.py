"""Frames between a lane and its workers."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from wsaios.engines.local.process.wire import (
    FunctionRef,
    HandlerInfo,
    Job,
    JobFinished,
    JobRow,
    PipeFrameReader,
    RowOutcome,
    StructlogEvent,
    can_send,
    framed,
    read_jobs,
    read_reply,
)


@given(values=st.lists(st.binary(max_size=300), max_size=10), cuts=st.lists(st.integers(1, 50), max_size=40))
def test_frames_come_out_whole_however_they_are_cut(values: list[bytes], cuts: list[int]) -> None:
    data, frames, found = b"".join(map(framed, values)), PipeFrameReader(), []
    for size in [*cuts, len(data)]:
        part, data = data[:size], data[size:]
        found += list(frames.feed(part))
    assert found == [framed(value)[4:] for value in values]


def test_jobs_and_answers_come_back_as_they_were() -> None:
    job = Job(7, 1, [JobRow(1, 2, 3, 0, b"{}", "t", 4, b"1", "trace")], 2.5, at_most_once=True)
    (frame,) = PipeFrameReader().feed(framed([job]))
    assert read_jobs(frame) == [job]
    over = JobFinished(7, 12, retiring=False, ends=[RowOutcome(1, 2, 0, b"null")])
    (frame,) = PipeFrameReader().feed(framed(over))
    assert read_reply(frame) == over


def test_what_msgpack_has_no_form_for_goes_as_its_repr() -> None:
    (frame,) = PipeFrameReader().feed(framed(StructlogEvent("info", {"thing": 1 + 2j})))
    assert read_reply(frame) == StructlogEvent("info", {"thing": "(1+2j)"})


def test_what_no_frame_can_carry_is_known() -> None:
    assert all(map(can_send, (None, 1, 2**64 - 1, "text", [{"a": (1, object())}], {(1, 2): b"x"})))
    endless: list[object] = []
    endless.append(endless)
    assert not any(map(can_send, (2**64, "\udce9", [{"\udce9": 1}], endless)))


def test_the_path_of_a_program_need_not_be_text() -> None:
    ref = FunctionRef("__mp_main__", "work", b"/caf\xe9/odd.py")
    (frame,) = PipeFrameReader().feed(framed([Job(1, 1, [], introduces=HandlerInfo(1, "work", ref, False, None))]))
    (job,) = read_jobs(frame)
    assert job.introduces is not None
    assert job.introduces.ref == ref
    assert ref.what == "the program /caf\\udce9/odd.py"
