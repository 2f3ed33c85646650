"""Render a template to a self-contained HTML page, with the scripts and styles inlined.

Names come from users and folders, so all values are escaped. The page's content security policy allows only
the inlined script to run.
"""

import base64
import hashlib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import jinja2
from markupsafe import Markup

from semraft.results.analysis.variants import definition, format_value
from semraft.runs.directory import write_text

COMMON = (
    *("report.js", "vendor/uPlot.iife.min.js", "charts.js"),
    *("report.css", "vendor/uPlot.min.css", "charts.css"),
)
"""The scripts and styles of every page: tooltips, and charts drawn with uPlot 1.6.32."""
_HERE = Path(__file__).parent
# One environment serves all pages, so that each template is compiled once.
_TEMPLATES = jinja2.Environment(
    loader=jinja2.FileSystemLoader(_HERE),
    autoescape=True,
    undefined=jinja2.StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
)
_TEMPLATES.globals.update(definition=definition, format_value=format_value)


def write_html(out: Path, template: str, values: Mapping[str, Any], extra: Sequence[str] = ()) -> None:
    """Write the result of `render_html` atomically."""
    page = render_html(template, values, extra)
    out.parent.mkdir(parents=True, exist_ok=True)
    write_text(out, page)


def render_html(template: str, values: Mapping[str, Any], extra: Sequence[str] = ()) -> str:
    """Render a page.

    `template` and the scripts (.js) and styles (.css) in `extra` are names of files in this package.
    """
    files = {name: (_HERE / name).read_text(encoding="utf-8") for name in ("vendor/LICENSE", *COMMON, *extra)}
    scripts = [text for name, text in files.items() if name.endswith(".js")]
    # uPlot's license requires its notice in every copy.
    script = "\n".join([f"/*\n{files['vendor/LICENSE']}*/", *scripts])
    return _TEMPLATES.get_template(template).render(
        values,
        script=Markup(script),
        script_hash=base64.b64encode(hashlib.sha256(script.encode()).digest()).decode(),
        style=Markup("\n".join(text for name, text in files.items() if name.endswith(".css"))),
    )
