"""The published weights of RAFT and SEA-RAFT: their files, training data, licenses and scores."""

from dataclasses import dataclass, replace
from typing import NamedTuple

PRINCETON = "github.com/princeton-vl/RAFT, download_models.sh"
TORCHVISION = "torchvision.models.optical_flow"
HUGGING_FACE = "huggingface.co"
PTLFLOW = "github.com/hmorimitsu/ptlflow/releases/tag/weights1"


@dataclass(frozen=True, slots=True)
class PublicWeights:
    """A published file of weights."""

    file: str
    sha256: str
    """The SHA-256 digest of the file, its first eight digits, or "" if it is unknown."""
    about: str
    trained_on: tuple[str, ...]
    """Names of the datasets whose training split the weights were trained on."""
    arch: str = "large"
    source: str = TORCHVISION
    """Where the file is published."""
    repository: str = ""
    """The address on Hugging Face, as `owner/repo`."""
    license: str = "BSD-3"
    """The license of the model card or of the authors' project."""
    may_have_seen: tuple[str, ...] = ()
    """Names of the datasets whose images, but not their ground truth, may be among the training data."""


class _Training(NamedTuple):
    """The training data up to some stage, in words and as names of datasets."""

    about: str
    datasets: tuple[str, ...] = ()

    def then(self, stage: _Training) -> _Training:
        return _Training(f"{self.about}, then on {stage.about}", (*self.datasets, *stage.datasets))


_CHAIRS = ("flying-chairs",)
_THINGS = (*_CHAIRS, "flying-things", "flying-things-subset")
_MIXTURE = _Training("Sintel, KITTI 2015 and HD1K", ("sintel", "sintel-final", "kitti", "hd1k"))
_KITTI_AGAIN = _Training("KITTI 2015 only")

_ON_CHAIRS = _Training("trained on FlyingChairs", _CHAIRS)
_ON_THINGS = _Training("trained on FlyingChairs and FlyingThings3D", _THINGS)
_ON_SINTEL = _ON_THINGS.then(_MIXTURE)
_ON_KITTI = _ON_SINTEL.then(_KITTI_AGAIN)

_SEA_TARTAN = _Training("trained on TartanAir")
_SEA_CHAIRS = _Training("trained on TartanAir and FlyingChairs", _CHAIRS)
_SEA_THINGS = _Training("trained on TartanAir, FlyingChairs and FlyingThings3D", _THINGS)
_SEA_SINTEL = _SEA_THINGS.then(_MIXTURE)
_SEA_KITTI = _SEA_SINTEL.then(_KITTI_AGAIN)
_SEA_SPRING = _SEA_SINTEL.then(_Training("Spring", ("spring",)))

_ON_PHOTOGRAPHS = _Training("trained on pairs rendered from photographs, which may include KITTI's")


def _torchvision(arch: str, stage: str, sha256: str, training: _Training) -> PublicWeights:
    return PublicWeights(f"raft_{arch}_{stage}-{sha256}.pth", sha256, *training, arch)


def _sea_raft(stage: str, size: str, sha256: str, training: _Training) -> PublicWeights:
    name = f"{stage}-{size}"
    arch = f"sea-raft-{size.lower()}"
    return PublicWeights(f"{name}.pth", sha256, *training, arch, HUGGING_FACE, f"MemorySlices/{name}")


def _ptlflow(arch: str, stem: str, sha256: str, training: _Training) -> PublicWeights:
    return PublicWeights(f"{stem}-{sha256}.ckpt", sha256, *training, arch, PTLFLOW)


def _flow_anything(stage: str, sha256: str, training: _Training) -> PublicWeights:
    weights = _ptlflow("sea-raft-m", f"flow_anything-{stage}", sha256, training)
    kitti = ("kitti", "kitti-2012", "kitti-raw", "kitti-raw-moving")
    return replace(weights, license="none stated", may_have_seen=kitti)


NAMED = {
    "raft-things": _torchvision("large", "C_T_V1", "22a6c225", _ON_THINGS),
    "raft-large": _torchvision("large", "C_T_SKHT_V2", "ff5fadd5", _ON_SINTEL),
    "raft-kitti": _torchvision("large", "C_T_SKHT_K_V2", "b5c70766", _ON_KITTI),
    "raft-small": _torchvision("small", "C_T_V2", "01064c6d", _ON_THINGS),
    "sea-raft-things": _sea_raft("Tartan-C-T432x960", "M", "41f9a087", _SEA_THINGS),
    "sea-raft-spring": _sea_raft("Tartan-C-T-TSKH-spring540x960", "M", "cb8cfbf1", _SEA_SPRING),
    "sea-raft-spring-s": _sea_raft("Tartan-C-T-TSKH-spring540x960", "S", "d6a75e47", _SEA_SPRING),
}
"""The weights that are downloaded by a short name.

`raft-things` is torchvision's port of the RAFT authors' raft-things.pth, the start of the original study."""

TORCHVISION_FILES = (
    *(known for known in NAMED.values() if known.source == TORCHVISION),
    _torchvision("large", "C_T_V2", "1bb1363a", _ON_THINGS),
    _torchvision("large", "C_T_SKHT_V1", "0b8c9e55", _ON_SINTEL),
    _torchvision("large", "C_T_SKHT_K_V1", "4a6a5039", _ON_KITTI),
    _torchvision("small", "C_T_V1", "ad48884c", _ON_THINGS),
)
"""All RAFT weights of torchvision. Each can also be downloaded by its file name."""

PRINCETON_FILES = tuple(
    PublicWeights(f"raft-{name}.pth", sha256, *training, "small" if name == "small" else "large", PRINCETON)
    for name, sha256, training in (
        ("small", "c7d41b9cc88442bb8aa911dbb33086dac55a226394b142937ff22d5578717332", _ON_THINGS),
        ("chairs", "c6c75465cf995d137f89ca2e2d08594ed390befbb8859f7f65c48bcc8feb0fd7", _ON_CHAIRS),
        ("things", "fcfa4125d6418f4de95d84aec20a3c5f4e205101715a79f193243c186ac9a7e1", _ON_THINGS),
        ("sintel", "90630d2e7d488a0d3ccb5e8194524850c4c05c732ea4ff99799822c7fa5c5cbf", _ON_SINTEL),
        ("kitti", "b9d170362415e1a27bd8402ee966a3ddf0d60df9b2df2c0b4949f5ced490a9e6", _ON_KITTI),
    )
)
"""The files of the RAFT authors. semraft reads them but does not download them."""

SEA_RAFT_FILES = (
    *(known for known in NAMED.values() if known.source == HUGGING_FACE),
    *(_sea_raft("Tartan480x640", size, "", _SEA_TARTAN) for size in "MS"),
    *(_sea_raft("Tartan-C368x496", size, "", _SEA_CHAIRS) for size in "MS"),
    _sea_raft("Tartan-C-T432x960", "S", "", _SEA_THINGS),
    _sea_raft("Tartan-C-T-TSKH432x960", "M", "83e4319d", _SEA_SINTEL),
    _sea_raft("Tartan-C-T-TSKH432x960", "S", "9752a49f", _SEA_SINTEL),
    _sea_raft("Tartan-C-T-TSKH-kitti432x960", "M", "9a2d2a9b", _SEA_KITTI),
    _sea_raft("Tartan-C-T-TSKH-kitti432x960", "S", "b607b2ca", _SEA_KITTI),
)
"""The stages of the SEA-RAFT authors, whose .pth files and repositories have the same names.

The digests are those of model.safetensors. Third parties report them, so they recognize a file but never
reject one."""

PTLFLOW_FILES = (
    _ptlflow("large", "raft-chairs", "590f38f7", _ON_CHAIRS),
    _ptlflow("large", "raft-things", "802bbcfd", _ON_THINGS),
    _ptlflow("large", "raft-sintel", "fb44381e", _ON_SINTEL),
    _ptlflow("large", "raft-kitti", "3a831a4b", _ON_KITTI),
    _ptlflow("small", "raft_small-things", "b7d9f997", _ON_THINGS),
    _ptlflow("sea-raft-s", "sea_raft_s-tartan", "f7e26f21", _SEA_TARTAN),
    _ptlflow("sea-raft-s", "sea_raft_s-chairs", "6980249f", _SEA_CHAIRS),
    _ptlflow("sea-raft-s", "sea_raft_s-things", "a15c1713", _SEA_THINGS),
    _ptlflow("sea-raft-s", "sea_raft_s-sintel", "bb63371a", _SEA_SINTEL),
    _ptlflow("sea-raft-s", "sea_raft_s-kitti", "3a96c1cc", _SEA_KITTI),
    _ptlflow("sea-raft-s", "sea_raft_s-spring", "4d13c106", _SEA_SPRING),
    _ptlflow("sea-raft-m", "sea_raft_m-tartan", "e684ed5f", _SEA_TARTAN),
    _ptlflow("sea-raft-m", "sea_raft_m-chairs", "1cb7b11e", _SEA_CHAIRS),
    _ptlflow("sea-raft-m", "sea_raft_m-things", "ac45dd7f", _SEA_THINGS),
    _ptlflow("sea-raft-m", "sea_raft_m-sintel", "f8bb7e3f", _SEA_SINTEL),
    _ptlflow("sea-raft-m", "sea_raft_m-kitti", "e51f7603", _SEA_KITTI),
    _ptlflow("sea-raft-m", "sea_raft_m-spring", "de7c13e2", _SEA_SPRING),
    _flow_anything("mixed288", "821b5025", _ON_PHOTOGRAPHS),
    _flow_anything("mixed432", "0beef53e", _ON_PHOTOGRAPHS),
    _flow_anything("mixed_tskh432", "4786f170", _ON_PHOTOGRAPHS.then(_MIXTURE)),
)
"""The checkpoints of ptlflow 0.4.2 for the built-in architectures. semraft does not download them."""


class Advice(NamedTuple):
    """What helps a user to choose weights."""

    kitti: str
    """The published EPE and Fl on KITTI 2015's training pairs. docs/weights.md names the sources."""
    use: str


ADVICE = {
    "small": Advice("none published", "prediction without a download"),
    "raft-things": Advice("5.02 / 17.5", "the original study"),
    "raft-large": Advice("none published", "any frames; drives need the geometry"),
    "raft-kitti": Advice("Fl 5.19 on the test set", "streets like KITTI's, with the geometry"),
    "raft-small": Advice("7.60 / 25.2", "fine-tuning on a CPU"),
    "sea-raft-things": Advice("4.29 / 13.9", "the study with SEA-RAFT"),
    "sea-raft-spring": Advice("5.81 / 14.5 (seen)", "any frames, as in its authors' example"),
    "sea-raft-spring-s": Advice("7.91 / 18.2 (seen)", "faster prediction"),
    "raft-small.pth": Advice("7.66 / 25.3", "repeating figures that name this file"),
    "raft-sintel.pth": Advice("none published", "dashcam videos, with the geometry"),
    "raft-kitti.pth": Advice("Fl 5.10 on the test set", "streets like KITTI's, with the geometry"),
    "sea_raft_m-tartan-e684ed5f.ckpt": Advice("3.57 / 9.9", "driving scenes, with no real training pairs"),
    "flow_anything-mixed432-0beef53e.ckpt": Advice(
        "1.88 / 5.5", "driving scenes, after a check on your camera"
    ),
}
"""The rows of the table in `semraft weights` and in the docs."""
