"""Say how to install one of the package's extras."""


def install_command(extra: str) -> str:
    """Return a pip command for the libraries of `extra`, which works in any folder, in sh, cmd and PowerShell.

    The command does not name WSAIOS, which is on no package index: pip could find another package of that name.
    """
    from importlib import metadata  # noqa: PLC0415  # slow to import, and needed only for an error

    try:
        declared = metadata.requires("wsaios") or []
    except metadata.PackageNotFoundError:
        declared = []
    marker = f"extra == '{extra}'"
    needed = [
        each.removesuffix(marker).removesuffix(" and ").rstrip("; ") for each in declared if each.endswith(marker)
    ]
    # Without metadata, the source is being run from its clone.
    return "pip install " + " ".join(f'"{each}"' for each in needed or [f".[{extra}]"])
