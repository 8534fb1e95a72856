"""The calls of the Windows API that Python's standard library does not offer."""

import ctypes
from collections.abc import Callable
from ctypes.wintypes import BOOL, DWORD, HANDLE, LPCWSTR, LPVOID
from typing import Any, Final

_INVALID_HANDLE: Final = HANDLE(-1).value


def _check(result: Any, *_: Any) -> Any:
    if not result or result == _INVALID_HANDLE:
        raise ctypes.WinError(ctypes.get_last_error())
    return result


def _declare(name: str, *arguments: Any, returns: Any = BOOL, library: str = "kernel32") -> Callable[..., Any]:
    """Return a function that raises `OSError` when it fails."""
    function = ctypes.WinDLL(library, use_last_error=True)[name]
    function.argtypes = arguments
    function.restype = returns
    function.errcheck = _check
    return function


THIS_PROCESS: Final = HANDLE(-1)
close_handle: Final = _declare("CloseHandle", HANDLE)
create_file: Final = _declare("CreateFileW", LPCWSTR, DWORD, DWORD, LPVOID, DWORD, DWORD, HANDLE, returns=HANDLE)
file_info: Final = _declare("GetFileInformationByHandle", HANDLE, LPVOID)
lock_file: Final = _declare("LockFileEx", HANDLE, DWORD, DWORD, DWORD, DWORD, LPVOID)
unlock_file: Final = _declare("UnlockFileEx", HANDLE, DWORD, DWORD, DWORD, LPVOID)
open_process: Final = _declare("OpenProcess", DWORD, BOOL, DWORD, returns=HANDLE)
exit_code: Final = _declare("GetExitCodeProcess", HANDLE, LPVOID)
process_times: Final = _declare("GetProcessTimes", HANDLE, LPVOID, LPVOID, LPVOID, LPVOID)
memory_info: Final = _declare("K32GetProcessMemoryInfo", HANDLE, LPVOID, DWORD)
create_job: Final = _declare("CreateJobObjectW", LPVOID, LPCWSTR, returns=HANDLE)
assign_to_job: Final = _declare("AssignProcessToJobObject", HANDLE, HANDLE)
set_job_limits: Final = _declare("SetInformationJobObject", HANDLE, DWORD, LPVOID, DWORD)
terminate_job: Final = _declare("TerminateJobObject", HANDLE, DWORD)
open_token: Final = _declare("OpenProcessToken", HANDLE, DWORD, LPVOID, library="advapi32")
token_info: Final = _declare("GetTokenInformation", HANDLE, DWORD, LPVOID, DWORD, LPVOID, library="advapi32")
sid_text: Final = _declare("ConvertSidToStringSidW", LPVOID, LPVOID, library="advapi32")
parse_access_list: Final = _declare(
    "ConvertStringSecurityDescriptorToSecurityDescriptorW", LPCWSTR, DWORD, LPVOID, LPVOID, library="advapi32"
)


class SecurityAttributes(ctypes.Structure):
    """SECURITY_ATTRIBUTES."""

    _fields_ = (("size", DWORD), ("descriptor", LPVOID), ("inherit", BOOL))


class MemoryCounters(ctypes.Structure):
    """PROCESS_MEMORY_COUNTERS."""

    _fields_ = (
        ("_head", DWORD * 2),
        *((name, ctypes.c_size_t) for name in ("peak", "resident")),
        ("_rest", LPVOID * 6),
    )


class JobLimits(ctypes.Structure):
    """JOBOBJECT_EXTENDED_LIMIT_INFORMATION."""

    _fields_ = (
        ("_times", ctypes.c_int64 * 2),
        ("flags", DWORD),
        ("_working_set", LPVOID * 2),
        ("_processes", DWORD),
        ("_affinity", LPVOID),
        ("_classes", DWORD * 2),
        ("_io", ctypes.c_uint64 * 6),
        ("process_bytes", ctypes.c_size_t),
        ("_rest", LPVOID * 3),
    )
