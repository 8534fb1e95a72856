"""Turn the fields of a record into a model's arguments, as a batch does with the columns of a row."""

from typing import Any

from wsaios.config.sections.kafka import KafkaConfig, definition_for
from wsaios.definitions.rendering import columns_of, render_row
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.errors import InvalidInput, UnknownHandler
from wsaios.kernel.tasks.task import HandlerSpec
from wsaios.server.access.catalog import Catalog


class UnfitTemplate(Exception):
    """The table has an option that its model does not take, so no record can make a request."""


class RecordTemplate:
    """Applies a table's batch options. It follows the model, which may be added or replaced while the service runs."""

    def __init__(self, config: KafkaConfig, catalog: Catalog) -> None:
        self._config = config
        self._catalog = catalog
        self._has_options = bool(config.batch_options)
        self._spec: HandlerSpec | None = None
        self._definition = BatchDefinition()

    def arguments(self, handler: str, fields: dict[str, Any]) -> dict[str, Any]:
        """Return the arguments for a record. Without batch options, they are its fields.

        Raises:
            InvalidInput: the record lacks a field of the template.
            UnknownHandler, UnfitTemplate: every record would fail.
        """
        if not self._has_options:
            return fields
        spec = self._catalog.spec(handler)
        if spec is None:
            raise UnknownHandler(handler)
        if spec is not self._spec:
            try:
                self._definition = definition_for(self._config, spec)
            except InvalidInput as error:
                raise UnfitTemplate(str(error)) from error
            self._spec = spec
        # A stored row's reserved columns would let a record replace the template.
        return render_row(self._definition, columns_of(fields), handler, spec)
