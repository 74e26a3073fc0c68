"""Opens every screen of a console in Chromium, light, dark and narrow, and fails on what a user should not meet.

Arguments: the name of the scene, a one-time link, and pages to start from besides the overview.
`tests/tests/console/chromium.rs` runs it. If BASCULE_SCREENSHOTS names a folder, each screen is saved there.
The scene `updates` runs the checks of `live.py` instead, and `picture` saves one page as the file BASCULE_PICTURE.
"""

import os
import re
import shutil
import sys
from collections import deque
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from playwright.sync_api import ConsoleMessage, Page, Request, ViewportSize, expect, sync_playwright

from live import Live

AXE = (Path(sys.prefix) / "axe.min.js").read_text()
CONTROLS = "a[href], button, input:not([type=hidden]), select, textarea, summary, [tabindex='0']"
WIDE: ViewportSize = {"width": 1280, "height": 800}
NARROW: ViewportSize = {"width": 390, "height": 844}
# Chromium must reach nothing but the console.
FLAGS = ["--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
# Records for each control whether it showed an outline when it got the focus.
WATCH_FOCUS = """() => {
    window.focused = new Set();
    addEventListener("focusin", ({target}) => getComputedStyle(target).outlineStyle != "none" && focused.add(target));
}"""
# Updates the page once, and pauses it again.
UPDATE_ONCE = """() => new Promise((resolve, reject) => {
    const button = document.querySelector("#updates button");
    if (!button) return resolve();
    document.addEventListener("updated", () => resolve(button.click()), {once: true});
    const problem = document.getElementById("updates-problem");
    new MutationObserver(() => reject(new Error(problem.textContent))).observe(problem, {childList: true});
    button.click();
})"""


def kind(url: str) -> str:
    """Pages are of one kind if their queries have the same fields."""
    parts = urlsplit(url)
    fields = [value if name == "show" else name for name, value in parse_qsl(parts.query) if name != "range"]
    return "-".join([parts.path.strip("/").replace("/", "-") or "overview", *fields])


class Check:
    def __init__(self, page: Page, scene: str, origin: str) -> None:
        self.page, self.scene, self.origin = page, scene, origin
        self.session_path = ""
        self.problems: list[str] = []
        page.on("console", self.on_message)
        page.on("request", self.on_request)
        page.on("pageerror", lambda error: self.report(f"script error: {error}"))

    def report(self, problem: str) -> None:
        self.problems.append(f"{self.page.url}: {problem}")

    def on_message(self, message: ConsoleMessage) -> None:
        # Chromium logs the status of a page that is refused as a whole. Violations of the CSP are errors here too.
        is_refusal = self.scene == "few-rights" and "the server responded with a status of 403" in message.text
        is_staged = self.scene == "updates" and "net::ERR_FAILED" in message.text
        if message.type in ("error", "warning") and not is_refusal and not is_staged:
            self.report(f"console: {message.text}")

    def on_request(self, request: Request) -> None:
        if not request.url.startswith((self.origin, "data:")):
            self.report(f"it loads {request.url}")

    def look(self, name: str) -> None:
        page, folder = self.page, os.environ.get("BASCULE_SCREENSHOTS")
        page.evaluate(AXE)
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme=scheme)
            for found in page.evaluate("axe.run({resultTypes: ['violations'], preload: false})")["violations"]:
                if found["impact"] in ("serious", "critical"):
                    self.report(f"axe, {scheme}: {found['id']} at {found['nodes'][0]['html'][:200]}")
            if folder:
                page.screenshot(path=Path(folder, f"{self.scene}-{name}-{scheme}.png"), full_page=True)
        if page.locator("#injected").count():
            self.report("text became markup")
        page.emulate_media(color_scheme="light")
        for size in (NARROW, WIDE):
            page.set_viewport_size(size)
            if page.evaluate("document.documentElement.scrollWidth > innerWidth"):
                self.report(f"the page is wider than a window of {size['width']} pixels")
            if folder and size is NARROW:
                page.screenshot(path=Path(folder, f"{self.scene}-{name}-narrow.png"), full_page=True)

    def tab_through(self) -> None:
        count = self.page.locator(CONTROLS).locator("visible=true").count()
        self.page.evaluate(WATCH_FOCUS)
        for _ in range(count):
            self.page.keyboard.press("Tab")
        if (reached := self.page.evaluate("focused.size")) != count:
            self.report(f"the keyboard reaches and marks {reached} of {count} controls")

    def crawl(self, starts: list[str]) -> None:
        waiting, seen = deque([*starts, "/"]), set[str]()
        while waiting:
            url = waiting.popleft().removeprefix(self.session_path)
            if url.startswith("/") and (kind(url) not in seen or url in starts):
                name = f"{kind(url)}-{starts.index(url)}" if url in starts else kind(url)
                starts = ["" if start == url else start for start in starts]
                seen.add(kind(url))
                self.page.goto(self.origin + self.session_path + url)
                self.page.evaluate(UPDATE_ONCE)
                self.look(name)
                self.tab_through()
                waiting += self.page.eval_on_selector_all("a", "all => all.map(it => it.getAttribute('href'))")
        print(f"{self.scene}: {len(seen)} kinds of screens")

    def use_the_narrow_menu(self) -> None:
        page = self.page
        page.set_viewport_size(NARROW)
        page.goto(f"{self.origin}{self.session_path}/buses")
        link = page.get_by_role("navigation", name="Main").get_by_role("link", name="Cluster")
        expect(link).to_be_hidden()
        page.get_by_role("button", name="Menu").click()
        expect(page.get_by_role("button", name="Log out")).to_be_in_viewport()
        if folder := os.environ.get("BASCULE_SCREENSHOTS"):
            page.screenshot(path=Path(folder, f"{self.scene}-menu-narrow.png"))
        link.click()
        expect(page.locator("h1")).to_have_text("Cluster")
        page.set_viewport_size(WIDE)

    def follow_links_from_elsewhere(self) -> None:
        for path in ("", "/s/of-a-colleague"):
            self.page.goto(f"{self.origin}{path}/buses?prefix=d", wait_until="commit")
            self.page.wait_for_url(f"{self.origin}{self.session_path}/buses?prefix=d")

    def edit_a_rule_by_keyboard(self) -> None:
        page, keyboard = self.page, self.page.keyboard
        page.goto(f"{self.origin}{self.session_path}/do/put-rule?bus=shop&rule=orders")
        expect(page.locator("#preview")).to_contain_text("It matches 1 of")
        for key in ("Tab", "Enter", "Tab", "Control+a"):
            keyboard.press(key)
        keyboard.insert_text('{"source": ["other"]}')
        # The focus is on the button when the live test is sent. That must not press it.
        for _ in range(20):
            keyboard.press("Tab")
            if page.evaluate("document.activeElement.name") == "confirm":
                break
        expect(page.locator("#preview")).to_contain_text(re.compile("will be saved.*It matches 0 of.*lost 1 event"))
        self.look("live-test")
        keyboard.press("Enter")
        expect(page.get_by_role("status")).to_contain_text("was saved")
        self.look("saved")

    def pick_a_target(self) -> None:
        page = self.page
        page.goto(f"{self.origin}{self.session_path}/do/put-target?bus=shop&rule=orders")
        page.get_by_label("Id", exact=True).fill("picked")
        page.locator("select[name=arn-picked]").select_option(label="jobs")
        expect(page.locator("#preview")).to_contain_text(re.compile("will be saved.*:jobs"))
        self.look("picked")

    def look_at_all(self, starts: list[str]) -> None:
        # A page must hold still while it is examined. The pause lasts for the tab.
        self.page.get_by_role("button", name="Pause updates").click()
        self.follow_links_from_elsewhere()
        self.use_the_narrow_menu()
        self.crawl(starts)
        if self.scene == "one":
            self.edit_a_rule_by_keyboard()
        if self.scene in ("one", "many-managed"):
            self.pick_a_target()


def main(scene: str, link: str, *starts: str) -> None:
    expect.set_options(timeout=30_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=FLAGS)
        context = browser.new_context(viewport=WIDE, device_scale_factor=1.5 if scene == "picture" else 1)
        check = Check(context.new_page(), scene, link.partition("/login")[0])
        check.page.goto(check.origin)
        check.look("login")
        check.page.goto(link)
        check.look("link")
        check.page.get_by_role("button", name="Log in").press("Enter")
        expect(check.page.locator("h1")).to_have_text("Overview")
        check.page.wait_for_load_state()
        check.session_path = urlsplit(check.page.url).path.removesuffix("/")
        if scene == "updates":
            Live(check.page, check.origin + check.session_path).check_all()
        elif scene == "picture":
            check.page.goto(check.origin + check.session_path + starts[0])
            check.page.screenshot(path=os.environ["BASCULE_PICTURE"])
        else:
            check.look_at_all(list(starts))
    sys.exit("\n".join(check.problems) or 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
