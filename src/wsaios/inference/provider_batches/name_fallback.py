"""Find out how a gateway's batch API takes a model's name, as `ModelNameFallback` does for direct calls."""

from enum import Enum, auto
from typing import cast
from weakref import WeakKeyDictionary

from wsaios.engines.provider.classify import KEY_REFUSALS
from wsaios.inference.openai.model import OpenAiModel
from wsaios.inference.openai.name_fallback import lacks_route_or_model, may_need_other_reading
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.errors import ModelUnavailable
from wsaios.kernel.ports.log import Log
from wsaios.kernel.providers.provider_batch import Job


class _Choice(Enum):
    """How far the search has come for one model. It tries the usual reading first, and each reading only once."""

    TRYING_USUAL = auto()
    TRYING_AS_WRITTEN = auto()
    USUAL = auto()
    AS_WRITTEN = auto()


class BatchNameFallback:
    """The reading in use for each model, as the `OpenAiModel` that has its endpoints and adapters."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._choices = WeakKeyDictionary[ServedModel, _Choice]()

    def of(self, model: ServedModel) -> OpenAiModel:
        """Return the reading under which a model's next rows are sent."""
        usual = _usual_reading(model)
        is_as_written = self._choice(model) in {_Choice.TRYING_AS_WRITTEN, _Choice.AS_WRITTEN}
        return usual.as_written if usual.as_written is not None and is_as_written else usual

    def of_job(self, model: ServedModel, job: Job) -> OpenAiModel:
        """Return the reading under which a job was sent, perhaps by another process."""
        usual = _usual_reading(model)
        if usual.as_written is None or job.endpoint is None:
            return self.of(model)
        # The choice of this process says nothing about a job that another one sent, so the stored job decides.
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
        usual = _usual_reading(model)
        if usual.as_written is None:
            return False
        if reading is usual:
            if not _speaks_against_usual(error, usual):
                return False
            self._try_as_written(model)
        else:
            if not _speaks_against_as_written(error):
                return False
            self._return_to_usual(model, error)
        # The error of another job may have changed the choice already, and these rows must follow it too.
        return self.of(model) is not reading

    def _choice(self, model: ServedModel) -> _Choice:
        return self._choices.get(model, _Choice.TRYING_USUAL)

    def _try_as_written(self, model: ServedModel) -> None:
        # A reading that has worked is the right one, so its error has another cause.
        if self._choice(model) == _Choice.TRYING_USUAL and not _usual_reading(model).has_worked():
            self._choices[model] = _Choice.TRYING_AS_WRITTEN

    def _return_to_usual(self, model: ServedModel, error: Exception) -> None:
        if self._choice(model) == _Choice.TRYING_AS_WRITTEN:
            # If the server has neither, the error about the usual reading decides what follows.
            self._choices[model] = _Choice.USUAL
            message = "the batch API does not take the model's name as written either"
            self._log.warning(message, model=model.name, reason=str(error))


def _usual_reading(model: ServedModel) -> OpenAiModel:
    return cast("OpenAiModel", model.backend)


def _speaks_against_usual(error: Exception, usual: OpenAiModel) -> bool:
    """Return whether an error under the usual reading may mean that the server needs the other one."""
    lacks_key = isinstance(error, ModelUnavailable)
    return lacks_key or may_need_other_reading(error, usual.may_lack_key)


def _speaks_against_as_written(error: Exception) -> bool:
    """Return whether an error shows that the server does not take the declaration as it is written."""
    lacks_key = isinstance(error, ModelUnavailable)
    refuses_key = getattr(error, "status_code", 0) in KEY_REFUSALS
    return lacks_key or refuses_key or lacks_route_or_model(error)
