"""Runs the samplers on a thread, so that the scheduler core never waits for them."""

import random
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.ports.search import Question, Suggestion
from wsaios.scheduler.search.suggest import suggest


class BackgroundSamplers:
    """Implements `Samplers`. Its thread exists only while there are questions. `wake` is called on that thread."""

    def __init__(self, wake: Callable[[], None], rng: random.Random) -> None:
        self._wake = wake
        self._rng = rng
        self._lock = threading.Lock()
        self._questions: dict[str, Question] = {}
        self._answers: deque[tuple[str, Question, Suggestion]] = deque()
        self._running = False

    def ask(self, goal: str, question: Question) -> None:
        """Queue a question, replacing an earlier one for the same goal."""
        with self._lock:
            self._questions[goal] = question
            if not self._running:
                threading.Thread(target=self._run, name="wsaios-sampler", daemon=True).start()
                self._running = True

    def answers(self) -> list[tuple[str, Question, Suggestion]]:
        """Remove and return the answers that are ready."""
        return [self._answers.popleft() for _ in range(len(self._answers))]

    def _run(self) -> None:
        while True:
            with self._lock:
                if not self._questions:
                    self._running = False
                    return
                goal = next(iter(self._questions))
                question = self._questions.pop(goal)
            self._answers.append((goal, question, self._answer(question)))
            # The scheduler's event loop may have closed in the meantime.
            with suppress(RuntimeError):
                self._wake()

    def _answer(self, question: Question) -> Suggestion:
        try:
            return suggest(question, self._rng)
        except MissingExtra as error:
            return Suggestion("", {}, f'{error}; or use sampler="bandit"')
        except Exception as error:  # noqa: BLE001  # the goal shows the reason, and the other goals continue
            return Suggestion("", {}, f"the sampler failed: {type(error).__name__}: {error}")
