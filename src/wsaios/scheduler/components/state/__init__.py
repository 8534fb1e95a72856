"""The state component: a key-value store with dotted keys and watchers."""

from wsaios.scheduler.components.state.store import StateStore, WatchFailure

__all__ = ["StateStore", "WatchFailure"]
