"""Find the stored answers that a library has rejected. A retry of the task would only replay them."""

from collections.abc import Iterator


def rejected_steps(error: BaseException, answer_ids: dict[str, object]) -> list[str]:
    """Return the steps whose answers the exception or its causes carry, as instructor's exceptions do.

    Any other exception leaves the answers alone, because they are paid for and may be right.
    """
    rejected = [getattr(answer, "id", None) for cause in _causes(error, set()) for answer in _answers_in(cause)]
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


def _causes(error: BaseException | None, seen: set[int]) -> Iterator[BaseException]:
    if error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
        for cause in (error.__cause__ or error.__context__, *members):
            yield from _causes(cause, seen)
