"""Say how to install one of the package's extras."""

import sys


def install_command(extra: str) -> str:
    """Return a command that installs the libraries of `extra`, and works in any folder, in sh, cmd and PowerShell.

    The command does not name WSAIOS, which is on no package index: pip could find another package of that name.
    """
    from importlib import metadata  # noqa: PLC0415  # slow to import, and needed only for an error

    try:
        declared = metadata.requires("wsaios") or []
        installer = metadata.distribution("wsaios").read_text("INSTALLER") or ""
    except metadata.PackageNotFoundError:
        declared = []
        installer = ""
    # uv's environments have no pip, so `pip` would install into another Python.
    command = f'uv pip install --python "{sys.executable}" ' if installer.strip() == "uv" else "pip install "
    marker = f"extra == '{extra}'"
    needed = [
        requirement.removesuffix(marker).removesuffix(" and ").rstrip("; ")
        for requirement in declared
        if requirement.endswith(marker)
    ]
    # Without metadata, the source is being run from its clone.
    return command + " ".join(f'"{requirement}"' for requirement in needed or [f".[{extra}]"])
