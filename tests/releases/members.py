"""The members of the stable classes. `python -m tests.releases.members` records those of a release."""

import inspect
import json
import re
from pathlib import Path

import semraft
from tests.documented import broken_parameters, parameters_of, shown_names, value_of

RECORD = Path(__file__).with_name("members.json")
PARTLY_STABLE = ("semraft.Camera",)
"""The classes of which only the members in the manual are stable. The golden interface holds those."""


def members_of(name):
    """Return the parameters of each public member that semraft has given a class, and of its constructor."""
    bases = [base for base in value_of(name).__mro__ if base.__module__.startswith("semraft")]
    keys = {key for base in bases for key in (*vars(base), *inspect.get_annotations(base)) if key[0] != "_"}
    methods = {key for key in keys if inspect.isroutine(getattr(value_of(name), key, None))}
    members = {key: parameters_of(f"{name}:{key}") if key in methods else [] for key in sorted(keys)}
    return {"__init__": parameters_of(name)} | members


def find_removed(recorded):
    """Yield each recorded class with its members and parameters that a program can no longer use."""
    for name, members in recorded.items():
        try:
            present = members_of(name)
        except ImportError, AttributeError:
            yield name, name.rpartition(".")[2]
            continue
        for key, parameters in members.items():
            lost = broken_parameters(parameters.split(), present[key]) if key in present else [key]
            yield from ((name, word.removesuffix("=")) for word in lost)


def find_unannounced(record, changelog):
    """List what was removed since a release, and is not named in the code spans of a later release."""
    later = changelog.partition(f"\n## {record['release']}\n")[0]
    words = set(re.findall(r"\w+", " ".join(re.findall(r"`[^`\n]+`", later))))
    return sorted({(name, word) for name, word in find_removed(record["classes"]) if word not in words})


def main():
    classes = {}
    for name in sorted(shown_names(), key=len):  # A class may have several names.
        if inspect.isclass(value_of(name)):
            classes.setdefault(value_of(name), name)
    members = {
        name: {key: " ".join(parameters) for key, parameters in members_of(name).items()}
        for name in sorted(classes.values())
        if name not in PARTLY_STABLE
    }
    lines = ",\n".join(f" {json.dumps(name)}: {json.dumps(content)}" for name, content in members.items())
    RECORD.write_text(f'{{"release": "{semraft.__version__}", "classes": {{\n{lines}\n}}}}\n', "utf-8")


if __name__ == "__main__":
    main()
