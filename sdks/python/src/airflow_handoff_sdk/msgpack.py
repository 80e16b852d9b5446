"""MessagePack without dependencies: all core types, and the timestamp extension.

The faster ``msgpack`` package is used if it is installed. If it fails, this module tries again, because it
supports more types and has more specific errors.
"""

from __future__ import annotations

from struct import Struct
from struct import error as StructError

from airflow_handoff_sdk.errors import WireError

try:
    import msgpack as _package
except ImportError:
    _package = None

TYPE_CHECKING = False
if TYPE_CHECKING:
    from datetime import datetime
    from typing import Any, Callable

_U16, _U32, _U64 = Struct(">H"), Struct(">I"), Struct(">Q")
_I8, _I16, _I32, _I64 = Struct(">b"), Struct(">h"), Struct(">i"), Struct(">q")
_F32, _F64 = Struct(">f"), Struct(">d")
_T96 = Struct(">Iq")
#: The maximum nesting depth of lists and maps.
MAX_DEPTH = 200
_BYTES = tuple(map(bytes, zip(range(256))))


class Ext:
    """An extension value other than a timestamp."""

    __slots__ = ("code", "data")

    def __init__(self, code: int, data: bytes) -> None:
        self.code = code
        self.data = data

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Ext) and (self.code, self.data) == (other.code, other.data)

    def __hash__(self) -> int:
        return hash((self.code, self.data))


def packb(value: Any) -> bytes:
    """Encode a value.

    :raises TypeError: for an unsupported type.
    :raises OverflowError: for an integer outside 64 bits.
    """
    if _package is not None:
        try:
            return _package.packb(value, use_bin_type=True)  # type: ignore[no-any-return]
        except Exception:  # noqa: S110
            pass
    parts: list[bytes] = []
    try:
        _pack(value, parts.append, 0)
    except UnicodeEncodeError as error:
        raise TypeError(f"the string cannot be encoded as UTF-8: {error.object!r}") from error
    return b"".join(parts)


def _pack(value: Any, put: Callable[[bytes], None], depth: int) -> None:
    kind = type(value)
    if kind is str:
        data = value.encode()
        size = len(data)
        if size < 32:
            put(_BYTES[0xA0 | size] + data)
        else:
            put(b"\xd9" + _BYTES[size] if size < 256 else _pack_header(size, 0xA0, 32, 0xDA))
            put(data)
    elif kind is int:
        if -32 <= value < 128:
            put(_BYTES[value & 255])
        else:
            _pack_int(value, put)
    elif value is None:
        put(b"\xc0")
    elif kind is bool:
        put(b"\xc3" if value else b"\xc2")
    elif kind is float:
        put(b"\xcb" + _F64.pack(value))
    else:
        _pack_container(value, put, depth)


def _pack_container(value: Any, put: Callable[[bytes], None], depth: int) -> None:
    if depth > MAX_DEPTH:
        raise TypeError(f"the value is nested deeper than {MAX_DEPTH} levels, or contains itself")
    if isinstance(value, dict):
        put(_pack_header(len(value), 0x80, 16, 0xDE))
        for key, item in value.items():
            _pack(key, put, depth + 1)
            _pack(item, put, depth + 1)
    elif isinstance(value, (list, tuple)):
        put(_pack_header(len(value), 0x90, 16, 0xDC))
        for item in value:
            _pack(item, put, depth + 1)
    elif isinstance(value, (bytes, bytearray, memoryview)):
        _pack_bytes(bytes(value), put)
    else:
        _pack_rare(value, put, depth)


def _pack_rare(value: Any, put: Callable[[bytes], None], depth: int) -> None:
    if isinstance(value, str):
        return _pack(str.__str__(value), put, depth)
    if isinstance(value, int):
        return _pack(int(value), put, depth)
    if isinstance(value, float):
        return put(b"\xcb" + _F64.pack(value))
    if isinstance(value, Ext):
        return _pack_ext(value.code, value.data, put)
    from datetime import datetime

    if isinstance(value, datetime):
        return _pack_ext(-1, _pack_timestamp(value), put)
    raise TypeError(f"cannot encode the type {type(value).__name__}: {value!r}")


def _pack_header(size: int, fix: int, limit: int, wide: int) -> bytes:
    if size < limit:
        return _BYTES[fix | size]
    if size <= 0xFFFF:
        return _BYTES[wide] + _U16.pack(size)
    if size > 0xFFFFFFFF:
        raise OverflowError(f"{size} items exceed the limit of 4294967295")
    return _BYTES[wide + 1] + _U32.pack(size)


def _pack_bytes(data: bytes, put: Callable[[bytes], None]) -> None:
    size = len(data)
    if size < 256:
        put(b"\xc4" + _BYTES[size])
    elif size <= 0xFFFF:
        put(b"\xc5" + _U16.pack(size))
    else:
        put(b"\xc6" + _U32.pack(size))
    put(data)


def _pack_int(value: int, put: Callable[[bytes], None]) -> None:
    if value >= 0:
        if value <= 0xFF:
            put(b"\xcc" + _BYTES[value])
        elif value <= 0xFFFF:
            put(b"\xcd" + _U16.pack(value))
        elif value <= 0xFFFFFFFF:
            put(b"\xce" + _U32.pack(value))
        elif value <= 0xFFFFFFFFFFFFFFFF:
            put(b"\xcf" + _U64.pack(value))
        else:
            raise OverflowError(f"an integer of more than 64 bits: {value}")
    elif value >= -0x80:
        put(b"\xd0" + _I8.pack(value))
    elif value >= -0x8000:
        put(b"\xd1" + _I16.pack(value))
    elif value >= -0x80000000:
        put(b"\xd2" + _I32.pack(value))
    elif value >= -0x8000000000000000:
        put(b"\xd3" + _I64.pack(value))
    else:
        raise OverflowError(f"an integer of more than 64 bits: {value}")


def _pack_ext(code: int, data: bytes, put: Callable[[bytes], None]) -> None:
    size = len(data)
    fixed = {1: b"\xd4", 2: b"\xd5", 4: b"\xd6", 8: b"\xd7", 16: b"\xd8"}.get(size)
    if fixed:
        put(fixed)
    elif size < 256:
        put(b"\xc7" + _BYTES[size])
    elif size <= 0xFFFF:
        put(b"\xc8" + _U16.pack(size))
    else:
        put(b"\xc9" + _U32.pack(size))
    put(_I8.pack(code) + data)


def _pack_timestamp(value: datetime) -> bytes:
    from datetime import datetime, timezone

    if value.utcoffset() is None:
        raise TypeError(f"expected a datetime with a time zone, got {value!r}")
    delta = value - datetime(1970, 1, 1, tzinfo=timezone.utc)
    seconds = delta.days * 86400 + delta.seconds
    nanoseconds = delta.microseconds * 1000
    if 0 <= seconds < 1 << 34:
        if not nanoseconds and seconds <= 0xFFFFFFFF:
            return _U32.pack(seconds)
        return _U64.pack(nanoseconds << 34 | seconds)
    return _T96.pack(nanoseconds, seconds)


def unpackb(data: bytes, offset: int = 0, end: int | None = None) -> Any:
    """Decode ``data[at:end]``, which must contain exactly one value.

    :raises WireError: with the offset of the invalid data.
    """
    size = len(data) if end is None else end
    if _package is not None:
        try:
            return _package.unpackb(
                memoryview(data)[offset:size], ext_hook=Ext, raw=False, strict_map_key=False, timestamp=3
            )
        except Exception:  # noqa: S110
            pass
    try:
        value, found = _unpack(data, offset, 0)
    except (IndexError, StructError) as error:
        raise WireError(f"the MessagePack data is truncated after {size} bytes") from error
    except UnicodeDecodeError as error:
        raise WireError(f"a string is not valid UTF-8: {error}") from error
    if found != size:
        raise WireError(f"the value ends at offset {found}, but the data has {size} bytes")
    return value


_NUMBERS = {
    0xCA: (_F32, 4), 0xCB: (_F64, 8), 0xCC: (Struct(">B"), 1), 0xCD: (_U16, 2), 0xCE: (_U32, 4),
    0xCF: (_U64, 8), 0xD0: (_I8, 1), 0xD1: (_I16, 2), 0xD2: (_I32, 4), 0xD3: (_I64, 8),
}  # fmt: skip
_WIDTHS = {0: (Struct(">B"), 1), 1: (_U16, 2), 2: (_U32, 4)}


def _unpack(data: bytes, offset: int, depth: int) -> tuple[Any, int]:
    """Return the value at an offset and its end offset, which is beyond the data if it is truncated."""
    byte = data[offset]
    offset += 1
    if byte < 0x80:
        return byte, offset
    if byte < 0x90:
        return _unpack_map(data, offset, byte & 15, depth)
    if byte < 0xA0:
        return _unpack_array(data, offset, byte & 15, depth)
    if byte < 0xC0:
        end = offset + byte - 0xA0
        return data[offset:end].decode(), end
    if byte == 0xC0:
        return None, offset
    if byte in _NUMBERS:
        layout, width = _NUMBERS[byte]
        return layout.unpack_from(data, offset)[0], offset + width
    if byte in (0xC2, 0xC3):
        return byte == 0xC3, offset
    if byte >= 0xE0:
        return byte - 256, offset
    if byte == 0xC1:
        raise WireError(f"invalid marker c1 at offset {offset - 1}")
    return _unpack_sized(data, offset, byte, depth)


def _unpack_sized(data: bytes, offset: int, byte: int, depth: int) -> tuple[Any, int]:
    if 0xD4 <= byte <= 0xD8:
        return _unpack_ext(data, offset, 1 << (byte - 0xD4))
    base = next(b for b in (0xDE, 0xDC, 0xD9, 0xC7, 0xC4) if byte >= b)
    layout, width = _WIDTHS[byte - base + (1 if base >= 0xDC else 0)]
    size = layout.unpack_from(data, offset)[0]
    offset += width
    if base == 0xD9:
        return data[offset : offset + size].decode(), offset + size
    if base == 0xC4:
        return data[offset : offset + size], offset + size
    if base == 0xC7:
        return _unpack_ext(data, offset, size)
    return (
        _unpack_map(data, offset, size, depth) if base == 0xDE else _unpack_array(data, offset, size, depth)
    )


def _unpack_array(data: bytes, offset: int, size: int, depth: int) -> tuple[list[Any], int]:
    if depth > MAX_DEPTH:
        raise WireError(f"nested deeper than {MAX_DEPTH} levels at offset {offset}")
    items = []
    for _ in range(size):
        item, offset = _unpack(data, offset, depth + 1)
        items.append(item)
    return items, offset


def _unpack_map(data: bytes, offset: int, size: int, depth: int) -> tuple[dict[Any, Any], int]:
    if depth > MAX_DEPTH:
        raise WireError(f"nested deeper than {MAX_DEPTH} levels at offset {offset}")
    items = {}
    for _ in range(size):
        start = offset
        byte = data[offset]
        if 0xA0 <= byte < 0xC0:  # inlined for speed, because nearly all keys are short strings
            offset += byte - 0x9F
            key: Any = data[start + 1 : offset].decode()
        else:
            key, offset = _unpack(data, offset, depth + 1)
        value, offset = _unpack(data, offset, depth + 1)
        try:
            items[key] = value
        except TypeError as error:
            raise WireError(f"unhashable map key at offset {start}") from error
    return items, offset


def _unpack_ext(data: bytes, offset: int, size: int) -> tuple[Any, int]:
    code = _I8.unpack_from(data, offset)[0]
    body = data[offset + 1 : offset + 1 + size]
    return (_unpack_timestamp(body, offset) if code == -1 else Ext(code, body)), offset + 1 + size


def _unpack_timestamp(body: bytes, offset: int) -> datetime:
    from datetime import datetime, timedelta, timezone

    if len(body) == 4:
        seconds, nanoseconds = _U32.unpack(body)[0], 0
    elif len(body) == 8:
        both = _U64.unpack(body)[0]
        seconds, nanoseconds = both & 0x3FFFFFFFF, both >> 34
    elif len(body) == 12:
        nanoseconds, seconds = _T96.unpack(body)
    else:
        raise WireError(f"invalid timestamp of {len(body)} bytes at offset {offset}")
    epoch = datetime(1970, 1, 1, tzinfo=timezone.utc)
    try:
        return epoch + timedelta(seconds=seconds, microseconds=nanoseconds // 1000)
    except OverflowError as error:
        raise WireError(f"the timestamp at offset {offset} is outside the years 1 to 9999") from error
