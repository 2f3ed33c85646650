"""A local web server that shows a run, a study, a folder of runs or a folder of predictions."""

import html
import tempfile
import time
from contextlib import suppress
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Lock
from urllib.parse import unquote, urlsplit

from semraft.results.analysis.study_file import RUNS, STUDY, read_study
from semraft.results.analysis.summary import SUMMARY, finished_runs
from semraft.results.analysis.variants import variants
from semraft.results.report.drive_index import find_drives, read_summary, render_index
from semraft.results.report.gallery import file_for_browser, gallery_page, is_shown, simple_page
from semraft.results.report.report import write_report
from semraft.runs.find import find_runs, is_run
from semraft.system.connections import MAY_REUSE_ADDRESS

HTML = "text/html; charset=utf-8"
REFRESH_S = 10
ALIVE_S = 600
"""The page stops refreshing when nothing has been written to the folder for this many seconds."""

REPORT = "/report"
"""The address of the report, for a folder that has both runs and images."""
FILES = "/files"
"""The address of the flow files, images and videos, for a folder whose main page lists its drives."""


def make_server(folder: Path, port: int) -> ThreadingHTTPServer:
    """Create a server for a folder on 127.0.0.1, without starting it. Port 0 selects a free port."""
    if not folder.is_dir():
        raise ValueError(f"{folder} {'is not a folder' if folder.exists() else 'does not exist'}")
    pages = Pages(folder.resolve())
    return Server(("127.0.0.1", port), partial(Handler, pages))


class Server(ThreadingHTTPServer):
    """A server that is refused a port which another one uses."""

    allow_reuse_address = MAY_REUSE_ADDRESS


class Pages:
    """The pages of a folder. They are cached until a file in the folder changes."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.cache: dict[str, bytes] = {}
        self.written_for: dict[Path, float] = {}
        self.lock = Lock()

    def changed(self) -> float:
        """Return the time of the latest change in the folder."""
        return max(self._modification_times().values(), default=0.0)

    def _modification_times(self) -> dict[Path, float]:
        """Return the time of each file, except the summary that a report writes."""
        times = {}
        for path in self.folder.rglob("*"):
            with suppress(OSError):  # A training run may rename a temporary file at any time.
                if path.name != SUMMARY and path.is_file():
                    times[path] = path.stat().st_mtime
        return times

    def current(self, address: str = "/") -> bytes:
        """Return the main page, or the page at the address REPORT or FILES."""
        with self.lock:
            # The latest time alone would miss runs that are copied in with their old times.
            if (times := self._modification_times()) != self.written_for:
                self.cache = {}
                self.written_for = times
            if address not in self.cache:
                is_report = address == REPORT or (self.folder / STUDY).is_file() or is_run(self.folder)
                self.cache[address] = self._report() if is_report else self._main(address)
            return self.cache[address]

    def _main(self, address: str) -> bytes:
        paths = sorted(self.folder.rglob("*"))
        files = [path for path in paths if is_shown(path) and path.is_file()]
        has_runs = _has_runs(self.folder)
        # Hidden folders hold the results that a job has replaced.
        visible = (path for path in paths if "/." not in f"/{path.relative_to(self.folder).as_posix()}")
        if address != FILES and (drives := find_drives(self.folder, visible)):
            links = [(FILES, "Flow files, images and videos")] if files else []
            if has_runs:
                links.append((REPORT, "Report of the runs in this folder"))
            return render_index(drives, links=links).encode()
        if not has_runs:
            return gallery_page(self.folder, files)
        return gallery_page(self.folder, files, REPORT) if files else self._report()

    def _report(self) -> bytes:
        """Return the report, or a page with the reason why it cannot be written yet."""
        folder = self.folder
        with tempfile.TemporaryDirectory() as place:
            try:
                if (folder / STUDY).is_file():  # Until a base run has finished, show the folder of its runs.
                    study = read_study(folder)
                    references = {study["base"], *study["against"].values()}
                    folder = folder if references & variants(finished_runs(folder)).keys() else folder / RUNS
                write_report([folder], Path(place) / "page.html")
            except (ValueError, OSError) as error:
                return simple_page(self.folder.name, f"<p>{html.escape(str(error))}</p>")
            return (Path(place) / "page.html").read_bytes()

    def file(self, path: str) -> Path | None:
        """Return the flow file, image, video or drive's page at an address, or None if there is none."""
        relative = Path(unquote(path, errors="surrogateescape").lstrip("/"))
        if relative.anchor:  # Windows would resolve the name of a share by connecting to its host.
            return None
        target = (self.folder / relative).resolve()
        if not (target.is_relative_to(self.folder) and target.is_file()):
            return None
        return target if is_shown(target) or read_summary(target) else None


def _has_runs(folder: Path) -> bool:
    try:
        find_runs(folder)
    except ValueError:
        return False
    return True


class Handler(BaseHTTPRequestHandler):
    """Handles the requests for a folder's pages and files."""

    def __init__(self, pages: Pages, *arguments: object) -> None:
        self.pages = pages
        super().__init__(*arguments)  # type: ignore[arg-type]

    def do_GET(self) -> None:
        """Respond with a page, a file, or an error."""
        path = urlsplit(self.path).path
        host = self.headers.get("Host", "").partition(":")[0]
        if host not in ("127.0.0.1", "localhost"):  # This blocks DNS rebinding by other websites.
            self.send_error(403)
        elif path in ("/", REPORT, FILES):
            is_alive = time.time() - self.pages.changed() < ALIVE_S
            self._send(self.pages.current(path), HTML, REFRESH_S if is_alive else None)
        elif file := self.pages.file(path):
            content, kind = file_for_browser(file) if is_shown(file) else (file.read_bytes(), HTML)
            self._send(content, kind, None)
        else:
            self.send_error(404)

    def _send(self, content: bytes, kind: str, refresh_s: int | None) -> None:
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(content)))
        if refresh_s is not None:
            self.send_header("Refresh", str(refresh_s))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, format: str, *arguments: object) -> None:
        """Suppress the log line of each request."""
