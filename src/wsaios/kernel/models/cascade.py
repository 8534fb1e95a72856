"""What is stored about a cascade: a batch in which a cheap model answers first, and its confident answers are kept."""

from collections.abc import Container, Iterator
from typing import Final, Literal

import msgspec

from wsaios.kernel.costs.usage import BILLION, Spend, format_money
from wsaios.kernel.message import joined, option
from wsaios.kernel.storage.batch_meta import Meta

AGREEMENT: Final = 0.95
CONFIDENCE: Final = 0.9
WAITS: Final = "waiting for its batch to choose between the cheap and the expensive model"
Phase = Literal["starting", "pilot", "learning", "scoring", "sampling", "decided"]
TrainingRole = Literal["", "reused", "random", "unsure", "likely"]
_SUGGESTED_RECALL: Final = 0.9
_NAMED_LABELS: Final = 3


class Place:
    """Where a row of a cascade is. A row that has finished keeps its last place."""

    HELD: Final = 0
    CHEAP: Final = 1
    EXPENSIVE: Final = 2
    KEPT: Final = 3


class CascadeRow(msgspec.Struct, array_like=True, gc=False):
    """The part of a task's body that belongs to its cascade.

    Attributes:
        asked: Whether the cheap model has answered the row, or has failed to.
        score: The log probability or the margin of the cheap answer; None if there is none that could be kept.
        answer: That answer as JSON, until it has been kept or compared.
        agrees: Whether it equals the expensive model's answer; None until both are known.
        tokens, nanocost: What the cheap model has used for the row.
        error: Why the cheap model gave no answer with a score, if the cause may apply to all rows.
        training: Why a classifier is trained on the row; empty if it is not.
        label: The expensive model's label, once it has given one.
        key: Decides the row's place in the random orders. It is a hash of what the row sends, so that a later batch
            draws the same rows. If it is 0, as in the batches of earlier releases, the row's id decides.
        answered: Whether an earlier batch has the expensive model's answer.
        cheap_label: The cheap model's label, once the expensive model has given its own.
        confirms: Whether the row went to the expensive model for its cheap label, and so is not part of the sample.
    """

    place: int = Place.HELD
    asked: bool = False
    score: float | None = None
    answer: str = ""
    agrees: bool | None = None
    tokens: int = 0
    nanocost: int = 0
    error: str = ""
    training: TrainingRole = ""
    label: str = ""
    key: int = 0
    answered: bool = False
    cheap_label: str = ""
    confirms: bool = False


class RareLabel(msgspec.Struct, frozen=True):
    """A label that `rows` rows have got, while the promised agreement allows `missing` more to have lost it."""

    label: str
    rows: int
    missing: int


class Cascade(msgspec.Struct):
    """The progress of a cascade, stored by the commits that move its rows.

    Attributes:
        seed: Fixes the order in which rows are sampled, together with their keys. Only earlier releases varied it.
        held: The unfinished rows that are at neither model.
        cutoff: Once decided, the score and id of the last row that keeps its cheap answer; None if none does.
        abandoned: Why the cheap model was not used after the pilot.
        asked, kept: The rows that the cheap model was asked for, and those that have kept its answer.
        sampled, agreed: The rows that both models answered before the decision, and those with equal answers.
        cheap_nanocost: What the cheap model has cost.
        kept_tokens, compared_tokens: Its tokens for the kept rows, and for those that both models answered.
        compared_nanocost: What the expensive model has cost for the latter.
        online_nanocost: In a batch that uses the provider's batch API, what the online sample has cost extra.
        cheap_unpriced: Whether the cost of a cheap call is unknown.
        usd: Whether the expensive model's cost is known to be in US dollars.
        spellings: How the expensive model spells its short answers, by their trimmed and case-folded form.
        reused: The rows that take no part, because they have reused an answer of the expensive model.
        learns: Whether the cheap model gives vectors, from which a classifier learns the labels.
        trained: The rows that the expensive model has answered for that classifier.
        confirmed: The rows that it has answered because their cheap label has a target for recall.
        labels: The rows that have got each label for good. None without labels, or if an earlier release began it.
        most_wrong: Once decided, how many kept answers the agreement allows to be wrong.
    """

    seed: int
    phase: Phase = "starting"
    held: int = 0
    cutoff: tuple[float, int] | None = None
    abandoned: str = ""
    asked: int = 0
    kept: int = 0
    sampled: int = 0
    agreed: int = 0
    cheap_nanocost: int = 0
    kept_tokens: int = 0
    compared_tokens: int = 0
    compared_nanocost: int = 0
    online_nanocost: int = 0
    cheap_unpriced: bool = False
    usd: bool = False
    spellings: dict[str, str] = {}
    reused: int = 0
    learns: bool = False
    trained: int = 0
    confirmed: int = 0
    labels: dict[str, int] | None = None
    most_wrong: int = 0

    def count(self, label: str) -> None:
        """Count a row's final label."""
        if self.labels is not None and label in self.labels:
            self.labels[label] += 1

    def rare_labels(self, promised: Container[str]) -> list[RareLabel]:
        """Return the labels that the allowed errors could take most rows from, rarest first, unless `promised`."""
        missing = min(self.most_wrong, self.kept)
        counts = sorted((self.labels or {}).items(), key=lambda label_count: label_count[1])
        rare = (RareLabel(label, rows, missing) for label, rows in counts if missing > rows / 2)
        return [rare_label for rare_label in rare if rare_label.label not in promised]

    def tokens_of(self, row: CascadeRow) -> int:
        """Return a row's weight in the estimate of the savings. Not every embedding model counts tokens."""
        return 1 if self.learns else row.tokens

    def compare_costs(self, row: CascadeRow, spend: Spend) -> None:
        """Note what the expensive model has cost for a row. `spend` is that of both models."""
        if self.tokens_of(row) and spend.nanocost > row.nanocost:
            self.compared_tokens += self.tokens_of(row)
            self.compared_nanocost += spend.nanocost - row.nanocost
            self.usd = spend.nanodollars == spend.nanocost

    def expensive_nanocost(self, tokens: int) -> float | None:
        """Estimate the expensive model's cost for rows that took the cheap one this many tokens; None if unknown."""
        return self.compared_nanocost * tokens / self.compared_tokens if self.compared_nanocost else None


class CascadeView(msgspec.Struct, frozen=True):
    """What the cheap model of a batch has done so far.

    Attributes:
        phase: ``starting``; ``pilot`` while a few rows are tried; ``learning`` while a classifier is trained;
            ``scoring`` while the cheap model answers the others; ``sampling`` while both models are compared; then
            ``decided``.
        asked, kept: The rows that the cheap model was asked for, and those that have kept its answer.
        sampled, agreed: The sampled rows that both models answered, and those with equal answers.
        cheap_cost: What the cheap model has cost; None if it has no price.
        saved: What the kept rows would have cost with the expensive model, less `cheap_cost`. It is an estimate, can be
            negative, and is None if the expensive model has no price.
        usd: Whether both amounts are known to be in US dollars.
        abandoned: Why the cheap model was not used after the pilot; otherwise empty.
        trained: If the cheap model is an embedding model, the rows whose answers its classifier has learned from.
        recall: By label, the share of the expensive model's rows with that label that is promised to get it.
        confirmed: The rows that the expensive model has answered because the cheap one gave them such a label.
        rare_labels: Once the batch has finished, the other labels of which most rows may be lost, rarest first.
    """

    cheap_model: str
    agreement: float
    confidence: float
    phase: str = "starting"
    asked: int = 0
    kept: int = 0
    sampled: int = 0
    agreed: int = 0
    cheap_cost: float | None = None
    saved: float | None = None
    usd: bool = False
    abandoned: str = ""
    trained: int = 0
    recall: dict[str, float] = {}
    confirmed: int = 0
    rare_labels: list[RareLabel] = []


def cascade_of(meta: Meta) -> Cascade | None:
    """Return the progress of a batch's cascade, to be changed in place; None if none has begun."""
    cascade = meta.get("cascade")
    if cascade is not None and type(cascade) is not Cascade:
        cascade = meta["cascade"] = msgspec.convert(cascade, Cascade)
    return cascade


def is_held(row: CascadeRow | None) -> bool:
    """Return whether a task, given the `cascade` of its body, waits for its cascade."""
    return row is not None and row.place == Place.HELD


def is_kept(row: CascadeRow | None) -> bool:
    """Return whether a task, given the `cascade` of its body, has kept the answer of a cheap model."""
    return row is not None and row.place == Place.KEPT


def view_of(promise: CascadeView, cascade: Cascade | None, *, finished: bool) -> CascadeView:
    """Return the public form of a cascade. `promise` has only the batch's options."""
    if cascade is None:
        return promise
    avoided = cascade.expensive_nanocost(cascade.kept_tokens)
    if not cascade.kept and (cascade.cheap_nanocost or cascade.online_nanocost):
        avoided = 0
    return msgspec.structs.replace(
        promise,
        phase=cascade.phase,
        asked=cascade.asked,
        kept=cascade.kept,
        sampled=cascade.sampled,
        agreed=cascade.agreed,
        cheap_cost=None if cascade.cheap_unpriced else cascade.cheap_nanocost / BILLION,
        saved=None if avoided is None else round(avoided - cascade.cheap_nanocost - cascade.online_nanocost) / BILLION,
        usd=cascade.usd,
        abandoned=cascade.abandoned,
        trained=cascade.trained,
        confirmed=cascade.confirmed,
        rare_labels=cascade.rare_labels(promise.recall) if finished else [],
    )


def cascade_status(view: CascadeView) -> str:
    """Return one line that says how far a cascade has got."""
    counts = f"{view.asked:,} asked, {view.agreed:,} of {view.sampled:,} sampled agree, {view.kept:,} kept"
    counts += f", {view.trained:,} learned from" if view.trained else ""
    state = f"dropped, because {view.abandoned}" if view.abandoned else view.phase
    return f"{view.cheap_model} ({state}): {counts}"


def describe_cascade(view: CascadeView, rows: int) -> Iterator[str]:
    """Yield the lines of a summary, for a finished batch of this many rows."""
    cheap = view.cheap_model
    if view.kept:
        share = f"{view.kept:,} of {rows:,} rows, so {view.kept / rows:.0%} of the expensive calls were avoided"
        yield f"cheap model: {cheap} answered {share}"
        promise = f"at least {view.agreement * 100:g}% of all answers equal the expensive model's"
        for label, recall in view.recall.items():
            promise += f", and at least {recall * 100:g}% of the rows that it would call {label} have that label"
        yield f"guarantee: with a confidence of {view.confidence * 100:g}%, {promise}"
    elif not view.asked:
        yield f"cheap model: {cheap} was not needed"
        return
    elif view.abandoned:
        tried = view.trained or view.asked
        yield f"cheap model: {cheap} was dropped after {tried:,} of {rows:,} rows, because {view.abandoned}"
    elif view.recall:
        yield f"cheap model: no answer of {cheap} was kept, because the sample could not show the recall and agreement"
    else:
        yield f"cheap model: no answer of {cheap} was kept, because the sample was too small or agreed too rarely"
    if view.trained and not view.abandoned:
        yield f"training: a classifier on its vectors learned from {view.trained:,} answers of the expensive model"
    if view.confirmed:
        yield f"recall: the expensive model checked {view.confirmed:,} of the rows called {' or '.join(view.recall)}"
    if view.sampled:
        agreed = f"{view.agreed:,} of {view.sampled:,} rows ({view.agreed / view.sampled:.0%})"
        yield f"sample: the two models agreed on {agreed}"
    yield _saving(view)


def rare_label_warnings(view: CascadeView | None) -> Iterator[str]:
    """Yield a warning if the promised agreement allows most rows of a label to be lost."""
    if view is not None and (named := view.rare_labels[:_NAMED_LABELS]):
        counts = ", ".join(f"{rare_label.label} ({rare_label.rows:,} found)" for rare_label in named)
        if more := len(view.rare_labels) - len(named):
            counts += f" and {more:,} more"
        which = "rare labels" if named[1:] else "rare label"
        loss = f"an agreement of {view.agreement * 100:g}% allows up to {named[0].missing:,} rows to be missing"
        fix = joined(" or ", (option("recall", _SUGGESTED_RECALL, key=rare_label.label) for rare_label in named))
        cost = "answers are reused, but the promise needs more calls, which can cost nearly all of the saving"
        yield f"{loss} from the {which} {counts}; to prevent that, add " + fix + f" ({cost})"


def _saving(view: CascadeView) -> str:
    def money(cost: float) -> str:
        return format_money(cost, cost if view.usd else 0.0)

    if view.saved is not None and view.saved < 0:
        return f"lost: the batch cost about {money(-view.saved)} more than it would have without {view.cheap_model}"
    if not view.kept:
        return "saved: nothing"
    if view.saved is None:
        return "saved: no amount is known, because the expensive model has no price, or all its answers were reused"
    if view.cheap_cost is None:
        return f"saved: about {money(view.saved)}, before the cost of {view.cheap_model}, which has no price"
    return f"saved: about {money(view.saved)}, after paying {money(view.cheap_cost)} for {view.cheap_model}"
