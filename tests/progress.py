"""Report the progress of a parallel test run, the time of each file, and the tests that were left out."""

import time
from collections import Counter, defaultdict
from typing import Any

import pytest

from tests.collection import QUICK, runs_only_core

EVERY_PCT = 2
EVERY_S = 30.0


def file_of(report: pytest.TestReport) -> str:
    return report.nodeid.partition("::")[0].removeprefix("tests/")


class Progress:
    """A pytest plugin for the controller process that prints progress lines instead of dots."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config
        self.started = self.told = time.monotonic()
        self.total = self.done = self.told_pct = self.failed = self.deselected = 0
        self.files: dict[str, str] = {}
        """The file of each worker's last test."""
        self.file_times_s = defaultdict[str, float](float)

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: list[str]) -> None:
        self.total = len(ids)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        output = getattr(node, "workeroutput", {})  # A worker that crashed has no output.
        self.deselected = max(self.deselected, output.get("deselected", 0))

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self, report: pytest.TestReport) -> tuple[str, str, str]:
        """Return pytest's usual status, but without the progress letter."""
        if report.failed:
            return ("failed", "", "FAILED") if report.when == "call" else ("error", "", "ERROR")
        if report.skipped:
            return "skipped", "", "SKIPPED"
        return ("passed", "", "PASSED") if report.when == "call" else ("", "", "")

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: Any) -> None:
        self.file_times_s[file_of(report)] += report.duration
        if report.failed:
            self.failed += 1
            self.write(f"FAILED {report.nodeid}")
        if report.when != "teardown":
            return
        self.done += 1
        self.files[report.node.gateway.id] = file_of(report)
        percent, now = 100 * self.done // max(1, self.total), time.monotonic()
        if percent >= self.told_pct + EVERY_PCT or now > self.told + EVERY_S:
            self.told_pct, self.told = percent, now
            failed = f", {self.failed} failed" if self.failed else ""
            minutes, seconds = divmod(round(now - self.started), 60)
            at = ", ".join(sorted(set(self.files.values())))
            self.write(
                f"{percent:3} %  {self.done} of {self.total}{failed}, {minutes}:{seconds:02} min, at {at}"
            )

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self.config.getoption("file_times"):
            terminalreporter.section(f"time of each file, {sum(self.file_times_s.values()):.0f} s in all")
            for file, seconds in sorted(self.file_times_s.items(), key=lambda entry: -entry[1]):
                terminalreporter.line(f"{seconds:7.1f} s  {file}")
        left_out = Counter[str]()
        files = defaultdict[str, set[str]](set)
        for report in terminalreporter.stats.get("skipped", []):
            reason = report.longrepr[2].removeprefix("Skipped: ")
            left_out[reason] += 1
            files[reason].add(file_of(report))
        if self.deselected:
            left_out["not chosen by -m or -k (CONTRIBUTING.md lists the targets)"] = self.deselected
        if left_out:
            terminalreporter.section("left out, and why")
        for reason, count in left_out.most_common():
            named = f" ({', '.join(sorted(files[reason]))})" if files[reason] else ""
            terminalreporter.line(f"{count:4}  {reason}{named}")
        if runs_only_core(self.config):
            terminalreporter.line("      `python -m tests tests` adds the quick tests of all other folders.")
        elif self.config.getoption("markexpr") == QUICK:
            terminalreporter.line("      The files that hold only extended or slow tests are not counted.")

    def write(self, line: str) -> None:
        self.config.get_terminal_writer().line(line, red=line.startswith("FAILED"))
