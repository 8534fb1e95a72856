"""Find tasks by their arguments. There is no index: this reads the arguments of all tasks that the filters select."""

from functools import partial

import msgspec

from wsaios.definitions.credentials import shown_arguments
from wsaios.definitions.rendering import columns_and_arguments, decode_row, split_stored
from wsaios.definitions.search_conditions import Conditions, decode_fields
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.filters import TaskFilter
from wsaios.kernel.ports.ledger import Payload, TaskView
from wsaios.kernel.reports.search_page import SearchPage, merge_pages
from wsaios.kernel.reports.views import Status
from wsaios.kernel.storage import blobs
from wsaios.kernel.tasks.task import MODEL, Codec
from wsaios.kernel.tasks.task_names import NAMED_IN_ARGUMENTS, django_arguments, task_name
from wsaios.scheduler import requests
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.inspection.task_inputs import arguments_json, keeps_arguments
from wsaios.scheduler.service.inspection.task_search import TaskSearch, filters_of
from wsaios.scheduler.service.storage.timed_scan import Scanned, timed_scan


async def search_arguments(inspector: Inspector, request: requests.SearchTasks) -> SearchPage[Status]:
    """Return the matching tasks that a scan finds within its time limit."""
    listing = request.listing
    filters, search = filters_of(listing)
    scanner = _Scanner(inspector, search, Conditions(request.conditions))
    pages = [await timed_scan(partial(scanner.scan, where), "task", listing.after, listing.limit) for where in filters]
    return merge_pages(pages, listing.limit, newest_first=listing.newest_first)


class _Scanner:
    def __init__(self, inspector: Inspector, search: TaskSearch, conditions: Conditions) -> None:
        self._inspector = inspector
        self._search = search
        self._conditions = conditions

    async def scan(self, where: TaskFilter, cursor: int, rows: int) -> Scanned[Status] | None:
        """Check the next `rows` tasks that `where` selects."""
        views = await self._inspector.task_views(where, cursor, rows)
        if not views:
            return None
        payloads = await self._inspector.payloads([view.row.id for view in views if view.payload is None])
        matches = []
        size_bytes = 0
        for view in views:
            if payload := view.payload or payloads.get(view.row.id):
                size_bytes += len(payload.data)
                if await self._has_values(view, payload) and self._is_selected(view, payload):
                    matches.append(view)
        last = views[-1].row
        statuses = await self._inspector.statuses(matches)
        return Scanned(statuses, last.id, last.body.accepted_us, size_bytes, is_end=len(views) < rows)

    def _is_selected(self, view: TaskView, payload: Payload) -> bool:
        handler = view.shard.handler
        has_name = self._search.name in {"", handler, task_name(handler, payload.data)}
        return has_name and self._search.selects(view) and keeps_arguments(view)

    async def _has_values(self, view: TaskView, payload: Payload) -> bool:
        handler = view.shard.handler
        try:
            arguments = _searchable_json(payload)
            if handler in NAMED_IN_ARGUMENTS:
                return self._conditions.match(django_arguments(arguments))
            if handler.startswith(MODEL) or payload.codec == Codec.RAW:
                # Credentials are hidden from readers, so a search must not confirm a guess at one.
                arguments = shown_arguments(await self._with_blobs(view.shard.tenant, arguments))
            fields = decode_fields(arguments)
            if first_arguments := view.row.body.first_arguments:
                fields |= decode_fields(first_arguments)
            return self._conditions.match(fields)
        except msgspec.DecodeError, InvalidInput, RecursionError:
            return False  # its arguments were erased, or are not an object

    async def _with_blobs(self, tenant: str, arguments: bytes) -> bytes:
        """Fill in the long values that are stored separately, unless none of them could match."""
        names = blobs.names_in(arguments, attachments=False)
        may_match_whole = any(blobs.size_of(name) <= self._conditions.size_bytes for name in names)
        if may_match_whole or (names and self._reaches_into_blob(arguments)):
            return await self._inspector.blobs.with_content(tenant, arguments, attachments=False)
        return arguments

    def _reaches_into_blob(self, arguments: bytes) -> bool:
        fields = decode_fields(arguments)
        return any(self._conditions.reaches_into(name) and blobs.MARK in bytes(fields[name]) for name in fields)


def _searchable_json(payload: Payload) -> bytes:
    """Return a task's arguments. A batch that stores its rows has their columns instead of a filled-in prompt."""
    if payload.codec != Codec.RAW:
        return arguments_json(payload)
    row, _ = split_stored(payload.data)
    return msgspec.json.encode(columns_and_arguments(decode_row(row)))
