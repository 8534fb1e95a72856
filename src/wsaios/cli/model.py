"""``wsaios model``: list models, and download local ones."""

from pathlib import Path
from typing import Annotated

import typer

from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.common.options import ConfigOption, JsonOption
from wsaios.cli.terminal.output import plain, print_json, print_lines, print_result, table

model = typer.Typer(name="model", help="List models, and download local ones.", no_args_is_help=True)


@model.command("list")
def list_(config: ConfigOption = None, *, as_json: JsonOption = False) -> None:
    """List the configured and built-in models with their prices, without connecting to any server."""
    with reporting_errors(as_json=as_json):
        from wsaios.config.file import read_config
        from wsaios.inference.serving.listing import list_models

        models = list_models(read_config(config, Path.cwd()))
        if as_json:
            print_json([plain(model) for model in models])
            return
        rows = [(model.name, model.backend, model.runs_on, model.price or "none") for model in models]
        others = "these need no declaration: openai:NAME, anthropic:NAME, system-one:NAME, hf:NAME_OR_FOLDER"
        print_lines([*table(("model", "backend", "runs on", "price"), rows), others])


@model.command()
def pull(
    name: Annotated[
        str,
        typer.Argument(metavar="NAME", help="all-MiniLM-L6-v2, multilingual-MiniLM, or hf:NAME for any other model."),
    ],
    *,
    as_json: JsonOption = False,
) -> None:
    """Download a model's missing files from the Hugging Face Hub and check that it loads.

    Files are saved in the Hugging Face cache. If you set WSAIOS_MODELS, built-in models are saved there instead.
    """
    with reporting_errors(as_json=as_json):
        from wsaios.inference import models

        folder = models.pull(name)
        print_result({"model": name, "folder": str(folder)}, [f"{name} is in {folder}"], as_json=as_json)
