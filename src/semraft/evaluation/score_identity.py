"""The identity of the scores that `evaluate` writes."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path

from torch import nn

from semraft.models.tensor_files import digest_of
from semraft.sample import FlowDataset, Pair
from semraft.storage.checksums import FRAME_ROLES, file_checksum
from semraft.storage.digests import digest
from semraft.storage.identity import Identity, identify_inputs, locate_input, state_request
from semraft.storage.own_code import Edits

COMPRESSED = (".png", ".jpg", ".jpeg", ".webp")


@dataclass(frozen=True)
class Scored:
    """The methods, the pairs and the options of an evaluation."""

    methods: Mapping[str, str | nn.Module]
    dataset: FlowDataset
    indices: Sequence[int]
    options: Mapping[str, object]
    code: Edits

    @cached_property
    def _pair_digests(self) -> list[str]:
        """Hash each pair's id and the content of its files, and then the same as release 0.22.0 knew it.

        That release recorded only the sizes of frames, which identify a compressed one.
        """
        checksum = cache(file_checksum)

        def describe(pair: Pair, by_size: bool) -> Iterator[object]:
            for role, path in pair.files.items():
                is_sized = by_size and role in FRAME_ROLES and path.suffix.lower() in COMPRESSED
                yield path.is_file() and (path.stat().st_size if is_sized else checksum(path))

        pairs = [self.dataset.pairs[index] for index in self.indices]
        return [digest(pair.id, [*describe(pair, by_size)]) for by_size in (False, True) for pair in pairs]

    def identify(self, inputs: Sequence[str], out: Path, options: Mapping[str, object]) -> Identity:
        """Return the identity of a file with its own `options`. `inputs` name the methods and the dataset."""
        weights = [method for method in self.methods.values() if isinstance(method, str)]
        data = identify_inputs(inputs, out, True, weights) | {"other pairs": self._pair_digests}
        files = [file.resolve() for pair in self.dataset.pairs[:1] for file in pair.files.values()]
        for folder in (name for name in inputs if name and Path(name).is_dir()):
            if any(file.is_relative_to(Path(folder).resolve()) for file in files):
                data[locate_input(folder, out)] = self._pair_digests
        for name, method in self.methods.items():
            if isinstance(method, nn.Module):
                data[locate_input(f"module {name}", out)] = [digest_of(method.state_dict())]
        return Identity(
            edits=self.code,
            data=data,
            request=state_request({**self.options, **options}),
            ranges={"pairs": (1, len(self.indices))},
        )
