"""Drives the playground in a tab, as a visitor does."""

import re

from docs.book import PLAYGROUND

PAGE = PLAYGROUND / "playground.html"
LIMIT_MS = 180_000
EDITOR = "ace.edit('editor')"
SCENARIO = "ace.edit('scenario')"


def page_url(host):
    return f"{host.url}/{PLAYGROUND.name}/{PAGE.name}"


class PlaygroundTab:
    """`host` serves the folder above the playground, which so stands at a sub-path."""

    def __init__(self, browser, host, **options):
        options = {"viewport": {"width": 1280, "height": 720}} | options
        self.tab = browser.new_page(**options)
        self.tab.set_default_timeout(LIMIT_MS)
        self.url = page_url(host)
        self.errors = []
        self.refused = []
        self.tab.on("pageerror", lambda error: self.errors.append(str(error)))
        self.tab.context.route(re.compile(r"^https?://(?!127\.0\.0\.1:)"), self._refuse)

    def _refuse(self, route):
        self.refused.append(route.request.url)
        route.abort()

    def open(self, fragment):
        """Go to a fragment, and wait for the recording that it brings."""
        if self.tab.url == f"{self.url}#{fragment}":
            return
        if self.tab.url.startswith(self.url):
            # In a tab that is not selected, a view may never have been drawn.
            old = self.tab.frame_locator("#overlay iframe").locator(".p2pkit")
            old.evaluate("(root) => root.dataset.outdated = 'yes'")
        self.tab.goto(f"{self.url}#{fragment}")
        self.view("overlay").wait_for()

    def reload(self):
        self.tab.reload()
        self.view("overlay").wait_for()

    def view(self, name):
        frame = self.tab.frame_locator(f"#{name} iframe")
        return frame.locator(".p2pkit[data-drawn]:not([data-outdated])").first

    def wait_for(self, element, text):
        self.tab.locator(f"#{element}", has_text=text).wait_for()

    def text(self, element):
        return self.tab.locator(f"#{element}").text_content()

    @property
    def source(self):
        return self.tab.evaluate(f"{EDITOR}.getValue()")

    @source.setter
    def source(self, text):
        self.tab.evaluate(f"(text) => void {EDITOR}.setValue(text, -1)", text)

    @property
    def scenario(self):
        return self.tab.evaluate(f"{SCENARIO}.getValue()")

    @scenario.setter
    def scenario(self, text):
        self.tab.evaluate(f"(text) => void {SCENARIO}.setValue(text, -1)", text)

    def marked_lines(self, editor=EDITOR):
        marks = self.tab.evaluate(f"{editor}.session.getAnnotations()")
        return [one["row"] + 1 for one in marks]

    def suggest(self, number):
        self.tab.locator("#edit-list button").nth(number).click()

    def link(self):
        """Press Copy link, and return the link's fragment."""
        self.tab.click("#share")
        return self.tab.locator("#notice input").input_value().partition("#")[2]

    def run(self):
        """Press Run, and return the digest of the messages, or None after a failure."""
        self.tab.click("#run")
        return self.finish()

    def finish(self):
        ended = "#result:is([data-state=finished], [data-state=failed])"
        return self.tab.locator(ended).get_attribute("data-digest")
