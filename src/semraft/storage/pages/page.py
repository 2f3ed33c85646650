"""Render a template to a self-contained HTML page, with the scripts and styles inlined.

Names come from users and folders, so all values are escaped. The page's content security policy allows only
the inlined script to run.
"""

import base64
import hashlib
import os
import re
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path, PurePath
from typing import Any
from urllib.parse import quote

import jinja2
from markupsafe import Markup

from semraft.storage.atomic import write_text

COMMON = (
    *("report.js", "vendor/uPlot.iife.min.js", "charts.js"),
    *("report.css", "vendor/uPlot.min.css", "charts.css"),
)
"""The scripts and styles of every page: tooltips, and charts drawn with uPlot 1.6.32."""
DIAGNOSIS = "diagnosis.html"
"""The name of the page of `semraft diagnose` in a run's directory."""
HEAD_BYTES = 32_768
"""A page's title and a drive's summary lie within this many bytes from its start."""
HOME_LINK = ("/", "Back to the main page")
_HERE = Path(__file__).parent


@cache
def _environment(folder: Path) -> jinja2.Environment:
    """Return the templates of a folder together with the shared ones. Each is compiled only once."""
    return jinja2.Environment(
        loader=jinja2.FileSystemLoader([folder, _HERE]),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )


def write_html(out: Path, template: Path, values: Mapping[str, Any], extra: Sequence[str] = ()) -> None:
    """Write the result of `render_html` atomically."""
    page = render_html(template, values, extra)
    out.parent.mkdir(parents=True, exist_ok=True)
    write_text(out, page)


def render_html(template: Path, values: Mapping[str, Any], extra: Sequence[str] = ()) -> str:
    """Render a page.

    The scripts (.js) and styles (.css) in `extra` lie beside the template or in this package.
    """
    places = {name: template.with_name(name) for name in extra if template.with_name(name).exists()}
    files = {
        name: places.get(name, _HERE / name).read_text(encoding="utf-8")
        for name in ("vendor/LICENSE", *COMMON, *extra)
    }
    scripts = [text for name, text in files.items() if name.endswith(".js")]
    # uPlot's license requires its notice in every copy.
    script = "\n".join([f"/*\n{files['vendor/LICENSE']}*/", *scripts])
    return (
        _environment(template.parent)
        .get_template(template.name)
        .render(
            values,
            script=Markup(script),
            script_hash=_hash(script),
            style=Markup("\n".join(text for name, text in files.items() if name.endswith(".css"))),
        )
    )


def render_message(title: str, message: str, links_home: bool = False) -> str:
    """Render a page that has only a title and a message."""
    values = {"title": title, "message": message, "home": _render_links([HOME_LINK]) if links_home else ""}
    return printable(render_html(_HERE / "message.html.jinja", values))


def make_live(page: str, version: str, links: Sequence[tuple[str, str]]) -> str:
    """Let a rendered page load its server's images, and update itself (see live.js).

    `links` holds the address and the text of each link that the page gets at its top.
    """
    script = (_HERE / "live.js").read_text(encoding="utf-8")
    page = page.replace("img-src data:;", "img-src data: 'self'; connect-src 'self';", 1)
    page = page.replace("script-src ", f"script-src 'sha256-{_hash(script)}' ", 1)
    page = page.replace("</head>", '<link rel="icon" href="data:,"></head>', 1)  # The server has no icon.
    if links:
        page = re.sub(r"<body[^>]*>", lambda body: f"{body[0]}{_render_links(links)}", page, count=1)
    start, end_tag, end = page.rpartition("</body>")
    return f'{start}<script data-version="{version}">{script}</script>{end_tag}{end}'


def read_head(page: Path) -> str:
    """Return the start of a page."""
    with page.open("rb") as file:
        return file.read(HEAD_BYTES).decode(errors="replace")


def is_page(path: Path) -> bool:
    """Return whether a file is a page that semraft has written."""
    return path.suffix.lower() in (".html", ".htm") and "<title>semraft: " in read_head(path)


def address_of(path: PurePath) -> str:
    """Return the relative address of a relative path."""
    return quote(os.fsencode(path.as_posix()))


def _render_links(links: Sequence[tuple[str, str]]) -> Markup:
    anchors = (Markup('<a href="{}">{}</a>').format(address, printable(text)) for address, text in links)
    return Markup("<nav>{}</nav>").format(Markup().join(anchors))


def _hash(script: str) -> str:
    return base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()


def printable(name: str) -> str:
    """Replace the bytes of a file's name that are not valid UTF-8."""
    return name.encode(errors="replace").decode()
