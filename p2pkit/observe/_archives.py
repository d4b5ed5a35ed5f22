"""Recognizes archives, so that a reader can ask the user to unpack them."""

MAGICS = {
    b"PK\3\4": "zip", b"BZh": "bzip2", b"7z\xbc\xaf": "7-Zip", b"\xfd7zX": "xz",
    b"(\xb5/\xfd": "zstd", b'\4"M\x18': "lz4",
}  # fmt: skip
"""Magic numbers of unsupported compression formats; gzip is supported."""

TAR_MAGIC_OFFSET = 257
TAR_MAGIC = b"ustar"


def archive_format(data: bytes) -> str:
    """Return the archive or compression format of a file; empty if it has none.

    Examples
    --------
    >>> archive_format(b"BZh91AY&SY"), archive_format(b"ann bob")
    ('bzip2', '')
    """
    if data[TAR_MAGIC_OFFSET : TAR_MAGIC_OFFSET + len(TAR_MAGIC)] == TAR_MAGIC:
        return "tar"
    return next((name for begin, name in MAGICS.items() if data.startswith(begin)), "")
