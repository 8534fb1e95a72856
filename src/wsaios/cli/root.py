"""The application with all commands, for the generated reference and for calling it in this process."""

from typing import Final

from wsaios.cli.application import COMMANDS, build_app

app: Final = build_app(COMMANDS)
