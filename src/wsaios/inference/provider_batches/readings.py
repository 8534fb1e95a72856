"""Find out which reading of a declaration a gateway's batch API takes. `EitherReading` does that for direct calls."""

from enum import Enum, auto
from typing import cast
from weakref import WeakKeyDictionary

from wsaios.engines.provider.classify import KEY_REFUSALS
from wsaios.inference.openai.model import OpenAiModel
from wsaios.inference.openai.readings import lacks_route_or_model, may_need_other_reading
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.errors import ModelUnavailable
from wsaios.kernel.ports.log import Log
from wsaios.kernel.provider_batch import Job


class _Choice(Enum):
    TRYING_USUAL = auto()
    TRYING_AS_WRITTEN = auto()
    USUAL = auto()
    AS_WRITTEN = auto()


class Readings:
    """The reading in use for each model, as the `OpenAiModel` that has its endpoints and adapters."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._choices = WeakKeyDictionary[ServedModel, _Choice]()

    def of(self, model: ServedModel) -> OpenAiModel:
        """Return the reading under which a model's next rows are sent."""
        usual = cast("OpenAiModel", model.backend)
        is_as_written = self._choices.get(model) in {_Choice.TRYING_AS_WRITTEN, _Choice.AS_WRITTEN}
        return usual.as_written if usual.as_written is not None and is_as_written else usual

    def of_job(self, model: ServedModel, job: Job) -> OpenAiModel:
        """Return the reading under which a job was sent, perhaps by another process."""
        usual = cast("OpenAiModel", model.backend)
        if usual.as_written is None or job.endpoint is None:
            return self.of(model)
        is_usual = job.backend == model.config.backend and job.endpoint.get("model") in usual.names
        return usual if is_usual else usual.as_written

    def settle(self, model: ServedModel, reading: OpenAiModel) -> None:
        """Keep to a reading under which a row has been answered."""
        if reading is model.backend:
            self._choices[model] = _Choice.USUAL
        else:
            self._choices[model] = _Choice.AS_WRITTEN
            reading.report_reading()

    def changes_after(self, model: ServedModel, reading: OpenAiModel, error: Exception) -> bool:
        """Return whether the rows that have met `error` under `reading` are to be sent again under the other one."""
        usual = cast("OpenAiModel", model.backend)
        if usual.as_written is None:
            return False
        choice = self._choices.get(model, _Choice.TRYING_USUAL)
        lacks_key = isinstance(error, ModelUnavailable)
        if reading is usual:
            is_lacking = lacks_key or may_need_other_reading(error, usual.may_lack_key)
            if is_lacking and choice == _Choice.TRYING_USUAL and not usual.has_worked():
                self._choices[model] = _Choice.TRYING_AS_WRITTEN
        else:
            is_lacking = lacks_key or lacks_route_or_model(error) or getattr(error, "status_code", 0) in KEY_REFUSALS
            if is_lacking and choice == _Choice.TRYING_AS_WRITTEN:
                # If the server has neither, the error about the usual reading decides what follows.
                self._choices[model] = _Choice.USUAL
                message = "the batch API does not take the model's name as written either"
                self._log.warning(message, model=model.name, reason=str(error))
        return is_lacking and self.of(model) is not reading
