"""Find the stored answers that a library has rejected. A retry of the task would only replay them."""

from wsaios.engines.invoke.durable.errors import causes


def rejected_steps(error: BaseException, answer_ids: dict[str, object]) -> list[str]:
    """Return the steps whose answers the exception or its causes carry, as instructor's exceptions do.

    Any other exception leaves the answers alone, because they are paid for and may be right.
    """
    rejected = [getattr(answer, "id", None) for cause in causes(error) for answer in _answers_in(cause)]
    steps = []
    # Some servers give all answers the same id. The latest ones are then meant.
    for name, answer_id in reversed(answer_ids.items()):
        if answer_id in rejected:
            rejected.remove(answer_id)
            steps.append(name)
    return steps


def _answers_in(error: BaseException) -> list[object]:
    # Not `getattr`, which raises for an attribute that a step could not store.
    attributes = vars(error)
    if "last_completion" not in attributes:
        return []
    answers = [getattr(attempt, "completion", None) for attempt in attributes.get("failed_attempts") or ()]
    return [answer for answer in answers or [attributes["last_completion"]] if answer is not None]
