"""Find the uploaded files that have changed since an actor started. Only Python files make it outdated."""

import os
from contextlib import suppress
from pathlib import Path

from wsaios.config.sections.ray_lane import RayLane
from wsaios.engines.ray.cluster import files_in


def changed_since(lane: RayLane, since_s: float) -> list[str]:
    """List the files of the lane's ``working_dir`` that are newer than a Unix time, unless `revision_of` reads them."""
    working_dir = lane.runtime_env.get("working_dir", ".")
    if "://" in working_dir:
        return []
    own_folder = Path(lane.file).parent.resolve()
    folder = (own_folder / working_dir).resolve()
    names = []
    for path in files_in(folder):
        is_code = path.suffix == ".py" and path.is_relative_to(own_folder)
        is_compared = is_code or path == own_folder / Path(lane.file).name
        with suppress(OSError):
            if not is_compared and path.suffix != ".pyc" and path.stat().st_mtime > since_s:
                names.append(path.relative_to(folder).as_posix())
    return names


def uploaded(names: list[str]) -> list[str]:
    """Return the files that Ray has not excluded from the upload. Run this as a Ray task, which starts in it."""
    return list(filter(os.path.exists, names))
