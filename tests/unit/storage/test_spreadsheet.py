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


@pytest.mark.parametrize(
    "content",
    [
        "car\n".encode("utf-8-sig") + "vélo\n".encode("cp1252"),
        "vélo\n".encode("cp1252") + "car\n".encode("utf-8-sig"),
        "car\n".encode("utf-16") + b"truck\n",
        "car\n".encode("utf-16") + b"bus",
        b"\xff\xfecar\nperson",
    ],
)
def test_a_mark_that_contradicts_the_content_is_rejected(content):
    with pytest.raises(ValueError, match="contradicts"):
        decode_text(content)


@pytest.mark.parametrize("text", ["汽车", "汽车\r\n路上\r\n", "car\n"])
@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
def test_both_byte_orders_of_utf_16(text, encoding):
    assert decode_text(f"\ufeff{text}".encode(encoding)) == text
