"""Read the means and the comparisons back from each form of a result, as its user would see them."""

import csv
import html
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from semraft.results.analysis.conclusion import OUTCOMES, format_change


class Mean(NamedTuple):
    epe: str
    is_marked: bool
    is_best: bool | None
    """None in a form that has no means in bold."""


class Difference(NamedTuple):
    size: str
    """The difference in px, or in percent if it ends with that sign."""
    verdict: str
    is_marked: bool


@dataclass
class Form:
    """The means by validation set and variant, the differences by reference too, and the whole text."""

    text: str
    means: dict[tuple[str, str], Mean] = field(default_factory=dict)
    differences: dict[tuple[str, str, str], Difference] = field(default_factory=dict)


def plain(text: str) -> str:
    return " ".join(text.split())


def in_px(value: float | str | None) -> str:
    if isinstance(value, str):
        value = None if value in ("", "-") else float(value.replace("\N{MINUS SIGN}", "-"))
    return "-" if value is None else f"{round(value, 3) + 0:.3f}"


def read_json(numbers: dict, text: str, in_percent: bool = False) -> Form:
    """Read summary.json or the file of `evaluate`, whose answer is `text`."""
    form = Form(" ".join([text, *(warning["text"] for warning in numbers["warnings"])]))
    for mean in numbers["means"]:
        shown = Mean(in_px(mean["metrics"]["epe"]), bool(mean["remark"]), "epe" in mean["best_in"])
        form.means[mean["split"], mean["variant"]] = shown
    for entry in (*numbers["comparisons"], *numbers["further"], *numbers["controls"]):
        size = format_change(entry, entry["difference"]) if in_percent else in_px(entry["difference"])
        shown = Difference(size, OUTCOMES[entry["reason"] or entry["state"]], bool(entry["remark"]))
        form.differences[entry["split"], entry["variant"], entry["against"]] = shown
    return form


def read_csv(text: str) -> Form:
    rows = list(csv.DictReader(text.splitlines()))
    form = Form(" ".join(cell for row in rows for cell in row.values()))
    for row in rows:
        form.means[row["split"], row["variant"]] = Mean(in_px(row["epe"]), bool(row["remark"]), None)
        for role, prefix in (("against", "epe"), ("base", "epe_base"), ("control", "epe_control")):
            if row.get(role):
                size, verdict = in_px(row[f"{prefix}_difference"]), row[f"{prefix}_verdict"]
                shown = Difference(size, verdict, bool(row[f"{role}_remark"]))
                form.differences[row["split"], row["variant"], row[role]] = shown
    return form


def _read_grids(text: str, grids: Iterable[tuple[str, list[list[str]]]], bold: str) -> Form:
    """Read tables with the columns of Markdown. A row with a further cell is marked."""
    form = Form(plain(text))
    for title, rows in grids:
        split = re.search(r" on ([\w-]+)", title)[1]
        if title.startswith(f"Paired differences on {split} at step"):  # It precedes a failure.
            continue
        for name, *cells in rows if title.startswith(("All scores", "Paired")) else ():
            if "differences" in title:
                form.differences[split, name, cells[0]] = Difference(
                    in_px(cells[2]), cells[5], any(cells[6:])
                )
            else:
                epe = in_px(re.search(r"[\d.]+|-", cells[2])[0])
                form.means[split, name] = Mean(epe, any(cells[3:]), bold in cells[2])
    return form


def read_markdown(text: str) -> Form:
    grids = [
        (title, [[cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines()[2:]])
        for title, table in re.findall(r"\*\*(.*)\*\*\n\n((?:\|.*\n)+)", text)
    ]
    return _read_grids(text.replace("\\", ""), grids, "**")


def unescape_latex(text: str) -> str:
    text = text.replace(r"\allowbreak{}", "")
    symbols = dict.fromkeys((r"\textquotedblleft{}", r"\textquotedblright{}", r"\texttt{\char34}"), '"')
    symbols |= {r"\texttt{\char18}": "`", "$-$": "\N{MINUS SIGN}", "{}": ""}
    for code, symbol in (symbols | {r"\%": "%", r"\_": "_"}).items():
        text = text.replace(code, symbol)
    return text


def _read_latex_rows(table: str) -> list[list[str]]:
    """Join the lines of each cell, add its section's cells, and move a name's mark to a further cell."""
    rows, shared = [], []
    for line in re.sub(r"\\begin\{tabular\}\[t\]\{@.@\}|\\end\{tabular\}", "", table).splitlines():
        cells = [cell.strip(" \\").replace("-\\\\", "-").replace("\\\\", " ") for cell in line.split("&")]
        if section := re.search(r"itshape against (.*), (\d+) seed", cells[0]):
            shared = section.groups()
            continue
        name, mark, _ = cells[0].partition(r"$\dagger$")
        rows.append([name, *shared, *cells[1:], mark])
    return rows


def read_latex(text: str) -> Form:
    text = unescape_latex(text)
    grids = [
        (title, _read_latex_rows(table))
        for title, table in re.findall(r"(?s)\\caption\{([^\n]*)\n.*?\\hline.*?\\hline\n(.*?)\\hline", text)
    ]
    return _read_grids(text, grids, "textbf")


def read_terminal(text: str) -> Form:
    tables = re.findall(r"(?m)^(?<=\n\n)(.*)\nvariant .*\n((?:\w.*\n)+)", f"\n\n{text}")
    grids = [(title, [re.split(r"  +", line) for line in table.splitlines()]) for title, table in tables]
    return _read_grids(text, grids, "*")


def read_short_summary(text: str) -> Form:
    form = Form(plain(text))
    for split, table in re.findall(r"(?m)^on ([\w-]+) +against .*\n((?:\w.*\n)+)", text):
        for name, other, size, rest in re.findall(r"(?m)^(\S+) +(\S+) +(\S+ %)(.*)", table):
            verdict = re.sub(r"\(.*\)|\N{DAGGER}", "", rest).strip()
            form.differences[split, name, other] = Difference(size, verdict, "\N{DAGGER}" in rest)
    return form


def text_of(markup: str) -> str:
    return plain(html.unescape(re.sub(r"<[^>]+>", " ", markup)))


def read_page(page: str) -> Form:
    page = page[page.index("<body") : page.index('<script type="application/json"')]
    page = re.sub("<code>(<span>.*?)</code>", lambda code: f"`{text_of(code[1])}`", page)
    form = Form(text_of(page))
    for split, table in re.findall(r'(?s)<table data-split="([^"]+)">(.*?)</table>', page):
        for name, cells in re.findall(r'<tr class="variant">.*?</span>([^<]+)(.*)', table):
            style, epe = re.search(
                r'<td class="(\w*)" data-metric="epe">(?:<data.*?>)?([^< ]+)', cells
            ).groups()
            form.means[split, name] = Mean(in_px(epe), 'class="remark"' in cells, style == "best")
    for split, table in re.findall(r'(?s)<table class="text changes">.*?>on ([\w-]+)<(.*?)</table>', page):
        for row in re.findall(r'<tr><th scope="row">.*', table):
            name, other, size = re.match(r"(\S+) (\S+) (\S+ %)", text_of(row)).groups()
            verdict = re.search(r'class="state \w+">\W*([^<]+)', row)[1]
            form.differences[split, name, other] = Difference(size, verdict, 'class="remark"' in row)
    return form
