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
from p2pkit.observe.inputs.tables import decoded, normalize_newlines

Rows = list[list[str]]

CODE_PAGES = [
    *(f"cp{number}" for number in (1252, 1250, 1251, 1253, 1254, 1255, 1256, 1257)),
    *("cp850", "mac_roman", "koi8_r", "cp932", "euc_jp", "gb18030", "big5", "euc_kr"),
]
"""Encodings that programs use without naming them; ASCII is the same in all."""

WESTERN_LETTERS = "àâæçéèêëîïôœùûüÿ äöüßé áéíóúñüç áâãàçéêíóôõúü àèéìòù åäöæøéü äõöšüž"
ALPHABETS = {
    "cp1252": WESTERN_LETTERS,
    "cp1250": "áčďéěíňóřšťúůýžäôľĺŕ ąćęłńóśźż áéíóöőúüű ăâîşţ čćđšž äöüß",
    "cp1254": "çğ\u0131i\u0307öşüâîû",
    "cp850": WESTERN_LETTERS,
    "mac_roman": WESTERN_LETTERS,
}
"""By code page, the most likely first, the non-ASCII letters of each language."""

LATIN_PAGES = ("cp1252", "cp1250", "cp1254", "cp1257")
"""Code pages that a few names often cannot distinguish."""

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
    """Read a text file that must be decoded exactly, such as a secret.

    Raises `LabError` if its encoding is unknown: a guess could change a letter, and
    another secret gives other hidden cases.
    """
    text = decoded(path.read_bytes())
    if text is None:
        reason = f"{path} is not UTF-8 and does not name its encoding: save it as UTF-8"
        raise LabError(reason)
    return text


def tables_in(path: Path) -> list[Rows]:
    """Return a table file's rows once per separator or sheet; see `read_tables`."""
    return read_tables(path)[0]


def read_tables(path: Path) -> tuple[list[Rows], str]:
    """Return a file's rows once per separator or sheet, and any inferred encoding.

    Cells are stripped, and empty rows are kept so that row numbers are the file's.
    Raises `LabError` if the file is neither text nor a workbook.
    """
    data = path.read_bytes()
    if data.startswith(WORKBOOK):
        return _sheets(path, data), ""
    if data.startswith(XLS_MAGIC):
        reason = f"{path} is an old Excel workbook: save it as CSV or .xlsx"
        raise LabError(reason)
    text = decoded(data)
    encoding = ""
    if text is None:
        encoding = _code_page(data)
        text = normalize_newlines(data.decode(encoding, "replace"))
    if "\0" in text:
        reason = f"{path} is neither text nor a workbook: save it as CSV or .xlsx"
        raise LabError(reason)
    text = SEPARATOR_LINE.sub("\n", text, count=1) if text[:9].strip() else text
    return [_split(text, separator) for separator in SEPARATORS], encoding


def _code_page(data: bytes) -> str:
    """Guess the legacy code page: the one that yields the most plausible words.

    Statistical detection fails on a few names, so it is used only for other scripts.
    """
    words = {
        word for word in re.findall(rb"[A-Za-z\x80-\xff]+", data) if not word.isascii()
    }

    def plausible(page: str) -> int:
        texts = (word.decode(page, "replace") for word in words)
        return sum(_is_word(text, ALPHABETS[page]) for text in texts)

    best = max(ALPHABETS, key=plausible)
    if 2 * plausible(best) > len(words):
        return best
    detector = load("charset_normalizer", "notebook")
    guess = detector.from_bytes(data, cp_isolation=CODE_PAGES).best()
    return best if guess is None else str(guess.encoding)


def _is_word(text: str, alphabets: str) -> bool:
    for word in re.split("[\xa0\u2019\u2013\xb0]", text):  # also between French words
        special = {*"".join(char for char in word if not char.isascii()).lower()}
        is_latin = len(word) < 3 or any(map(str.isascii, word))
        has_case = word.isupper() or not any(
            char.isupper() for char in word[1:] if not char.isascii()
        )
        in_alphabet = any(special <= {*alphabet} for alphabet in alphabets.split())
        if not (is_latin and has_case and in_alphabet):
            return False
    return True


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
        reason = f"{path} is not a readable workbook: save it as CSV ({error})"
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
