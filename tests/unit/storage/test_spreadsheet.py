"""Short texts and texts that are not prose are decoded exactly."""

import pytest

from semraft.storage.spreadsheet import decode_text


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
@pytest.mark.parametrize(
    "text",
    ["", "[]", "ÉTÉ\n", "größe_ä\nvélo", "€ sign\nl’été", '{"name": "señal", "counts": "Z`;0O1N2[^<@?"}'],
)
def test_a_text_reads_back_the_same(text, encoding):
    assert decode_text(text.encode(encoding)) == text
