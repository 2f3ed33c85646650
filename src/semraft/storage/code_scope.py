"""The edits that count for a result: all, except in the folders and the parts that it does not use."""

import ast
import re
from collections.abc import Iterable, Iterator, Mapping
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
    """A kind of result. Its patterns match the beginning of a key of `Edits`."""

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
        parts = list(_list_parts(self.parts, sources))
        names = set(self.names)
        while True:
            unused = "|".join([self.left_out, *(part for part, users in parts if names.isdisjoint(users))])
            keys = (key.split(":") for key in own_code.edits_in(sources) if not re.match(unused, key))
            nodes = (node for file, name in keys for node in split_definitions(sources[file]).get(name, ()))
            words = set(re.findall(r"\w+", " ".join(map(ast.unparse, nodes))))
            if words <= names:
                return {key: digest for key, digest in edits.items() if not re.match(unused, key)}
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


def _list_parts(groups: Iterable[str], sources: Mapping[str, bytes]) -> Iterator[tuple[str, set[str]]]:
    """Yield the pattern of each class of layers, loss term and group of files, and the names that use it."""
    layers = _find_layers(source for file, source in sources.items() if file.startswith("models/"))
    yield from ((rf"models/.*:{layer}\b", {layer, ALL_LAYERS}) for layer in layers)
    table = split_definitions(sources.get(TERM_TABLE, b""))
    terms = {ast.unparse(table[key][0]): key.removeprefix("TERMS.") for key in table if "TERMS." in key}
    for constant, term in terms.items():
        yield rf"{TERM_TABLE}:(TERMS\.{re.escape(term)}|{re.escape(constant)})$", {term, constant}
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


def _find_layers(sources: Iterable[bytes]) -> set[str]:
    """Return the names of the classes that derive from torch's modules."""
    nodes = (parts[0] for source in sources for parts in split_definitions(source).values())
    bases = {node.name: set(map(ast.unparse, node.bases)) for node in nodes if isinstance(node, ast.ClassDef)}
    layers = {"nn.Module"}
    while more := {name for name, names in bases.items() if names & layers} - layers:
        layers |= more
    return layers
