"""Learn whether a model's server streams well enough for the requests that `Attempt.must_stream`."""

from wsaios.inference.endpoints.failover import Warn
from wsaios.inference.openai.errors import ResponseTimeout
from wsaios.inference.serving.calls import Answer
from wsaios.kernel.ports.engine import Attempt
from wsaios.kernel.ports.model import BrokenOffAnswer, ModelOutput, UnusableAnswer


class StreamSupport:
    """Until one of a model's streams has worked, the last retry of a request asks for a whole response instead."""

    def __init__(self, model: str, warn: Warn) -> None:
        self._model = model
        self._warn = warn
        self._can_stream: bool | None = None

    def should_stream(self, attempt: Attempt) -> bool:
        """Return whether to ask for a stream, even if it is not shown."""
        if self._can_stream is None:
            return attempt.must_stream and not (attempt.last and attempt.number > 1)
        return attempt.must_stream and self._can_stream

    def note_stream(self, answer: Answer) -> Answer:
        """Learn from the answer to a streamed request. Return it, or an error that gets it another attempt."""
        if isinstance(answer, ModelOutput):
            self._can_stream = True
        elif not self._can_stream and isinstance(answer, UnusableAnswer) and answer.paid is None:
            return BrokenOffAnswer(f"the stream could not be read: {answer}")
        return answer

    def note_response(self, answer: Answer) -> Answer:
        """Do the same for a request that was sent unstreamed, although its client had asked for a stream."""
        if isinstance(answer, ModelOutput) and self._can_stream is None:
            self._can_stream = False
            self._warn("this model's streams have failed, so it is now asked for whole responses", model=self._model)
        elif isinstance(answer, ResponseTimeout):
            if self._can_stream is False:
                self._can_stream = None
            else:
                # As an outage, this last attempt would be paid for again and again.
                return BrokenOffAnswer(f"its streams have failed, and {answer}")
        return answer
