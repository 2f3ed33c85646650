"""The format of verdict.json, which other programs read."""

import json
from pathlib import Path

from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.verdict import Verdict, write_verdict


def test_the_fields_of_the_verdict_file(tmp_path: Path) -> None:
    spike = Finding(name="spike", first_step=31, evidence="4.2 times")
    heavy = Finding(name="term-too-heavy", first_step=30, evidence="60 %", term="semantic-v1")
    write_verdict(tmp_path, Verdict(state="worse", first_step=30, causes=(heavy,), symptoms=(spike,)))
    assert json.loads((tmp_path / "verdict.json").read_text("utf-8")) == {
        "state": "worse",
        "first_step": 30,
        "causes": [
            {
                "name": "term-too-heavy",
                "first_step": 30,
                "evidence": "60 %",
                "term": "semantic-v1",
            }
        ],
        "symptoms": [{"name": "spike", "first_step": 31, "evidence": "4.2 times"}],
        "outcome": "sound",
    }
    write_verdict(tmp_path, Verdict(state="healthy", first_step=None, causes=(), symptoms=()), ["went back"])
    healthy = json.loads((tmp_path / "verdict.json").read_text("utf-8"))
    assert (healthy["state"], healthy["first_step"], healthy["rollbacks"]) == ("healthy", None, ["went back"])
