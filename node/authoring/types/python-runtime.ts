/** The code that every generated Python client contains (SPEC U21). It needs only the standard library of Python. */

export const PYTHON_IMPORTS = `import builtins
import datetime
import http.client
import ipaddress
import json
import math
import re
import struct
import time
import urllib.error
import urllib.parse
import urllib.request
import uuid
from typing import TYPE_CHECKING, Any, Callable, Literal, NoReturn, TypedDict

if TYPE_CHECKING:
    from typing import NotRequired, TypeAlias
`

const VALUES = `
class CallError(Exception):
    """A call that failed. Its name is one of those in docs/reference/signals.md, "Errors of calls"."""

    def __init__(self, name: str, message: str, executed: Literal['no', 'maybe'], retry_after: float | None = None) -> None:
        super().__init__(f'{name}: {message}')
        self.name = name
        self.message = message
        #: 'no' means that the call changed nothing.
        self.executed = executed
        self.retry_after = retry_after


class BigInt(int):
    """An int that the class gets as a bigint. It is needed only where the declared type does not say so."""


class RawDate(float):
    """A date that datetime cannot represent, in milliseconds since 1970. An invalid date is NaN."""


#: The class gets undefined in place of this value, and then uses the default of the parameter.
_OMITTED: Any = object()
#: The default of a required parameter that follows an optional one.
_REQUIRED: Any = object()
_MAX_SAFE_INTEGER = 2**53 - 1
_MAX_DEPTH = 64
_EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)
_MILLISECOND = datetime.timedelta(milliseconds=1)
_KINDS: dict[str, Any] = {
    'any': object,
    'null': type(None),
    'boolean': bool,
    'string': str,
    'bytes': (bytes, bytearray, memoryview),
    'date': (datetime.datetime, RawDate),
}


def _refuse(problem: str) -> NoReturn:
    raise CallError('Malformed', f'{problem}; the call was not sent', 'no')


def _typed(value: Any, shape: Any, depth: int = 0) -> tuple[Any, int]:
    """Turns int into BigInt and None into undefined where the declared type says so. Also counts the parts that do not fit."""
    kind, *parts = (shape,) if isinstance(shape, str) else shape
    is_number = isinstance(value, (int, float)) and not isinstance(value, (bool, RawDate))
    if kind == 'named':
        return _typed(value, _SHAPES[parts[0]], depth)
    if kind == 'union':
        return min((_typed(value, one, depth) for one in parts), key=lambda found: found[1], default=(value, _MISFIT))
    if kind == 'literal':
        return value, 0 if value == parts[0] and isinstance(value, bool) == isinstance(parts[0], bool) else _MISFIT
    if kind == 'undefined' and (value is None or value is _OMITTED):
        return _OMITTED, 0
    if kind == 'bigint' and is_number and (isinstance(value, int) or value.is_integer()):
        return BigInt(value), int(isinstance(value, float))
    if kind == 'number' and is_number:
        if isinstance(value, float):
            return value, 0
        is_exact = value.bit_length() < 1024 and float(value) == value
        is_safe = abs(value) <= _MAX_SAFE_INTEGER
        return int(value) if is_safe or not is_exact else float(value), int(isinstance(value, BigInt) or not is_safe)
    if depth < _MAX_DEPTH and kind == 'list' and isinstance(value, (list, tuple)):
        first, others = parts
        items = [_typed(one, first[at] if at < len(first) else others, depth + 1) for at, one in enumerate(value)]
        return [one for one, _ in items], sum(misfits for _, misfits in items)
    if depth < _MAX_DEPTH and kind == 'object' and isinstance(value, dict):
        return _typed_fields(value, parts[0], parts[1], depth + 1)
    return value, 0 if isinstance(value, _KINDS.get(kind, ())) else _MISFIT


#: A value of another kind counts more than any number of parts that could be converted.
_MISFIT = 1 << 32


def _typed_fields(value: dict[Any, Any], shapes: dict[str, Any], others: Any, depth: int) -> tuple[Any, int]:
    # The tag of a union rules out the other members before their fields are visited.
    if any(shape[0] == 'literal' and name in value and value[name] != shape[1] for name, shape in shapes.items()):
        return value, _MISFIT
    fields = {name: _typed(one, shapes.get(name, others), depth) for name, one in value.items()}
    missing = sum(_typed(_OMITTED, shape, depth)[1] > 0 for name, shape in shapes.items() if name not in value)
    return {name: one for name, (one, _) in fields.items()}, missing + sum(min(1, misfits) for _, misfits in fields.values())


class _Encoder:
    """Encodes arguments as CBOR (RFC 8949), and refuses those that would not arrive as they are."""

    def __init__(self) -> None:
        self.output = bytearray()
        #: Whether JSON represents the same value exactly.
        self.fits_json = True

    def value(self, value: Any, path: str, depth: int) -> None:
        if value is None or isinstance(value, bool):
            self.output.append(0xF6 if value is None else 0xF4 + value)
        elif isinstance(value, str):
            self._string(value, path)
        elif isinstance(value, (int, float)) and not isinstance(value, (BigInt, RawDate)) and abs(value) <= _MAX_SAFE_INTEGER:
            self._number(value)
        elif isinstance(value, (list, tuple, dict)):
            self._container(value, path, depth)
        else:
            self.fits_json = False
            self._beyond_json(value, path)

    def _beyond_json(self, value: Any, path: str) -> None:
        if value is _OMITTED:
            self.output.append(0xF7)
        elif isinstance(value, (bytes, bytearray, memoryview)):
            self._sized(2, bytes(value))
        elif isinstance(value, (datetime.datetime, RawDate)):
            self.output += struct.pack('>BBd', 0xC1, 0xFB, _seconds(value, path))
        elif isinstance(value, float):
            self._number(value)
        elif isinstance(value, int):
            magnitude = -1 - value if value < 0 else value
            self.output.append(0xC3 if value < 0 else 0xC2)
            self._sized(2, magnitude.to_bytes((magnitude.bit_length() + 7) // 8, 'big'))
        else:
            _refuse(path + ' is a ' + type(value).__name__ + ', which a call cannot carry')

    def _container(self, value: Any, path: str, depth: int) -> None:
        if depth >= _MAX_DEPTH:
            _refuse(f'an argument contains itself or has more than {_MAX_DEPTH} levels')
        is_dict = isinstance(value, dict)
        self._head(5 if is_dict else 4, len(value))
        for name, field in value.items() if is_dict else enumerate(value):
            if is_dict:
                if not isinstance(name, str) or name == '__proto__':
                    _refuse(f'{path} has the key {name!r}, but keys must be strings other than __proto__')
                self._string(name, path)
            self.value(field, f'{path}.{name}', depth + 1)

    def _string(self, text: str, path: str) -> None:
        if _HALF_OF_PAIR.search(text):
            _refuse(f'{path} contains half of a surrogate pair')
        encoded = text.encode()
        self._sized(3, encoded)

    def _number(self, value: float) -> None:
        if value == 0 and math.copysign(1, value) < 0:
            self.fits_json = False
        if isinstance(value, int) and 0 <= value < 2**32:
            self._head(0, value)
        else:
            self.output += struct.pack('>Bd', 0xFB, value)

    def _sized(self, major: int, content: bytes) -> None:
        self._head(major, len(content))
        self.output += content

    def _head(self, major: int, count: int) -> None:
        self.output += bytes([major * 32 + count]) if count < 24 else struct.pack('>BI', major * 32 + 26, count)


_HALF_OF_PAIR = re.compile('[\\\\ud800-\\\\udfff]')


def _milliseconds(seconds: float) -> int:
    """Rounds as the peer does."""
    exact = seconds * 1000
    return math.floor(exact) + (exact - math.floor(exact) >= 0.5)


def _seconds(date: datetime.datetime | RawDate, path: str) -> float:
    if isinstance(date, RawDate):
        if not math.isnan(date) and (abs(date) > 8.64e15 or _milliseconds(date / 1000) != date):
            _refuse(f'{path} is a date that is too far away')
        return date / 1000
    if date.utcoffset() is None:
        _refuse(f'{path} is a datetime without a time zone (set its tzinfo)')
    milliseconds, rest = divmod(date - _EPOCH, _MILLISECOND)
    if rest:
        _refuse(f'{path} is more precise than a millisecond (use d.replace(microsecond=d.microsecond // 1000 * 1000))')
    return milliseconds / 1000


def _date(seconds: float) -> datetime.datetime | RawDate:
    if math.isnan(seconds):
        return RawDate(seconds)
    try:
        return _EPOCH + _milliseconds(seconds) * _MILLISECOND
    except OverflowError:
        return RawDate(_milliseconds(seconds))


def _decode(content: bytes) -> Any:
    """Decodes the subset of CBOR that peers send. An integer of eight bytes is a bigint, and a large number is a float."""
    at = 0

    def take(length: int) -> bytes:
        nonlocal at
        if length > len(content) - at:
            raise ValueError('the response ends too early')
        at += length
        return content[at - length : at]

    def item() -> Any:
        initial = take(1)[0]
        major, short = divmod(initial, 32)
        head = take(0 if short < 24 else 1 << (short - 24))
        count = short if short < 24 else int.from_bytes(head, 'big')
        if major < 2:
            return (BigInt if short == 27 else int)(count if major == 0 else -1 - count)
        if major < 4:
            return take(count) if major == 2 else take(count).decode()
        if major == 4:
            return [item() for _ in range(count)]
        if major == 5:
            return {item(): item() for _ in range(count)}
        if initial == 0xC1:
            return _date(item())
        if initial in (0xC2, 0xC3):
            magnitude = int.from_bytes(item(), 'big')
            return BigInt(magnitude if initial == 0xC2 else -1 - magnitude)
        if 0xF4 <= initial <= 0xF7:
            return (False, True, None, None)[initial - 0xF4]
        if initial != 0xFB:
            raise ValueError('the response has an unknown item')
        number = struct.unpack('>d', head)[0]
        return int(number) if number.is_integer() and 0 < abs(number) <= _MAX_SAFE_INTEGER else number

    return item()
`

const CALLS = `

_CBOR = 'application/cbor'
#: After these errors another attempt may succeed.
_TRANSIENT = {'Unavailable', 'OutcomeUnknown', 'DeadlineExceeded'}
_PAUSE = 0.25
#: The errors that a peer reports without having executed the call.
_NOT_EXECUTED = __NOT_EXECUTED__


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """Following a redirect would send the call again."""

    def redirect_request(self, *_: Any, **__: Any) -> None:
        return None


def _is_local(url: str) -> bool:
    host = (urllib.parse.urlsplit(url).hostname or '').rstrip('.')
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == 'localhost' or host.endswith('.localhost')
    address = getattr(address, 'ipv4_mapped', None) or address
    return address.is_loopback or address.is_unspecified


class _Client:
    _name: str

    def __init__(
        self,
        url: str,
        timeout: float = 10,
        headers: dict[str, str] | None = None,
        to: dict[str, Any] | str | Callable[[str, list[Any]], dict[str, Any] | str] | None = None,
    ) -> None:
        """
        timeout: the seconds that each call may take, including its retries.
        headers: additional headers for each request.
        to: the peer that responds, as in context.object: 'any', {'peer': ...} or {'group': ..., 'key': ..., 'roster': ...}.
            With a roster, only the member that owns the key responds. Without a roster, the key is only a preference.
            A function gets the name and the arguments of each call, and returns such a dict.
        """
        self._url = url.rstrip('/')
        self._timeout = timeout
        self._headers = {name.lower(): value for name, value in (headers or {}).items()}
        self._to = to
        # Ignore proxy variables for local addresses, because a proxy would connect to its own loopback.
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({} if _is_local(url) else None), _NoRedirects)

    def _call(self, method: str, args: list[Any], repeatable: bool = False, cbor: bool = False) -> Any:
        end = time.monotonic() + self._timeout
        headers, body = self._prepare(method, args)
        may_have_run = False
        while True:
            left = max(0.001, end - time.monotonic())
            try:
                return self._attempt(method, headers, body, cbor, left)
            except CallError as failure:
                pause = _PAUSE if failure.retry_after is None else failure.retry_after
                may_retry = failure.name in _TRANSIENT and (repeatable or failure.executed == 'no')
                if not may_retry or time.monotonic() + pause >= end:
                    if not may_have_run or failure.executed == 'maybe':
                        raise
                    name = 'OutcomeUnknown' if failure.name == 'Unavailable' else failure.name
                    text = f'an earlier attempt may have been executed; the last attempt failed: {failure.message}'
                    raise CallError(name, text, 'maybe', failure.retry_after) from failure
                may_have_run = may_have_run or failure.executed == 'maybe'
            time.sleep(pause)

    def _prepare(self, method: str, given: list[Any]) -> tuple[dict[str, str], bytes]:
        if any(one is _REQUIRED for one in given):
            raise TypeError(f'{method}() is missing a required argument')
        args = _typed(given, _SHAPES.get(method + '()', 'any'))[0]
        while args and args[-1] is _OMITTED:
            args = args[:-1]
        encoder = _Encoder()
        encoder.value(args, 'arguments', 0)
        headers = dict(self._headers)
        to = self._to(method, [None if one is _OMITTED else one for one in given]) if callable(self._to) else self._to
        if isinstance(to, str):
            to = {'peer': to} if to == 'any' else _refuse('"to" is neither a dict nor "any"')
        for name, value in (to or {}).items():
            if name not in ('peer', 'group', 'key', 'roster'):
                _refuse(f'"to" has the unknown field {name}')
            if name == 'key' and (not isinstance(value, str) or _HALF_OF_PAIR.search(value)):
                _refuse('the key is not a valid string')
            if name == 'key' and not re.fullmatch('[!-~]([ -~]*[!-~])?', value):
                headers['upstart-encoded-key'] = "UTF-8''" + urllib.parse.quote(value, safe='')
            elif value is not None:
                headers['upstart-' + name] = value if isinstance(value, str) else str(value)
        kind = 'application/json' if encoder.fits_json else _CBOR
        body = json.dumps(args).encode() if kind == 'application/json' else bytes(encoder.output)
        return {**headers, 'content-type': kind, 'accept': _CBOR, 'upstart-call-id': str(uuid.uuid4())}, body

    def _attempt(self, method: str, headers: dict[str, str], body: bytes, cbor: bool, left: float) -> Any:
        address = f'{self._url}/call/{self._name}/{method}'
        deadline = str(max(1, int(left * 1000)))
        request = urllib.request.Request(address, body, {**headers, 'upstart-deadline': deadline})
        try:
            try:
                # The peer responds in time, unless it is down.
                with self._opener.open(request, timeout=left + 1) as response:
                    if response.headers.get_content_type() == _CBOR:
                        return _decode(response.read())
                    result = json.load(response)
            except urllib.error.HTTPError as error:
                with error:
                    raise _failure(error.code, error.read().decode(errors='replace')) from None
        except (OSError, ValueError, http.client.HTTPException) as error:
            refused = isinstance(getattr(error, 'reason', error), ConnectionRefusedError)
            raise CallError('OutcomeUnknown', f'{address} sent no valid response: {error}', 'no' if refused else 'maybe') from error
        if cbor:
            problem = 'the call was executed, but its result arrived as JSON; let the proxy pass on the header "accept"'
            raise CallError('Unsupported', problem, 'maybe')
        return result


def _failure(status: int, text: str) -> CallError:
    """Only the peer can say that a call was not executed. A proxy may fail after it has passed the call on."""
    try:
        problem = json.loads(text)
    except ValueError:
        problem = None
    if not isinstance(problem, dict):
        problem = {}
    kind, name, detail = problem.get('type'), str(problem.get('title')), problem.get('detail')
    is_of_peer = kind == 'urn:upstart-peer:' + name and problem.get('status') == status
    if not is_of_peer or not isinstance(detail, str):
        return CallError('OutcomeUnknown', f'the response is not from a peer: {status} {text[:200]}', 'maybe')
    is_unexecuted = problem['executed'] == 'no' if 'executed' in problem else name in _NOT_EXECUTED
    pause = problem.get('retryAfterMs')
    return CallError(name, detail, 'no' if is_unexecuted else 'maybe', pause / 1000 if isinstance(pause, (int, float)) else None)
`

export const PYTHON_RUNTIME = VALUES + CALLS
