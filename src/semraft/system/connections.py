"""The options of TCP connections that differ between systems."""

import os
import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

SILENCE_S = 45
"""A machine that answers nothing for this long is lost. Its kernel answers even while its process is busy.
This is shorter than the 60 seconds after which torchrun gives up, so that the run saves and reports first."""
PROBE_S = 5
MAY_REUSE_ADDRESS = sys.platform != "win32"
"""Whether a server may set SO_REUSEADDR. On Windows, it would let two servers share a port."""


@contextmanager
def probing_new_connections() -> Iterator[None]:
    """Make the connections that gloo opens in a `with` block fail after SILENCE_S of silence, on Linux.

    gloo has no option for this. After a cut link or a power failure, it would wait for its whole timeout.
    """
    if sys.platform != "linux":
        yield
        return
    before = _inheritable_sockets()
    yield
    for inode, descriptor in _inheritable_sockets().items():
        if inode in before:
            continue
        # Another thread may have closed the socket, and not every socket uses TCP.
        with suppress(OSError), socket.socket(fileno=os.dup(descriptor)) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000 * SILENCE_S)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, PROBE_S)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, PROBE_S)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)


def _inheritable_sockets() -> dict[str, int]:
    """Return the file descriptor of each inheritable socket of this process by its inode.

    gloo's sockets are inheritable and Python's are not (PEP 446), so this leaves out the connections that
    other threads open meanwhile, such as a tracker's.
    """
    descriptors = {}
    for link in Path("/proc/self/fd").glob("*"):
        with suppress(OSError):  # The descriptor has been closed since it was listed.
            if (target := os.readlink(link)).startswith("socket:") and os.get_inheritable(int(link.name)):
                descriptors[target] = int(link.name)
    return descriptors
