"""The application for ``wsaios serve --app``."""

from tests.integration.scheduler.erasure.shop import build

scheduler = build()
