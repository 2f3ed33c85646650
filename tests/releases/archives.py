"""The archives in `fixtures/`, each of which holds what one release has written."""

import tarfile
from pathlib import Path

FIXTURES = Path(__file__).with_name("fixtures")


def pack(folder, name):
    """Store the content of a folder as the fixture `name`, without the name of its owner."""

    def without_owner(member):
        return member.replace(uid=0, gid=0, uname="", gname="", deep=False)

    with tarfile.open(FIXTURES / f"{name}.tar.xz", "w:xz", preset=9) as archive:
        for path in sorted(folder.iterdir()):
            archive.add(path, path.name, filter=without_owner)


def unpack(name, folder):
    """Extract the fixture `name` into a folder."""
    with tarfile.open(FIXTURES / f"{name}.tar.xz") as archive:
        archive.extractall(folder, filter="data")
