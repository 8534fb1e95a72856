"""`Search`, at the path that the manual shows."""

from wsaios.scheduler.search.standalone import Search

__all__ = ["Search"]
