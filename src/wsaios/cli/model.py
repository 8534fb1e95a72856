"""``wsaios model``: download local models."""

from typing import Annotated

import typer

from wsaios.cli.errors import reporting_errors
from wsaios.cli.options import JsonOption
from wsaios.cli.terminal.output import print_json, print_lines

model = typer.Typer(name="model", help="Download local models.", no_args_is_help=True)


@model.command()
def pull(
    name: Annotated[str, typer.Argument(metavar="NAME", help="all-MiniLM-L6-v2, or hf:NAME for any other model.")],
    *,
    as_json: JsonOption = False,
) -> None:
    """Download a model's missing files from the Hugging Face Hub and check that it loads.

    The files go into the Hugging Face cache; those of the built-in model go into WSAIOS_MODELS if that is set.
    """
    with reporting_errors(as_json=as_json):
        from wsaios.inference import models

        folder = models.pull(name)
        if as_json:
            print_json({"model": name, "folder": str(folder)})
        else:
            print_lines([f"{name} is in {folder}"])
