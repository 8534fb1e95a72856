"""A pytest plugin that adds `os.pidfd_open` and `os.memfd_create` to a Python that was built without them.

conda-forge's builds lack both. These make the real system calls, so the tests run the code that most users get.
"""

import ctypes
import os

_SYS_PIDFD_OPEN = 434
_MFD_CLOEXEC = 1
_LIBC = ctypes.CDLL(None, use_errno=True)


def _checked(descriptor):
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return descriptor


def pidfd_open(pid, flags=0):
    return _checked(_LIBC.syscall(_SYS_PIDFD_OPEN, pid, flags))


def memfd_create(name):
    return _checked(_LIBC.memfd_create(name.encode(), _MFD_CLOEXEC))


def pytest_configure():
    # The process lane would silently do without a call that fails.
    os.close(pidfd_open(os.getpid()))
    os.close(memfd_create("probe"))
    vars(os).setdefault("pidfd_open", pidfd_open)
    vars(os).setdefault("memfd_create", memfd_create)
