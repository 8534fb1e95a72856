"""Ledgers of earlier releases record some facts only as the text of a reason, so those texts are a stored format."""

# ruff: noqa: SLF001  # the texts are private, but their wording is not

from wsaios.kernel.providers import provider_batch, stored_response
from wsaios.kernel.tasks import intake, limit
from wsaios.scheduler.core.dispatch import starter
from wsaios.scheduler.core.state import task_table
from wsaios.scheduler.core.tasks import reports, stages
from wsaios.scheduler.core.workflows import risky_steps
from wsaios.scheduler.service.batches import batch_runs


def test_texts_that_are_read_back_from_a_ledger_keep_their_wording():
    assert intake.NOT_ADMITTED == "waits to be taken in by a scheduler"
    assert limit.TOO_MUCH == "raise the limit and resume it, or cancel it"
    assert provider_batch.AT_PROVIDER == "runs in a provider's batch"
    assert stored_response.RESPONSE_LABEL == "Response: "
    assert starter.GAVE_WAY == "gave its slot to work of a higher class"
    assert task_table.PASSED_ON == " succeeded; goes on with "
    assert reports.GIVEN_BACK == "given back before it began"
    assert reports.NOT_PLACED == "it could not be placed"
    assert reports._INTERRUPTED == "its program was interrupted"
    assert stages.DROPPED == "dropped for a newer row"
    assert risky_steps.HELD == "held by degraded mode"
    assert batch_runs._REPLACED_REASON == "replaced by a fresh run"
