"""An HTTP server on loopback, for the tests of downloads."""

import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer


class QuietHandler(BaseHTTPRequestHandler):
    def stay_silent(self):
        """Leave the request unanswered until the server stops."""
        self.server.stopping.wait()

    def log_message(self, *_):
        pass


@contextmanager
def serve(handler):
    """Answer requests in a thread, and yield the server's URL."""
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        server.stopping = threading.Event()
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.stopping.set()
            server.shutdown()
            thread.join()
