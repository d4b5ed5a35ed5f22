"""How a verdict is displayed in a notebook."""

import pytest

from p2pkit.classroom.labs import find
from p2pkit.classroom.labs.check_report import NO_PICTURES, CheckReport, picture_html
from p2pkit.harness import Finding, Overlay, Verdict


def test_picture_is_drawn_unless_disabled_by_the_environment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    picture = Overlay("Who <heard> it", {"a": "told", "b": "not told"}, (("a", "b"),))
    drawn = picture_html(picture)

    monkeypatch.setenv(NO_PICTURES, "1")

    assert "<img" in drawn
    assert picture_html(picture) == "<p>Who &lt;heard&gt; it</p>"


def test_a_failed_requirement_does_not_read_as_a_fact() -> None:
    findings = Finding("it stops", 0.0), Finding("it is fast", 0.5), Finding("a", 1.0)
    report = CheckReport(find("lab0_wire")["1.1"], Verdict(findings), 0.0)

    for text in repr(report), report._repr_html_():
        assert "not met: it stops" in text
        assert "partly met: it is fast" in text
        assert "not met: a" not in text
