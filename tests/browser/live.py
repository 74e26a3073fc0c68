"""Checks how pages update, on a daemon with steady traffic. Time is simulated, so no check waits for an interval."""

from playwright.sync_api import Page, Route, expect

# Counts the requests for updates, and those that have been applied.
WATCH = """() => {
    const real = window.fetch;
    Object.assign(window, {requests: 0, updates: 0, fetch: (...given) => (requests++, real(...given))});
    document.documentElement.dataset.updates = 0;
    AbortSignal.timeout = () => undefined;
    document.addEventListener("updated", () => document.documentElement.dataset.updates = ++updates);
}"""
HIDE = """hidden => {
    Object.defineProperty(document, "hidden", {value: hidden, configurable: true});
    document.dispatchEvent(new Event("visibilitychange", {bubbles: true}));
}"""
# More than the longest time between two updates.
LONG_MS = 61_000


class Live:
    def __init__(self, page: Page, base: str) -> None:
        self.page, self.base = page, base
        page.clock.install(time=0)
        page.clock.pause_at(86_400)

    def open(self, url: str) -> None:
        self.page.goto(self.base + url)
        self.page.evaluate(WATCH)

    def update(self) -> None:
        done = str(self.page.evaluate("updates"))
        self.page.clock.fast_forward(LONG_MS)
        expect(self.page.locator("html")).not_to_have_attribute("data-updates", done)

    def update_until_rows_have_moved(self) -> None:
        ids = self.page.locator("td.id")
        newest = ids.first.inner_text()
        for _ in range(1000):
            self.update()
            if ids.first.inner_text() != newest:
                return
        raise AssertionError("no new event has appeared")

    def ensure_no_request(self) -> None:
        before = self.page.evaluate("requests")
        self.page.clock.fast_forward(LONG_MS)
        assert self.page.evaluate("requests") == before

    def keeps_what_the_user_does(self) -> None:
        page = self.page
        self.open("/events")
        page.get_by_label("Outcome").select_option("failed")
        field = page.get_by_label("Source")
        field.press_sequentially("shop.che")
        field.press("ArrowLeft")
        page.evaluate("scrollTo(0, 40)")
        self.update_until_rows_have_moved()
        page.keyboard.type("x")
        expect(field).to_have_value("shop.chxe")
        expect(page.get_by_label("Outcome")).to_have_value("failed")
        assert page.evaluate("scrollY") == 40
        expect(page.locator("code.preview").first).to_contain_text("order")

        # The last row is the first to leave the list.
        link = page.locator("td.id a").last.element_handle()
        link.focus()
        self.update_until_rows_have_moved()
        assert link.evaluate("it => it == document.activeElement")

        page.locator("td.event strong").last.select_text()
        selected = page.evaluate("getSelection().toString()")
        self.update_until_rows_have_moved()
        assert selected and page.evaluate("getSelection().toString()") == selected

    def keeps_disclosures_and_kept_parts(self) -> None:
        page = self.page
        self.open("/target?rule=ship-parcels&target=carrier")
        health = page.locator("#health").inner_text()
        page.locator("#page summary", has_text="All settings").click()
        self.update()
        expect(page.locator("#page details pre")).to_be_visible()
        assert "Check again" in health and page.locator("#health").inner_text() == health

    def reads_a_plot(self) -> None:
        page = self.page
        self.open("/?range=10m")
        area, readout = (
            page.locator(".plot", has_text="from put to delivery").locator(".area"),
            page.locator(".plot-readout"),
        )
        area.focus()
        expect(readout).to_contain_text("p99")
        newest = readout.locator("p").inner_text()
        page.keyboard.press("Home")
        expect(readout.locator("p")).not_to_have_text(newest)
        self.update()
        expect(area).to_be_focused()
        page.keyboard.press("Escape")
        expect(readout).to_be_empty()
        page.locator(".plot", has_text="Events per minute").locator(".area").hover()
        expect(readout).to_contain_text("Unmatched")

    def rests_when_paused_or_hidden(self) -> None:
        page = self.page
        self.open("/buses")
        page.evaluate(HIDE, True)
        self.ensure_no_request()
        page.evaluate(HIDE, False)
        self.update()
        page.get_by_role("button", name="Pause updates").click()
        self.ensure_no_request()
        self.open("/do/put-queue")
        self.ensure_no_request()
        self.open("/queues")
        self.ensure_no_request()
        page.get_by_role("button", name="Resume updates").click()
        self.update()

    def says_when_updates_fail(self) -> None:
        def refuse(route: Route) -> None:
            route.abort()

        page, alert = self.page, self.page.get_by_role("alert")
        self.open("/buses")
        page.route("**/buses", refuse)
        page.clock.fast_forward(LONG_MS)
        expect(alert).to_contain_text("The node does not answer")
        expect(page.get_by_role("link", name="default")).to_be_visible()
        page.unroute("**/buses")
        self.update()
        expect(alert).to_be_empty()
        page.context.clear_cookies()
        page.clock.fast_forward(LONG_MS)
        expect(alert).to_contain_text("Your session has ended")
        self.ensure_no_request()

    def check_all(self) -> None:
        """It ends the session."""
        self.keeps_what_the_user_does()
        self.keeps_disclosures_and_kept_parts()
        self.reads_a_plot()
        self.rests_when_paused_or_hidden()
        self.says_when_updates_fail()
