"""A local web server that shows a run, a study, a folder of runs or a folder of predictions."""

import hashlib
import os
import tempfile
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from socketserver import ThreadingMixIn
from threading import Lock
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer
from wsgiref.types import StartResponse, WSGIEnvironment

from werkzeug import Request, Response
from werkzeug.exceptions import Forbidden, HTTPException, NotFound
from werkzeug.utils import send_file

from semraft.results.analysis.summary import SUMMARY, NothingToCompare
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.report import diagnosis_section
from semraft.results.report.drive_index import find_drives, render_index
from semraft.results.report.gallery import gallery_page, list_gallery, name_cut_files
from semraft.results.report.report import write_report
from semraft.results.report.shown_files import ARRAYS, MEDIA_TYPES, Content, draw_file, find_content
from semraft.runs.directory import METRICS
from semraft.runs.find import find_runs, is_run
from semraft.runs.foreign.curves import find_curve_files
from semraft.runs.study_layout import RUNS, STUDY
from semraft.storage.checksums import is_truncated
from semraft.storage.output_folder import RECORD
from semraft.storage.pages.drives import read_failures
from semraft.storage.pages.page import DIAGNOSIS, HOME_LINK, is_page, make_live, render_message
from semraft.system.connections import MAY_REUSE_ADDRESS
from semraft.system.notices import option

HOME = "/"
REPORT = "/report.html"
"""The address of the report. A stored page of this name comes first."""
LIVE_REPORT = "/report"
"""The address of the current report, for a folder that has both runs and images."""
FILES = "/files"
"""The address of the flow files, images and videos, for a folder whose main page lists its drives."""
INDEX_VIDEOS = 2
"""The number of videos below the list of drives."""
TEXT_TYPES = {".json": "application/json", ".csv": "text/csv"}


def make_server(folder: Path, port: int) -> WSGIServer:
    """Create a server for a folder on 127.0.0.1, without starting it. Port 0 selects a free port."""
    if not folder.is_dir():
        raise ValueError(f"{folder} {'is not a folder' if folder.exists() else 'does not exist'}")
    try:
        server = Server(("127.0.0.1", port), Handler)
    except OSError as error:
        raise OSError(
            f"cannot serve on port {port} ({error.strerror}): choose another one, or a free one with "
            f"{option('port', 0)}"
        ) from error
    server.set_app(Pages(folder.resolve()))
    return server


class Server(ThreadingMixIn, WSGIServer):
    """A server that is refused a port which another one uses."""

    allow_reuse_address = MAY_REUSE_ADDRESS
    daemon_threads = True


class Handler(WSGIRequestHandler):
    """Reads a request. One that is malformed or too long gets a page with a link to the main page."""

    error_message_format = '<!DOCTYPE html><h1>%(message)s</h1><a href="/">Back to the main page</a>'

    def handle(self) -> None:
        with suppress(ConnectionError):  # A browser drops connections when it seeks in a video.
            super().handle()

    def log_message(self, format: str, *arguments: object) -> None:
        """Suppress the log line of each request."""


class Pages:
    """The WSGI application of a folder. Its pages are cached until a file in the folder changes."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.cache: dict[tuple[str, int], str] = {}
        self.written_for: dict[Path, tuple[int, int]] = {}
        self.lock = Lock()

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        environ.pop("wsgi.file_wrapper", None)  # It cannot seek, so Werkzeug would read up to each range.
        try:
            response = self._respond(Request(environ))
        except HTTPException as error:
            page = render_message(error.name, error.description or "", links_home=True)
            response = Response(page, error.code, error.get_headers(environ))
        return response(environ, start_response)

    def _respond(self, request: Request) -> Response:
        # This blocks DNS rebinding by other websites.
        if request.headers.get("Host", "").partition(":")[0] not in ("127.0.0.1", "localhost"):
            raise Forbidden("The viewer answers only at 127.0.0.1 and localhost.")
        try:
            address = os.fsdecode(request.environ["PATH_INFO"].encode("latin-1"))
            file = self.file(address)
            if file is not None and not is_page(file):
                return _send(file, request)
            stored = None if file is None else file.read_text("utf-8", errors="replace")
            if file is not None and is_truncated(file):
                stored = render_message(
                    file.name, "This page is truncated. Copy it again, or write it again."
                )
            is_rendered = address in (HOME, REPORT, LIVE_REPORT, FILES) or self._diagnosed_run(address)
            if not (stored or is_rendered):
                raise NotFound("This folder has no such page.")
        except (OSError, ValueError) as error:  # The address is not a valid name, or the file is unreadable.
            raise NotFound("This folder has no such page.") from error
        page = stored or self.current(address, request.args.get("page", 1, type=int))
        links = [] if address == HOME else [HOME_LINK]
        version = hashlib.sha256(page.encode()).hexdigest()
        response = Response(make_live(page, version, links), mimetype="text/html")
        response.set_etag(version)
        response.cache_control.no_cache = True
        return response

    def file(self, address: str) -> Path | None:
        """Return the flow file, image, video, table, summary or stored page at an address, or None."""
        path = self._resolve(address)
        if path is None or not path.is_file():
            return None
        logs = path.with_name(METRICS)
        if path.name == DIAGNOSIS and logs.is_file() and logs.stat().st_mtime > path.stat().st_mtime:
            return None  # The run has trained on, so this page could contradict the report.
        # Settings are listed if they are truncated, but they may name local paths.
        if path.suffix == ".json":
            return path if path.name == SUMMARY and path.with_name(STUDY).is_file() else None
        return path if _content_of(path) or is_page(path) else None

    def _resolve(self, address: str) -> Path | None:
        """Return the path of an address, or None if it lies outside the folder, even through a link."""
        relative = Path(address.lstrip("/"))
        if relative.anchor:  # Windows would resolve the name of a share by connecting to its host.
            return None
        path = Path(os.path.realpath(self.folder / relative))
        return path if path.is_relative_to(self.folder) else None

    def _diagnosed_run(self, address: str) -> Path | None:
        """Return the run whose diagnosis has this address, if there is one."""
        path = self._resolve(address)
        return path.parent if path and path.name == DIAGNOSIS and is_run(path.parent) else None

    def current(self, address: str = HOME, number: int = 1) -> str:
        """Return the page at an address as the files are now. A gallery has several numbered pages."""
        with self.lock:
            if (stamps := self._stamps()) != self.written_for:
                self.cache = {}
                self.written_for = stamps
            if (address, number) not in self.cache:
                self.cache[address, number] = self._render(address, number)
            return self.cache[address, number]

    def _stamps(self) -> dict[Path, tuple[int, int]]:
        """Return the time and the size of each file, except the summary that a report writes.

        Hidden folders are left out, because they hold replaced results and the working files of jobs.
        """
        stamps = {}
        for parent, folders, names in os.walk(self.folder):
            folders[:] = [name for name in folders if not name.startswith(".")]
            for name in names:
                with suppress(OSError):  # A training run may rename a temporary file at any time.
                    if name == RECORD or not (name == SUMMARY or name.startswith(".")):
                        status = os.stat(path := Path(parent, name))
                        stamps[path] = status.st_mtime_ns, status.st_size
        return stamps

    def _render(self, address: str, number: int) -> str:
        """Render a page, or the reason why it cannot be written yet."""
        try:
            if run := self._diagnosed_run(address):
                return _read_back(partial(diagnosis_section.write_page, diagnose(run)))
            if address in (REPORT, LIVE_REPORT) or (self.folder / STUDY).is_file() or is_run(self.folder):
                return self._report()
            return self._main(address, number)
        except (ValueError, OSError) as error:
            return render_message(self.folder.name, str(error).replace(f"{self.folder}{os.sep}", ""))

    def _main(self, address: str, number: int) -> str:
        times = {path: time_ns for path, (time_ns, _) in self.written_for.items()}
        runs = {path.parent for path in times if path.name == METRICS}
        contents = {
            path: content
            for path, stamp in self.written_for.items()
            if not (path.suffix in ARRAYS and runs.intersection(path.parents))  # The report shows these.
            and self._resolve(path.relative_to(self.folder).as_posix())
            and (content := find_content(path, stamp))
        }
        sections = list_gallery(self.folder, times, contents)
        links = [(LIVE_REPORT, "Report of the runs in this folder")] if _has_runs(self.folder) else []
        if address != FILES:
            drives = find_drives(self.folder, self.written_for)
            records = (path for path in self.written_for if path.name == RECORD)
            problems = [problem for record in records for problem in read_failures(record.parent)]
            if drives or problems:
                links[:0] = [(FILES, "All videos, tables, flow files and images")] if contents else []
                videos = sections["Videos"][:INDEX_VIDEOS]
                return render_index(self.folder, drives, problems, links, videos, name_cut_files(sections))
        return (
            self._report() if links and not contents else gallery_page(self.folder, sections, number, links)
        )

    def _report(self) -> str:
        try:
            return _read_back(partial(write_report, [self.folder], served_from=self.folder))
        except NothingToCompare:  # Until a base run has finished, show the folder of a study's runs.
            return _read_back(partial(write_report, [self.folder / RUNS], served_from=self.folder))


def _send(file: Path, request: Request) -> Response:
    """Respond with a file or the requested range of it. A flow file or an array is drawn as an image."""
    if (content := _content_of(file)) in ("flow", "map"):
        image, media_type = draw_file(file, content)
        return Response(image, mimetype=media_type)
    media_type = (MEDIA_TYPES | TEXT_TYPES).get(file.suffix.lower(), "text/plain")
    # By default, the name and the tag are made from the path, which may not be valid in a header.
    etag = str(file.stat().st_mtime_ns)
    response = send_file(file, request.environ, media_type, download_name="", etag=etag)
    if content == "table":  # The browser names the download after its address.
        response.headers["Content-Disposition"] = "attachment"
    return response


def _content_of(file: Path) -> Content | None:
    status = file.stat()
    return find_content(file, (status.st_mtime_ns, status.st_size))


def _read_back(write: Callable[[Path], object]) -> str:
    """Return the page that a function writes."""
    with tempfile.TemporaryDirectory() as place:
        write(Path(place, "page.html"))
        return Path(place, "page.html").read_text("utf-8")


def _has_runs(folder: Path) -> bool:
    """Return whether a folder has runs of semraft, or the curves of other code."""
    try:
        find_runs(folder)
    except ValueError:
        return bool(find_curve_files(folder))
    return True
