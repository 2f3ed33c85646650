"""The table of the stable interface in docs/reference/python.md is true and complete."""

import semraft
from semraft import losses
from tests.releases.documented import documented_names, stable_table, value_of, with_their_types
from tests.releases.history import ROOT

LISTED = stable_table(ROOT)


def test_every_exported_name_is_listed():
    exported = {f"{module.__name__}.{name}" for module in (semraft, losses) for name in module.__all__}
    assert exported - set(LISTED) == set()


def test_the_names_that_pages_use_and_their_types_are_listed():
    listed = list(map(value_of, LISTED))
    used = documented_names(ROOT)
    unlisted = [name for name in used if not any(value_of(name) is value for value in listed)]
    unlisted += [kind for kind in with_their_types(used) if isinstance(kind, type) and kind not in listed]
    assert unlisted == []
