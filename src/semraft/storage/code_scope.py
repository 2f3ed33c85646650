"""The edits that count for a result: all, except in the folders and the parts that it does not use."""

import ast
import re
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import NamedTuple

from semraft.storage import own_code
from semraft.storage.code_digests import split_definitions

ALL_LAYERS = "all layers"
"""The name that stands for every class of layers, if a network is not known."""
TERM_TABLE = "losses/terms.py"
PARTS = (
    *("models/raft", "models/sea_raft", ".*convnext", "models/ptlflow"),
    "losses/photometric|ops/.*census",
    "losses/motion|ops/motion_models",
    "losses/boundary|losses/label_consistency|ops/.*distance",
)
"""Groups of files that count only if they define a name that a result uses, as does each loss term's file."""


class Scope(NamedTuple):
    """A kind of result. Its patterns match the beginning of a file's path in the package."""

    left_out: str
    parts: tuple[str, ...] = PARTS
    names: frozenset[str] = frozenset()
    """The result's loss terms, the classes of its layers, and the definitions that its plugins use."""

    def using(self, names: Iterable[str]) -> Scope:
        """Return the scope of a result with these names."""
        return self._replace(names=frozenset(names))

    def select(self, edits: Mapping[str, str]) -> own_code.Edits:
        """Return the edits that count. An edited definition that counts uses every part that it names."""
        if not edits:
            return {}
        sources = own_code.IMPORTED_SOURCES
        file_groups = list(_list_file_groups(self.parts, sources))
        definitions = list(_list_definitions(sources))
        names = set(self.names)
        while True:
            unused_files = [
                self.left_out,
                *(group for group, users in file_groups if names.isdisjoint(users)),
            ]
            unused_keys = [pattern for pattern, users in definitions if names.isdisjoint(users)]
            counts = partial(_counts, unused_files=unused_files, unused_keys=unused_keys)
            keys = (key.split(":") for key in own_code.edits_in(sources) if counts(key))
            nodes = (node for file, name in keys for node in split_definitions(sources[file]).get(name, ()))
            words = set(re.findall(r"\w+", " ".join(map(ast.unparse, nodes))))
            if words <= names:
                return {key: digest for key, digest in edits.items() if counts(key)}
            names |= words


TRAINING = Scope("inference/")
STEP = Scope(
    "inference/|cli/|studies/|evaluation/|results/|runs/|data/|storage/|system/|models/running/"
    "|training/(checks|monitor|progress|records)/"
)
"""What runs between a batch on the device and the updated weights."""
EVALUATION = Scope("training/|studies/").using([ALL_LAYERS])
PREDICTION = Scope("training/|studies/|evaluation/|results/|losses/")
NETWORK = Scope(
    "(?!models/|ops/)|models/running/",
    (
        *PARTS,
        ".*/(warp|occlusion)",
        "ops/(.*/)?(classical|collisions|color|crops|endpoint|labels|scores|segments)",
    ),
)
"""What weights depend on. Its last two parts are the operations of an occlusion head, losses and scores."""


def _counts(key: str, unused_files: Iterable[str], unused_keys: Iterable[str]) -> bool:
    """Return whether an edit lies outside the unused files and definitions. Its key is `FILE:NAME`."""
    file = key.partition(":")[0]
    is_unused = any(re.match(pattern, file) for pattern in unused_files)
    return not is_unused and not any(re.fullmatch(pattern, key) for pattern in unused_keys)


def _list_definitions(sources: Mapping[str, bytes]) -> Iterator[tuple[str, set[str]]]:
    """Yield the pattern of the keys of each class of layers and loss term, and the names that use it."""
    yield from ((rf"models/.*:{layer}\b.*", {layer, ALL_LAYERS}) for layer in _find_layers(sources))
    for constant, term in _find_terms(sources).items():
        yield rf"{TERM_TABLE}:(TERMS\.{re.escape(term)}|{re.escape(constant)})", {term, constant}


def _list_file_groups(groups: Iterable[str], sources: Mapping[str, bytes]) -> Iterator[tuple[str, set[str]]]:
    """Yield the pattern of each group of files and of each loss term's file, and the names that use it."""
    layers, terms = _find_layers(sources), _find_terms(sources)
    of_terms = []
    for file in filter(re.compile("losses/").match, sources):
        defined = _own_names(sources[file]) & terms.keys()
        # A term that the user adds to a shared file does not make that file a part.
        of_terms += [re.escape(file)] if defined & {*own_code.read_released().get(file, defined)} else []
    for group in (*groups, *of_terms):
        names = {name for file in sources if re.match(group, file) for name in _own_names(sources[file])}
        names |= {terms[constant] for constant in names & terms.keys()}
        yield group, names | ({ALL_LAYERS} if names & layers else set())


def _own_names(source: bytes) -> set[str]:
    definitions = split_definitions(source).items()
    return {name for name, nodes in definitions if not isinstance(nodes[0], ast.Import | ast.ImportFrom)}


def _find_terms(sources: Mapping[str, bytes]) -> dict[str, str]:
    """Return the name of each loss term by the name of its constant."""
    table = split_definitions(sources.get(TERM_TABLE, b""))
    return {ast.unparse(table[key][0]): key.removeprefix("TERMS.") for key in table if "TERMS." in key}


def _find_layers(sources: Mapping[str, bytes]) -> set[str]:
    """Return the names of the classes that derive from torch's modules."""
    of_models = (source for file, source in sources.items() if file.startswith("models/"))
    nodes = (parts[0] for source in of_models for parts in split_definitions(source).values())
    bases = {node.name: set(map(ast.unparse, node.bases)) for node in nodes if isinstance(node, ast.ClassDef)}
    layers = {"nn.Module"}
    while more := {name for name, names in bases.items() if names & layers} - layers:
        layers |= more
    return layers
