"""Which of the core's optional features have work, so that a step can skip the others."""

import msgspec


class ActiveFeatures(msgspec.Struct):
    """One flag per feature. Whatever gives a feature work sets its flag, and the feature clears it when none is left.

    Attributes:
        workflows: A run is in memory or being loaded, or a signal or event is being matched to waiting steps.
        triggers: A trigger exists.
        goals: A goal is being pursued.
        events: An emitted event waits for delivery, or was delivered in the commit under construction.
        functions: A durable function has a timer, or the commit under construction has a step of
            one, or ends one, or changes one of its children.
    """

    workflows: bool = False
    triggers: bool = False
    goals: bool = False
    events: bool = False
    functions: bool = False
