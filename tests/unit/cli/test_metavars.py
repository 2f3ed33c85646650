"""Optional values with a plain placeholder still accept `None`."""

import tyro

from semraft.cli.metavars import plain_metavars


def test_none_is_still_a_value():
    def options(pairs: int | None = 3, size: tuple[int, int] | None = (1, 2)):
        return pairs, size

    def parse(text):
        return tyro.cli(options, args=text.split(), registry=plain_metavars())

    assert parse("--pairs None --size None") == (None, None)
    assert parse("--pairs 5 --size 6 7") == (5, (6, 7))
