"""The reasons for which a window is parked."""

from enum import Enum, auto


class Parked(Enum):
    """Why none of a window's tasks can start. Its lane skips the window until the reason ends.

    These are neither stored nor sent. `scheduler/service/inspection/explain.py` turns them into ``waits_for``.

    Attributes:
        NO_HANDLER: Its handler is not registered.
        NO_LANE: Its lane is not registered.
        NO_WORKER: No live worker has the labels and resources that its rows ask for.
        UPLOADING: Its batch has not been sealed yet.
        CANCELLING: Its tasks are being cancelled.
        BATCH_PAUSED: Its batch is paused, by a user or by a stop, for example at its own cap.
        BATCH_STOPPED: Its batch has stopped without pausing, and its remaining rows are being failed.
        OTHER_COMMAND: It is the work of a command that was interrupted, or that this scheduler does not serve.
        DEGRADED_MODE: Degraded mode holds the bulk class.
        STOPPING: The scheduler is stopping, and leaves its tasks to the next leader.
        CASCADE_STARTING: A new cascade is putting its rows on hold.
        LOOKING_UP_ANSWERS: Its first rows are being looked up in the index of answers.
        PROVIDER_BATCH: Its rows go to a provider's batch API.
        PROVIDER_FAILING: Its batch is held because the provider fails.
        NEXT_STAGE_FULL: The queue of the next handler in its chain has no room.
        MODELS_BUSY: Enough rows of its batch are waiting for models, or are about to call one.
        CAP: A cap has no room, counting what running calls have reserved, or its usage is still being loaded.
        QUOTA_USED_UP: Its tenant's quota is used up for the current period.
        CONCURRENCY_KEY: Its concurrency key is taken, or is kept for an earlier task.
        KEPT_SLOTS: The free slots of its lane belong to calls that wait for models.
        LIMIT: A limit has no room.
        FILLING_MICRO_BATCH: Its partial micro-batch waits for more rows.
    """

    NO_HANDLER = auto()
    NO_LANE = auto()
    NO_WORKER = auto()
    UPLOADING = auto()
    CANCELLING = auto()
    BATCH_PAUSED = auto()
    BATCH_STOPPED = auto()
    OTHER_COMMAND = auto()
    DEGRADED_MODE = auto()
    STOPPING = auto()
    CASCADE_STARTING = auto()
    LOOKING_UP_ANSWERS = auto()
    PROVIDER_BATCH = auto()
    PROVIDER_FAILING = auto()
    NEXT_STAGE_FULL = auto()
    MODELS_BUSY = auto()
    CAP = auto()
    QUOTA_USED_UP = auto()
    CONCURRENCY_KEY = auto()
    KEPT_SLOTS = auto()
    LIMIT = auto()
    FILLING_MICRO_BATCH = auto()
