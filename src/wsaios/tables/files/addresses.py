"""Copy the files at an address, such as ``s3://bucket/*.csv``, to this machine with fsspec."""

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from wsaios.kernel.errors import InputError, MissingExtra
from wsaios.tables.files.listing import WILDCARD

_ADDRESS: Final = re.compile(r"([a-z][a-z0-9]+)://", re.IGNORECASE)
_USER: Final = re.compile(r"(?<=://)(?:[^/?]*|[^/?:@]*:(?!\d+[/?]).*)@", re.DOTALL)
_WEB_QUERY: Final = re.compile(r"(https?://[^?#]*)[?#].*", re.IGNORECASE | re.DOTALL)
_STORE_QUERY: Final = re.compile(r"\?[\w.-]+=.*", re.DOTALL)
_WEB: Final = frozenset({"http", "https"})
_PACKAGES: Final = {"s3": "s3fs", "gs": "gcsfs", "gcs": "gcsfs", "hf": "huggingface_hub"}
_NOT_IN_NAMES: Final = re.compile(r'[\\:*?"<>|\0-\x1f]')
_DOWNLOADS: Final = 8
_TIMEOUT_S: Final = 60


def is_address(name: str) -> bool:
    """Return whether a name starts with a scheme, and so is no path."""
    return _ADDRESS.match(name) is not None


def without_credentials(text: str) -> str:
    """Return a text without the user and the password of an address in it, and cut off where its query starts."""
    return _STORE_QUERY.sub("", _WEB_QUERY.sub(r"\1", _USER.sub("", text))) if "://" in text else text


def download(address: str, folder: Path) -> Path:
    """Copy what an address names into `folder`. Return the copy of a single file, or else the folder of the copies.

    Raises:
        InputError: nothing is there, access is denied, or the download fails. No message has credentials.
        MissingExtra: fsspec is not installed.
    """
    name = without_credentials(address)
    scheme = address.partition(":")[0].lower()
    if scheme not in _WEB and name != address:
        raise InputError(name, "", "give the credentials in the environment, as for the store's own tools")
    store = _store(scheme, address, name)
    try:
        if scheme in _WEB:
            parts = urlsplit(name)
            copy = _place(folder, f"{parts.netloc}/{unquote(parts.path).strip('/') or 'index'}")
            store.get_file(address, str(copy))
            return copy
        return _copy_from_store(store, address.partition("://")[2].rstrip("/"), folder)
    except Exception as error:  # noqa: BLE001 - each store has its own errors
        # The error itself may quote a signed address.
        raise InputError(name, "", _reason(error, address)) from None


def _store(scheme: str, address: str, name: str) -> Any:
    if scheme not in _WEB and scheme not in _PACKAGES:
        raise InputError(name, "", "an address must start with s3://, gs://, hf://, https:// or http://")
    try:
        import fsspec  # noqa: PLC0415 - an extra
    except ModuleNotFoundError as error:
        raise MissingExtra("fsspec, which reads addresses,", "addresses") from error
    options: dict[str, Any] = {}
    if scheme in _WEB:
        from aiohttp import ClientTimeout  # noqa: PLC0415 - slow to import

        timeout = ClientTimeout(sock_connect=_TIMEOUT_S, sock_read=_TIMEOUT_S)
        # Encoding a signed address again would break its signature.
        options = {"client_kwargs": {"timeout": timeout, "trust_env": True}, "encoded": "%" in address}
    try:
        return fsspec.filesystem(scheme, skip_instance_cache=True, **options)
    except ImportError as error:
        package = _PACKAGES.get(scheme, "fsspec")
        raise InputError(name, "", f"{scheme}:// needs the package {package}; run: pip install {package}") from error


def _copy_from_store(store: Any, path: str, folder: Path) -> Path:
    # The name of a file that exists is never a pattern.
    if store.isfile(path) or not (WILDCARD.search(path) or store.isdir(path)):
        store.get_file(path, str(copy := _place(folder, path)))
        return copy
    is_folder = not WILDCARD.search(path) or store.isdir(path)
    listing = store.find(path, detail=True) if is_folder else store.glob(path, detail=True)
    names = [name for name, facts in listing.items() if facts["type"] == "file" and not name.endswith("/")]
    copies = {_place(folder, name): name for name in names}
    if not names:
        raise FileNotFoundError
    if len(copies) < len(names):
        raise ValueError("two files differ only in characters that a file's name cannot have")
    with ThreadPoolExecutor(_DOWNLOADS) as pool:
        list(pool.map(store.get_file, names, map(str, copies)))
    start = _place(folder, path if is_folder else WILDCARD.split(path)[0].rpartition("/")[0])
    return start if all(copied.is_relative_to(start) for copied in copies) else folder


def _place(folder: Path, name: str) -> Path:
    """Return the path of a file's copy, which lies in `folder` whatever the name is, and create its parent."""
    parts = (_NOT_IN_NAMES.sub("_", part) if part.strip(". ") else "_" for part in name.split("/") if part)
    path = folder.joinpath(*parts)
    path.parent.mkdir(parents=True, exist_ok=True)
    return path


def _reason(error: Exception, address: str) -> str:
    status = getattr(error, "status", None)
    if isinstance(error, FileNotFoundError):
        return "no file is there, or the credentials do not show it"
    if isinstance(error, PermissionError) or status in {401, 403} or "Credentials" in type(error).__name__:
        return "access is denied; check the key or token"
    if isinstance(status, int):
        return f"the download failed with status {status}"
    cause = without_credentials(str(error).replace(address, without_credentials(address)))
    return f"the download failed: {type(error).__name__}: {cause[:300]}"
