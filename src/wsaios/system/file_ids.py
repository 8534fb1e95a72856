"""Tell a file from another one that has taken its name."""

from pathlib import Path


def file_id(path: Path, *, follow: bool = True) -> str:
    """Return the file's device and inode, or an empty string if the file is missing."""
    try:
        found = path.stat(follow_symlinks=follow)
    except OSError:
        return ""
    return f"{found.st_dev:x}-{found.st_ino:x}"
