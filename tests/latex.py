"""Compile exported tables and figures as a part of a paper."""

import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.patience import PATIENCE_S

needs_latex = pytest.mark.skipif(
    not (shutil.which("pdflatex") and shutil.which("pdftohtml")),
    reason="needs pdflatex and pdftohtml (apt-get install texlive-latex-base poppler-utils)",
)
MIN_FONT_PT = 6
ZOOM = 3
"""pdftohtml rounds the size of a font after it has applied this factor."""


def compile_paper(
    folder: Path, tables: Sequence[str], figures: Sequence[str] = (), layout: str = "twocolumn"
) -> None:
    """Check that no box is overfull, no label is repeated and no text is too small."""
    lines = [
        rf"\documentclass[{layout}]{{article}}",
        *[r"\usepackage{graphicx}"] * bool(figures),
        r"\begin{document}",
    ]
    lines += [
        rf"\begin{{figure}}\includegraphics[width=\columnwidth]{{{name}}}\caption{{A figure.}}\end{{figure}}"
        for name in figures
    ]
    lines += [rf"\input{{{name}}}\clearpage" for name in tables]
    (folder / "paper.tex").write_text("\n".join([*lines, r"\end{document}"]), "utf-8")

    def call(command: str) -> bytes:
        return subprocess.run(
            command.split(), cwd=folder, capture_output=True, check=True, timeout=PATIENCE_S
        ).stdout

    log = call("pdflatex -interaction=nonstopmode -halt-on-error paper.tex").decode(errors="replace")
    assert not re.findall("Overfull.*|Float too large.*", log)
    labels = re.findall(r"\\newlabel\{(.*?)\}", (folder / "paper.aux").read_text("latin-1"))
    assert len(set(labels)) == len(labels)
    fonts = ElementTree.fromstring(call(f"pdftohtml -xml -i -q -stdout -zoom {ZOOM} paper.pdf")).iter(
        "fontspec"
    )
    assert min(int(font.attrib["size"]) for font in fonts) >= ZOOM * MIN_FONT_PT
