"""``watch(me)`` shows a student her own node in a room."""

import pytest

from p2pkit import Guest, Room, watch
from p2pkit.cluster.room import activity
from p2pkit.core import LocalProtocolError, Message, MsgpackCodec, Protocol
from p2pkit.core.value_text import value_text

pytestmark = [pytest.mark.sockets, pytest.mark.slow]

MARKUP = "<img src=x onerror=document.title=1> Prüfung"

KEEP_DRAWN_MARKUP = """() => {
  globalThis.drawnMarkup = "";
  const { prototype } = CanvasRenderingContext2D, { drawImage } = prototype;
  prototype.drawImage = function (image, ...place) {
    globalThis.drawnMarkup += decodeURIComponent(image.src ?? "");
    drawImage.call(this, image, ...place);
  };
}"""


class Tell(Message, frozen=True):
    body: bytes


class Count(Message, frozen=True):
    number: int


class Chat(Protocol):
    codec = MsgpackCodec(Tell, Count)
    topology = "complete"

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.heard = {}
        self.diary = None
        self._private = "hidden"

    def tell(self, text):
        for peer in self.contacts:
            self.ctx.send(peer, Tell(text.encode()))

    def count(self, limit):
        for number in range(limit):
            self.ctx.send(self.contacts[0], Count(number))

    def write(self, text):
        self.diary = text

    def receive(self, sender, message):
        if isinstance(message, Tell):
            self.heard[sender] = message.body


@pytest.fixture(scope="module")
def room():
    with Room(Chat, nodes=3, progress="none") as room:
        yield room


@pytest.fixture
def guests(room, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("USERPROFILE", str(tmp_path))
    with (
        Guest(room.address, room.code, "Ines", Chat) as ines,
        Guest(room.address, room.code, "Mia", Chat) as mia,
    ):
        yield ines, mia
    room.remove("Ines")
    room.remove("Mia")


def test_shows_her_neighbors_messages_and_state(room, guests):
    ines, mia = guests
    free = room[2].name
    ines.write("a secret")
    ines.tell("no exam")
    room.wait_until(lambda _: mia.inspect()["heard"], timeout_s=30)
    mia.tell(MARKUP)

    with watch(mia, where="still") as view:  # opened after the messages
        still = view.still()

    assert set(repr(still).splitlines()) == {
        "Mia's Chat node is alive",
        f"neighbors: Ines, {free}",
        f"you → Ines: Tell('{MARKUP}')",
        f"you → {free}: Tell('{MARKUP}')",
        "Ines → you: Tell('no exam')",
        "heard = {Ines: 'no exam'}",
        "diary = None",
    }
    assert "&lt;img" in still._repr_html_()
    assert "<img" not in still._repr_html_()


def test_a_class_with_its_own_inspect_says_what_its_state_is(room, guests):
    class Summarized(Chat):
        def inspect(self):
            return {"pages": len(self.diary or "")}

    with Guest(room.address, room.code, "Mia", Summarized) as mia:
        mia.write("abc")
        with watch(mia, where="still") as view:
            assert repr(view).splitlines()[2:] == ["pages = 3"]


def test_shows_a_running_timer(room, guests):
    class Waiting(Chat):
        def write(self, text):
            self.diary = self.ctx.after(1000, print)

    with Guest(room.address, room.code, "Mia", Waiting) as mia:
        mia.write("abc")
        with watch(mia, where="still") as view:
            assert "diary = '<active>'" in repr(view).splitlines()


def test_saves_to_the_home_folder(guests, tmp_path):
    with watch(guests[0], where="still") as view:
        view.save("~/mine.html")

    assert "Ines" in (tmp_path / "mine.html").read_text("utf-8")


def test_keeps_only_the_latest_messages(guests):
    _, mia = guests
    mia.count(activity.MAX_MESSAGES + 1)

    with watch(mia, where="still") as view:
        html = view.still()._repr_html_()

    assert html.count("Count(number=") == activity.MAX_MESSAGES
    assert "Count(number=0)" not in html


def test_refuses_what_needs_the_whole_overlay(guests):
    _, mia = guests
    with pytest.raises(LocalProtocolError, match=r"layout= .* the projector"):
        watch(mia, layout="ring")
    with (
        watch(mia, where="still") as view,
        pytest.raises(LocalProtocolError, match="the projector"),
    ):
        view.to_pyvis()


@pytest.mark.parametrize(
    ("data", "text"),
    [
        ("Grüße\n".encode(), r"'Grüße\n'"),
        (("試" * 99).encode(), "'" + "試" * 8 + "…"),
        (b"\xff\x00abc", "ff006162…"),
        (b"\x1b[2J", "1b5b324a"),
    ],
)
def test_only_bytes_that_are_text_read_as_text(data, text):
    assert value_text(data, max_chars=10, decode=True) == text


@pytest.mark.browser
def test_a_page_follows_her_node(guests, visitor, tmp_path):
    ines, mia = guests
    tab = visitor.tab
    with watch(mia, where="browser", show=False) as view:
        tab.goto(view.url)
        visitor.wait_for("svg", "Ines")

        ines.tell(MARKUP)
        visitor.wait_for("[data-kind=Tell]", f"Ines → you: Tell('{MARKUP}')")
        visitor.wait_for("[data-part=state]", MARKUP)
        assert tab.locator("img").count() == 0

        tab.get_by_label("Tell", exact=True).uncheck()
        mia.tell("hidden too")
        mia.count(1)
        visitor.wait_for("[data-kind=Count]", "you → Ines")
        assert tab.locator("[data-kind]:visible").count() == 1

        mia.close()
        visitor.wait_for("[data-part=title]", "you have left the room")
        assert visitor.errors == []
        tab.goto(view.save(tmp_path / "mine.html").as_uri())
        visitor.wait_for("[data-kind=Tell]", "hidden too")


@pytest.mark.parametrize("where", ["browser", "still"])
def test_a_recording_of_the_room_lacks_its_code(room, guests, tmp_path, where):
    view = watch(room, where=where, show=False)
    guests[0].tell("hello")

    page = view.save(tmp_path / "room.html").read_text(encoding="utf-8")
    view.close()

    assert f"{room.address}, code hidden" in page
    assert room.code not in page


@pytest.mark.browser
def test_a_picture_of_the_room_lacks_its_code(room, visitor):
    with watch(room, where="browser", show=False) as view:
        tab = visitor.open(view.url).tab
        visitor.wait_for('[data-label="Room"]', room.code)
        tab.evaluate(KEEP_DRAWN_MARKUP)

        with tab.expect_download():
            visitor.click("Save picture")

        drawn = tab.evaluate("drawnMarkup")
        assert f"{room.address}, code hidden" in drawn
        assert room.code not in drawn
        visitor.wait_for('[data-label="Room"]', room.code)
