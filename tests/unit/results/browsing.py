"""Serve a folder on 127.0.0.1, and open pages in the browser."""

import threading
from contextlib import contextmanager
from pathlib import Path

from semraft.results.report.viewer import make_server


@contextmanager
def serving(folder):
    """Run the viewer of a folder, and yield its address."""
    with make_server(folder, 0) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def opened(browser, address, width=1440, scheme="light", height=900, has_fake_clock=False):
    """Open a file or a URL in a new window. Any console message or error fails the test."""
    page = browser.new_page(viewport={"width": width, "height": height}, color_scheme=scheme)
    messages = []
    page.on("console", lambda message: messages.append(message.text))
    page.on("pageerror", lambda error: messages.append(str(error)))
    if has_fake_clock:
        page.clock.install()
    page.goto(address.as_uri() if isinstance(address, Path) else address)
    yield page
    page.close()
    assert messages == []
