from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class StartWorkflowRequest(_message.Message):
    __slots__ = ("workflow_id", "context")
    class ContextEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    WORKFLOW_ID_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    workflow_id: str
    context: _containers.ScalarMap[str, str]
    def __init__(self, workflow_id: _Optional[str] = ..., context: _Optional[_Mapping[str, str]] = ...) -> None: ...

class StartWorkflowResponse(_message.Message):
    __slots__ = ("instance_id", "started_at")
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    instance_id: str
    started_at: int
    def __init__(self, instance_id: _Optional[str] = ..., started_at: _Optional[int] = ...) -> None: ...

class TaskRequest(_message.Message):
    __slots__ = ("task_id", "command")
    class Command(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        WATCH: _ClassVar[TaskRequest.Command]
        CANCEL: _ClassVar[TaskRequest.Command]
        PAUSE: _ClassVar[TaskRequest.Command]
        RESUME: _ClassVar[TaskRequest.Command]
    WATCH: TaskRequest.Command
    CANCEL: TaskRequest.Command
    PAUSE: TaskRequest.Command
    RESUME: TaskRequest.Command
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    command: TaskRequest.Command
    def __init__(self, task_id: _Optional[str] = ..., command: _Optional[_Union[TaskRequest.Command, str]] = ...) -> None: ...

class ProgressUpdate(_message.Message):
    __slots__ = ("task_id", "progress", "state", "ended", "note", "counts", "refusal")
    class CountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    REFUSAL_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    progress: float
    state: str
    ended: bool
    note: str
    counts: _containers.ScalarMap[str, int]
    refusal: str
    def __init__(self, task_id: _Optional[str] = ..., progress: _Optional[float] = ..., state: _Optional[str] = ..., ended: _Optional[bool] = ..., note: _Optional[str] = ..., counts: _Optional[_Mapping[str, int]] = ..., refusal: _Optional[str] = ...) -> None: ...

class SubmitRequest(_message.Message):
    __slots__ = ("handler", "arguments_json", "options_json")
    HANDLER_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_JSON_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_JSON_FIELD_NUMBER: _ClassVar[int]
    handler: str
    arguments_json: str
    options_json: str
    def __init__(self, handler: _Optional[str] = ..., arguments_json: _Optional[str] = ..., options_json: _Optional[str] = ...) -> None: ...

class SubmitResponse(_message.Message):
    __slots__ = ("task_id",)
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    def __init__(self, task_id: _Optional[str] = ...) -> None: ...

class GetRequest(_message.Message):
    __slots__ = ("task_id", "wait_s")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_S_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    wait_s: float
    def __init__(self, task_id: _Optional[str] = ..., wait_s: _Optional[float] = ...) -> None: ...

class GetResponse(_message.Message):
    __slots__ = ("task_id", "progress", "state", "ended", "note", "counts", "result_json", "failure")
    class CountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    RESULT_JSON_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    progress: float
    state: str
    ended: bool
    note: str
    counts: _containers.ScalarMap[str, int]
    result_json: str
    failure: Failure
    def __init__(self, task_id: _Optional[str] = ..., progress: _Optional[float] = ..., state: _Optional[str] = ..., ended: _Optional[bool] = ..., note: _Optional[str] = ..., counts: _Optional[_Mapping[str, int]] = ..., result_json: _Optional[str] = ..., failure: _Optional[_Union[Failure, _Mapping]] = ...) -> None: ...

class Failure(_message.Message):
    __slots__ = ("kind", "message", "traceback")
    KIND_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    TRACEBACK_FIELD_NUMBER: _ClassVar[int]
    kind: str
    message: str
    traceback: str
    def __init__(self, kind: _Optional[str] = ..., message: _Optional[str] = ..., traceback: _Optional[str] = ...) -> None: ...

class CancelRequest(_message.Message):
    __slots__ = ("task_id", "reason")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    reason: str
    def __init__(self, task_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class CancelResponse(_message.Message):
    __slots__ = ("state",)
    STATE_FIELD_NUMBER: _ClassVar[int]
    state: str
    def __init__(self, state: _Optional[str] = ...) -> None: ...
