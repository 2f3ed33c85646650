"""The functions of Windows that neither Python nor a dependency offers. Only Windows can import them."""

import ctypes
import os
import sys
from ctypes import wintypes
from pathlib import Path
from typing import IO

assert sys.platform == "win32"

import msvcrt  # noqa: E402 - only Windows has it, so it follows the check above.

ERROR_SHARING_VIOLATION = 32
GENERIC_READ = 0x80000000
GENERIC_READ_AND_WRITE = 0xC0000000
FILE_SHARE_READ = 1
OPEN_EXISTING = 3
OPEN_ALWAYS = 4
INVALID_HANDLE_VALUE = wintypes.HANDLE(-1).value
INFINITE = 0xFFFFFFFF
JOB_OBJECT_EXTENDED_LIMIT_INFORMATION = 9
JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE = 0x2000

_kernel = ctypes.WinDLL("kernel32", use_last_error=True)
for _function in (_kernel.CreateFileW, _kernel.CreateEventW, _kernel.CreateJobObjectW):
    _function.restype = wintypes.HANDLE


class _JobLimits(ctypes.Structure):
    """JOBOBJECT_EXTENDED_LIMIT_INFORMATION of a 64-bit system. Only its flags are used."""

    _fields_ = (("times", ctypes.c_int64 * 2), ("flags", wintypes.DWORD), ("others", ctypes.c_byte * 124))


class NamedEvent:
    """A flag that all processes share which know its name. It exists while one of them has it open."""

    def __init__(self, name: str) -> None:
        self._handle = wintypes.HANDLE(_checked(_kernel.CreateEventW(None, True, False, name)))

    def set(self) -> None:
        """Set the flag for good."""
        _checked(_kernel.SetEvent(self._handle))

    def wait(self) -> None:
        """Wait until the flag is set."""
        _kernel.WaitForSingleObject(self._handle, wintypes.DWORD(INFINITE))

    def close(self) -> None:
        """Release the flag."""
        _kernel.CloseHandle(self._handle)


def kill_descendants_at_exit() -> None:
    """Make Windows kill all processes that descend from this one when it ends, also if it is killed."""
    job = wintypes.HANDLE(_checked(_kernel.CreateJobObjectW(None, None)))
    limits = _JobLimits(flags=JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE)
    kind = JOB_OBJECT_EXTENDED_LIMIT_INFORMATION
    _checked(_kernel.SetInformationJobObject(job, kind, ctypes.byref(limits), ctypes.sizeof(limits)))
    this_process = wintypes.HANDLE(-1)
    _checked(_kernel.AssignProcessToJobObject(job, this_process))


def open_as_only_writer(path: Path) -> IO[bytes] | None:
    """Open or create a file that nobody else can open for writing. Return None if somebody has done so."""
    access = wintypes.DWORD(GENERIC_READ_AND_WRITE)
    handle = _kernel.CreateFileW(str(path), access, FILE_SHARE_READ, None, OPEN_ALWAYS, 0, None)
    if handle != INVALID_HANDLE_VALUE:
        return open(msvcrt.open_osfhandle(handle, os.O_NOINHERIT), "rb")
    if (code := ctypes.get_last_error()) == ERROR_SHARING_VIOLATION:
        return None
    raise OSError(None, ctypes.FormatError(code), str(path), code)


def is_open(path: Path) -> bool:
    """Return whether a program has a file open, which keeps it from being replaced."""
    # Only a request without any sharing conflicts with a reader that permits writing and deletion too.
    handle = _kernel.CreateFileW(str(path), wintypes.DWORD(GENERIC_READ), 0, None, OPEN_EXISTING, 0, None)
    if handle == INVALID_HANDLE_VALUE:
        return ctypes.get_last_error() == ERROR_SHARING_VIOLATION
    _kernel.CloseHandle(wintypes.HANDLE(handle))
    return False


def is_folder_open(path: Path) -> bool:
    """Return whether a program holds a folder itself, for example as its working directory."""
    try:
        os.rename(path, path)
    except OSError as error:
        return error.winerror == ERROR_SHARING_VIOLATION
    return False


def _checked(result: int | None) -> int:
    if not result:
        raise ctypes.WinError(ctypes.get_last_error())
    return result
