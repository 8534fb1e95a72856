"""Which entries of the index are offered to a row."""

import pytest

from tests.doubles.ledger import SimLedger
from wsaios.kernel.batches.answer_index import Completion, IndexEntry
from wsaios.scheduler.service.reuse.digests import ModelScope, request_of
from wsaios.scheduler.service.reuse.index import offers_among
from wsaios.scheduler.service.reuse.origins import Origins

OWN_BATCH = 2


def is_offered(*, batch=1, is_cheap=False, **fields):
    origins = Origins(SimLedger().reads(), ModelScope("a", ["model"]), {"open": None})
    own = origins.entry(OWN_BATCH, 20, "model/chat", request_of("why?"))
    candidate = IndexEntry(batch, 10, "model/chat", own.digest, **fields)
    return offers_among([candidate], own, origins, is_cheap=is_cheap) == [candidate]


def test_a_batch_is_offered_only_the_answers_of_other_batches():
    assert is_offered(completion=Completion())
    assert not is_offered(completion=Completion(), batch=OWN_BATCH)


def test_an_entry_with_only_a_score_is_no_answer_for_a_main_model():
    assert not is_offered(completion=Completion(score_only=True))


@pytest.mark.parametrize("data, offered", [(b'{"logprobs": []}', True), (b'"yes"', False)])
def test_a_cheap_model_needs_an_answer_with_logprobs(data, offered):
    assert is_offered(completion=Completion(), data=data, is_cheap=True) == offered


def test_a_row_waits_only_for_a_job_that_is_still_open():
    assert is_offered(job="open")
    assert not is_offered(job="closed")
