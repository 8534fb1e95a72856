"""Convert paths and the values of pydantic, NumPy and pandas to and from JSON types.

None of these libraries is imported: a value or annotation can only come from one that the user has imported.
"""

import json
import sys
from functools import lru_cache
from typing import Any, Final, get_args, get_origin

import msgspec

from wsaios.kernel.codec.vectors import Vector

_SUBCLASSED: Final[tuple[tuple[type, Any], ...]] = ((str, str.__str__), (int, int.__int__), (float, float.__float__))


def to_builtin(value: Any) -> Any:  # noqa: PLR0911  # one for each kind
    """Return a form of `value` that msgspec can encode. Its items may need converting in turn.

    Raises:
        TypeError: the value has no JSON form.
    """
    kind = type(value)
    if kind is Vector:
        return value.tolist()
    if _is_path_or_url(kind):
        return str(value)
    if is_pydantic_model(kind):
        if hasattr(kind, "model_dump"):
            return value.model_dump(mode="json", by_alias=True, **_dump_options(kind))
        return json.loads(value.json(by_alias=True))
    if _is_from(kind, "numpy", "ndarray", "generic"):
        return _from_numpy(value)
    if kind.__module__.partition(".")[0] == "pandas":
        return _from_pandas(value)
    for base, exact in _SUBCLASSED:
        if isinstance(value, base) and kind is not base:
            return exact(value)
    raise TypeError(f"{kind.__name__} has no JSON form")


def from_builtin(annotation: Any, value: Any) -> Any:
    """Build an instance of `annotation` from its JSON form.

    Raises:
        TypeError, ValueError: the value does not fit, or `can_build` is false for the annotation.
    """
    kind: Any = annotation if isinstance(annotation, type) else get_origin(annotation) or annotation
    if is_pydantic_model(kind):
        # Strict models accept dates and UUIDs as strings only in JSON.
        parse = getattr(kind, "model_validate_json", None) or kind.parse_raw
        return parse(msgspec.json.encode(value))
    if _is_from(kind, "numpy", "ndarray") and isinstance(value, list):
        return sys.modules["numpy"].array(value, dtype=_dtype(annotation))
    if _is_from(kind, "pandas", "DataFrame", "Series") and isinstance(value, list | dict):
        return kind(value)
    if type(value) is scalar_type(kind) or (type(value) is int and scalar_type(kind) is float):
        return kind(value)
    raise TypeError(f"expected {getattr(kind, '__name__', kind)}, got {type(value).__name__}")


def can_build(annotation: Any) -> bool:
    """Return whether `from_builtin` supports the annotation."""
    kind = get_origin(annotation) or annotation
    return is_array_or_table(kind) or is_pydantic_model(kind) or scalar_type(kind) is not None


def scalar_type(kind: Any) -> type | None:
    """Return the JSON type of a path, a URL, a NumPy scalar or a pandas time; None for any other class."""
    if _is_path_or_url(kind):
        return str
    if _is_from(kind, "pandas", "Timestamp", "Timedelta") or _is_from(kind, "numpy", "datetime64", "str_"):
        return str
    names = {"bool_": bool, "integer": int, "floating": float}
    return next((python_type for name, python_type in names.items() if _is_from(kind, "numpy", name)), None)


def is_pydantic_model(kind: Any) -> bool:
    """Return whether `kind` is a model class of pydantic 1 or 2."""
    return isinstance(kind, type) and _is_model_class(kind)


@lru_cache(maxsize=1024)
def _is_model_class(kind: type) -> bool:
    return _is_from(kind, "pydantic.main", "BaseModel") or _is_from(kind, "pydantic.v1.main", "BaseModel")


def is_secret(value: object) -> bool:
    """Return whether this is one of pydantic's secrets, which are written to JSON as asterisks."""
    return hasattr(type(value), "get_secret_value")


def is_array_or_table(kind: Any) -> bool:
    """Return whether `kind` is NumPy's array, or a data frame or series of pandas."""
    return _is_from(kind, "numpy", "ndarray") or _is_from(kind, "pandas", "DataFrame", "Series")


def _is_path_or_url(kind: Any) -> bool:
    return _is_from(kind, "pathlib", "PurePath") or _is_from(kind, "pydantic.networks", "AnyUrl")


def _is_from(kind: Any, module: str, *names: str) -> bool:
    loaded = sys.modules.get(module)
    if loaded is None or not isinstance(kind, type):
        return False
    # Another thread may still be importing the module.
    return issubclass(kind, tuple(getattr(loaded, name, ()) for name in names))


def _dump_options(kind: Any) -> dict[str, bool]:
    # A model that forbids extra fields could not be rebuilt from a dump with its computed fields.
    return {"round_trip": kind.model_config.get("extra") == "forbid"}


def _from_numpy(value: Any) -> Any:
    dtype = value.dtype
    if dtype.kind in "mM" and dtype.name.endswith("[ns]"):
        # `tolist` gives plain integers for nanoseconds.
        value = value.astype(dtype.name.replace("[ns]", "[us]"))
    elif dtype.kind == "f":
        value = value.astype(float)
    elif dtype.kind == "c":
        raise TypeError("complex numbers have no JSON form")
    return value.tolist()


def _from_pandas(value: Any) -> Any:
    pandas = sys.modules["pandas"]
    if value is pandas.NaT or value is pandas.NA:
        return None
    if isinstance(value, pandas.Timestamp):
        return value.isoformat().replace("+00:00", "Z")
    if isinstance(value, pandas.Timedelta):
        return value.to_pytimedelta()
    if isinstance(value, pandas.DataFrame):
        named = value.reset_index() if any(value.index.names) else value
        return named.astype(object).where(named.notna(), None).to_dict("records")
    if isinstance(value, pandas.Series | pandas.Index | pandas.api.extensions.ExtensionArray):
        items = [None if missing else item for item, missing in zip(value.tolist(), value.isna(), strict=True)]
        labels = value.index.tolist() if isinstance(value, pandas.Series) else []
        is_labelled = labels and all(isinstance(label, str) for label in labels) and len(set(labels)) == len(labels)
        return dict(zip(labels, items, strict=True)) if is_labelled else items
    raise TypeError(f"{type(value).__name__} has no JSON form")


def _dtype(annotation: Any) -> Any:
    """Return the element type in ``NDArray[numpy.float32]``, or None if the annotation names no concrete one."""
    inner = get_args(get_args(annotation)[-1]) if get_args(annotation) else ()
    return inner[0] if inner and _is_from(inner[0], "numpy", "generic") and not inner[0].__subclasses__() else None
