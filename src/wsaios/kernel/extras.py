"""Say how to install the package's extras."""

import sys


def install_command(*extras: str) -> str:
    """Return a command that installs the libraries of `extras`, and works in any folder, in sh, cmd and PowerShell.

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
    needed = dict.fromkeys(requirement for extra in extras for requirement in _requirements_of(extra, declared))
    # Without metadata, the source is being run from its clone.
    return command + " ".join(f'"{requirement}"' for requirement in needed or [f".[{','.join(extras)}]"])


def _requirements_of(extra: str, declared: list[str]) -> list[str]:
    marker = f"extra == '{extra}'"
    return [
        requirement.removesuffix(marker).removesuffix(" and ").rstrip("; ")
        for requirement in declared
        if requirement.endswith(marker)
    ]
