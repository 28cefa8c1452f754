from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class LogPosition(_message.Message):
    __slots__ = ("origin", "leaf_index")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    LEAF_INDEX_FIELD_NUMBER: _ClassVar[int]
    origin: str
    leaf_index: int
    def __init__(self, origin: _Optional[str] = ..., leaf_index: _Optional[int] = ...) -> None: ...

class RequestContext(_message.Message):
    __slots__ = ("tool", "artefact", "reason", "ticket", "tool_is_default")
    TOOL_FIELD_NUMBER: _ClassVar[int]
    ARTEFACT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    TOOL_IS_DEFAULT_FIELD_NUMBER: _ClassVar[int]
    tool: str
    artefact: str
    reason: str
    ticket: str
    tool_is_default: bool
    def __init__(self, tool: _Optional[str] = ..., artefact: _Optional[str] = ..., reason: _Optional[str] = ..., ticket: _Optional[str] = ..., tool_is_default: bool = ...) -> None: ...

class ReconciliationFinding(_message.Message):
    __slots__ = ("kind", "token", "key", "count", "text")
    KIND_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    kind: str
    token: str
    key: str
    count: int
    text: str
    def __init__(self, kind: _Optional[str] = ..., token: _Optional[str] = ..., key: _Optional[str] = ..., count: _Optional[int] = ..., text: _Optional[str] = ...) -> None: ...

class Confirmed(_message.Message):
    __slots__ = ("confirmation", "caveat", "staleness")
    CONFIRMATION_FIELD_NUMBER: _ClassVar[int]
    CAVEAT_FIELD_NUMBER: _ClassVar[int]
    STALENESS_FIELD_NUMBER: _ClassVar[int]
    confirmation: Confirmation
    caveat: str
    staleness: str
    def __init__(self, confirmation: _Optional[_Union[Confirmation, _Mapping]] = ..., caveat: _Optional[str] = ..., staleness: _Optional[str] = ...) -> None: ...

class Confirmation(_message.Message):
    __slots__ = ("confirmed", "unconfirmed", "takes_away", "unsent")
    CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    UNCONFIRMED_FIELD_NUMBER: _ClassVar[int]
    TAKES_AWAY_FIELD_NUMBER: _ClassVar[int]
    UNSENT_FIELD_NUMBER: _ClassVar[int]
    confirmed: _containers.RepeatedScalarFieldContainer[str]
    unconfirmed: _containers.RepeatedCompositeFieldContainer[UnconfirmedBroker]
    takes_away: bool
    unsent: str
    def __init__(self, confirmed: _Optional[_Iterable[str]] = ..., unconfirmed: _Optional[_Iterable[_Union[UnconfirmedBroker, _Mapping]]] = ..., takes_away: bool = ..., unsent: _Optional[str] = ...) -> None: ...

class UnconfirmedBroker(_message.Message):
    __slots__ = ("origin", "state", "may_go_on_seconds")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    MAY_GO_ON_SECONDS_FIELD_NUMBER: _ClassVar[int]
    origin: str
    state: str
    may_go_on_seconds: int
    def __init__(self, origin: _Optional[str] = ..., state: _Optional[str] = ..., may_go_on_seconds: _Optional[int] = ...) -> None: ...
