"""Open a file as Excel does, until standard input ends."""

import _winapi
import sys

SHARE_READ = 1
access = _winapi.GENERIC_READ | _winapi.GENERIC_WRITE
handle = _winapi.CreateFile(sys.argv[1], access, SHARE_READ, 0, _winapi.OPEN_EXISTING, 0, 0)
print("holding")
sys.stdin.read()
_winapi.CloseHandle(handle)
