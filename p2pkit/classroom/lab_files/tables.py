"""Read the small files that teachers write, as editors and spreadsheets save them.

A table is a workbook, or text with commas, semicolons, tabs or bars between columns.
"""

import csv
import io
import re
import unicodedata
import zipfile
from pathlib import Path
from typing import Any

from p2pkit.core import LabError
from p2pkit.core.libraries import load
from p2pkit.runtime.files import decode_text, normalize_newlines

Rows = list[list[str]]

TABLE_FORMATS = '"CSV UTF-8" or .xlsx'
"""The formats to save a table in, as spreadsheets name them."""

SEPARATORS = ",;\t|"

WORKBOOK = b"PK\x03\x04"
XLS_MAGIC = b"\xd0\xcf\x11\xe0"

SEPARATOR_LINE = re.compile(r"\s*sep=.\s*\n", re.IGNORECASE)
"""The first line of some CSV files, which names the separator for Excel."""

TEXT_ESCAPE = re.compile(r'="(.*)"|\'(.+)')
"""The ways to mark 00412 as text in a spreadsheet."""

ZERO_WIDTH = dict.fromkeys(map(ord, "\u200b\u200c\u200d\u200e\u200f\u2060\ufeff\0"))
"""Zero-width characters, which come along when text is copied from a web page."""


def text_of(path: Path) -> str:
    """Read a text file; raise `LabError` if it is not Unicode."""
    return normalize_newlines(unicode_text(path, path.read_bytes()))


def unicode_text(path: Path, data: bytes, save_as: str = "UTF-8") -> str:
    """Decode a file's content; raise `LabError` with a remedy if it is not Unicode."""
    try:
        return decode_text(data)
    except UnicodeDecodeError:
        reason = (
            f"{path} is not UTF-8 and does not name its encoding: save it as {save_as}"
        )
        raise LabError(reason) from None


def tables_in(path: Path) -> list[Rows]:
    """Return a file's rows once per separator or sheet.

    Cells are stripped, and empty rows are kept so that row numbers are the file's.
    Raises `LabError` if the file is neither Unicode text nor a workbook.
    """
    data = path.read_bytes()
    if data.startswith(WORKBOOK):
        return _sheets(path, data)
    if data.startswith(XLS_MAGIC):
        reason = f"{path} is an old Excel workbook: save it as {TABLE_FORMATS}"
        raise LabError(reason)
    text = normalize_newlines(unicode_text(path, data, TABLE_FORMATS))
    if "\0" in text:
        reason = f"{path} is neither text nor a workbook: save it as {TABLE_FORMATS}"
        raise LabError(reason)
    text = SEPARATOR_LINE.sub("\n", text, count=1) if text[:9].strip() else text
    return [_split(text, separator) for separator in SEPARATORS]


def plain_word(text: str) -> str:
    """Normalize a text to its lowercase letters and digits, without accents.

    Examples
    --------
    >>> plain_word("N° d'étudiant"), plain_word("ID-Nummer")
    ('ndetudiant', 'idnummer')
    """
    apart = unicodedata.normalize("NFKD", text.casefold())
    return "".join(char for char in apart if char.isalnum())


def plain_words(text: str) -> frozenset[str]:
    """Return the words of a text, each normalized by `plain_word`."""
    return frozenset(map(plain_word, text.split()))


def _split(text: str, separator: str) -> Rows:
    try:
        rows = csv.reader(io.StringIO(text), delimiter=separator, strict=False)
        return [[_clean_cell(cell) for cell in row] for row in rows]
    except csv.Error:
        return []


def _clean_cell(cell: str) -> str:
    text = cell.translate(ZERO_WIDTH).strip()
    quoted = TEXT_ESCAPE.fullmatch(text)
    return (quoted[1] or quoted[2] or "").strip() if quoted else text


def _sheets(path: Path, data: bytes) -> list[Rows]:
    openpyxl = load("openpyxl", "notebook")
    try:
        # Not read-only mode: some programs write wrong dimensions into a sheet.
        book = openpyxl.load_workbook(io.BytesIO(data), data_only=True)
    except (KeyError, ValueError, OSError, zipfile.BadZipFile) as error:
        reason = f'{path} is not a readable workbook: save it as "CSV UTF-8" ({error})'
        raise LabError(reason) from error
    return [
        [[_displayed_text(cell) for cell in row] for row in sheet.iter_rows()]
        for sheet in book.worksheets
    ]


def _displayed_text(cell: Any) -> str:
    """Return a cell as the spreadsheet shows it: 412 may be shown as 00412."""
    value = cell.value
    if value is None:
        return ""
    if isinstance(value, float):  # the General format hides rounding errors
        value = int(value) if value.is_integer() else round(value, 10)
    digits = str(cell.number_format).strip('"')
    if isinstance(value, int | float) and "%" in digits:  # 80% is stored as 0.8
        return f"{100 * value:g}%"
    if isinstance(value, int) and digits and set(digits) == {"0"}:
        return str(value).zfill(len(digits))
    return _clean_cell(str(value))
