"""Locate and download the files of the model all-MiniLM-L6-v2."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import MissingExtra, ModelUnavailable

MINILM: Final = "all-MiniLM-L6-v2"
MINILM_EXTRA: Final = "embeddings"
MINILM_WEIGHTS: Final = f"wsaios model pull {MINILM}"
MODELS: Final = "WSAIOS_MODELS"
"""The environment variable that names a folder with one subfolder per model."""
_REPOSITORY: Final = f"sentence-transformers/{MINILM}"
_REVISION: Final = "1110a243fdf4706b3f48f1d95db1a4f5529b4d41"
_FILES: Final = ("config.json", "tokenizer.json", "model.safetensors")
_LFS_POINTER: Final = b"version https://git-lfs.github.com/spec/"


def minilm_folder(*, pull: bool = False) -> Path:
    """Return the folder with the weights and tokenizer: in WSAIOS_MODELS if set, else in the Hugging Face Hub cache.

    With `pull`, download any missing files (90 MB in total). Without it, the network is not used.

    Raises:
        ModelUnavailable: a file is missing or could not be downloaded.
        MissingExtra: huggingface_hub is not installed.
    """
    own = Path(os.environ[MODELS]).expanduser() / MINILM if os.environ.get(MODELS) else None
    files = [_file(name, own, pull=pull) for name in _FILES]
    return files[0].parent


def load_failure(folder: Path, file: str, error: Exception) -> ModelUnavailable:
    """Build the error for a model in `folder` that failed to load. `file` is the file being read, or empty."""
    for name in _FILES:
        with suppress(OSError), (folder / name).open("rb") as content:
            if content.read(len(_LFS_POINTER)) == _LFS_POINTER:
                remedy = f"run `git lfs pull` in that folder, or delete the file and run: {MINILM_WEIGHTS}"
                return ModelUnavailable(MINILM, f"{folder / name} is only a Git LFS pointer; {remedy}")
    remedy = f"if the download is damaged, delete {download_of(folder, file)} and run: {MINILM_WEIGHTS}"
    return ModelUnavailable(MINILM, f"cannot load {folder / file} ({type(error).__name__}: {error}); {remedy}")


def download_of(folder: Path, file: str = "") -> Path:
    """Return what to delete so that a `file` in the model's folder, or the whole model, is downloaded again."""
    # A snapshot in the hub's cache holds only links, so deleting it would keep the damaged content.
    return folder.parents[1] if folder.parent.name == "snapshots" else folder / file


def _file(name: str, own: Path | None, *, pull: bool) -> Path:
    if own is not None and (own / name).is_file():
        return own / name
    try:
        from huggingface_hub import hf_hub_download, try_to_load_from_cache  # noqa: PLC0415  # needs an optional extra
    except ModuleNotFoundError as error:
        raise MissingExtra("huggingface_hub, which downloads models,", MINILM_EXTRA, MINILM_WEIGHTS) from error
    if own is None and isinstance(cached := try_to_load_from_cache(_REPOSITORY, name, revision=_REVISION), str):
        return Path(cached)
    if not pull:
        raise ModelUnavailable(MINILM, f"{name} is not in {own or 'the Hugging Face cache'}; run: {MINILM_WEIGHTS}")
    try:
        return Path(hf_hub_download(_REPOSITORY, name, revision=_REVISION, local_dir=own))
    except Exception as error:
        by_hand = f"put {', '.join(_FILES)} from {_REPOSITORY} into FOLDER/{MINILM} and set {MODELS}=FOLDER"
        raise ModelUnavailable(MINILM, f"{name} could not be downloaded ({error}); try again, or {by_hand}") from error
