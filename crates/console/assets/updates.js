// @ts-check
/* global AbortSignal, DOMParser, Element, Event, addEventListener, clearTimeout, document, fetch, getSelection */
/* global location, performance, sessionStorage, setTimeout */
// Loads the page again at intervals, and changes only what differs. What the user is busy with stays as it is.
{
  // Without input for this long, updates slow down.
  const IDLE_AFTER_MS = 300_000;
  const IDLE_FACTOR = 4;
  // A page waits this many times as long as its last update took, so that a costly page cannot keep a node busy.
  const SLOW_FACTOR = 50;
  const LONGEST_WAIT_MS = 60_000;
  const TIMEOUT_MS = 45_000;
  // Elements that are told from their siblings by their content, and what in it names them.
  const ITEMS = "tr, li, .card, details, section, figure, form";
  const MARKS = "[data-key], h2, figcaption, summary, a[href], [name]";
  const FIELDS = "input:not([type=hidden]), select, textarea";

  /** The disclosures that the user has clicked. @type {WeakSet<Element>} */
  const clicked = new WeakSet();

  /** @param {Element} element */
  const nameOf = (element) =>
    element.getAttribute("id") ??
    element.getAttribute("data-key") ??
    element.getAttribute("href") ??
    element.getAttribute("name");

  /** A node of the new page takes the place of the first old sibling with the same key. @param {Node} node */
  const keyOf = (node) => {
    if (!(node instanceof Element)) return node.nodeName;
    const mark = node.matches(ITEMS) ? node.querySelector(MARKS) : null;
    // Headings can have counts in them.
    const name = nameOf(node) ?? (mark && (nameOf(mark) ?? mark.textContent.replace(/[\d,.]/g, "")));
    return `${node.nodeName} ${name ?? node.classList[0] ?? ""}`;
  };

  /** @param {Node} node */
  const isSelected = (node) => {
    const selection = getSelection();
    return selection !== null && !selection.isCollapsed && selection.getRangeAt(0).intersectsNode(node);
  };

  /** Whether removing or moving the node would take something from the user. @param {Node} node */
  const isInUse = (node) => {
    if (node.contains(document.activeElement) || isSelected(node)) return true;
    if (!(node instanceof Element)) return false;
    return [node, ...node.querySelectorAll("details")].some((it) => clicked.has(it) && it.matches("[open]"));
  };

  /** @param {Node} old @param {Node} fresh */
  const merge = (old, fresh) => {
    if (old.isEqualNode(fresh)) return;
    if (!(old instanceof Element && fresh instanceof Element)) {
      if (!isSelected(old)) old.nodeValue = fresh.nodeValue;
    } else if (!old.matches(FIELDS) && !fresh.hasAttribute("data-keep")) {
      for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
        const value = fresh.getAttribute(name);
        if (name === "open" || value === old.getAttribute(name)) continue;
        if (value === null) old.removeAttribute(name);
        else old.setAttribute(name, value);
      }
      mergeChildren(old, fresh);
    }
  };

  /** @param {Element} old @param {Element} fresh */
  const mergeChildren = (old, fresh) => {
    const unmatched = Map.groupBy([...old.childNodes], keyOf);
    const wanted = [...fresh.childNodes].map((node) => {
      const match = unmatched.get(keyOf(node))?.shift();
      if (match) merge(match, node);
      return match ?? node;
    });
    const gone = new Set([...unmatched.values()].flat());
    for (const node of gone) if (!isInUse(node)) node.remove();
    let next = old.firstChild;
    for (const node of wanted) {
      while (next && gone.has(next)) next = next.nextSibling;
      // A node that moves loses the focus, so the others move around it.
      if (node === next || (node.parentNode === old && isInUse(node))) next = node.nextSibling;
      else old.insertBefore(node, next);
    }
  };

  /** Decides when to update, and tells the user how that goes. */
  class Updates {
    isPaused = sessionStorage.getItem("paused") !== null;
    isLoading = false;
    hasEnded = false;
    failures = 0;
    timer = 0;
    lastInput = performance.now();
    lastUpdate = performance.now();
    tookMs = 0;

    /** @param {HTMLElement} page @param {HTMLElement} control @param {HTMLElement} problem */
    constructor(page, control, problem) {
      this.page = page;
      this.control = control;
      this.problem = problem;
    }

    start() {
      this.control.querySelector("button")?.addEventListener("click", () => this.togglePause());
      for (const type of ["pointermove", "pointerdown", "keydown", "wheel", "visibilitychange"]) {
        const onInput = () => {
          const wasIdle = this.isIdle();
          this.lastInput = performance.now();
          if (wasIdle || type === "visibilitychange") this.plan();
        };
        addEventListener(type, onInput, { passive: true, capture: true });
      }
      this.control.hidden = false;
      this.show("");
      this.plan();
    }

    isIdle() {
      return performance.now() - this.lastInput > IDLE_AFTER_MS;
    }

    togglePause() {
      this.isPaused = !this.isPaused;
      if (this.isPaused) sessionStorage.setItem("paused", "");
      else sessionStorage.removeItem("paused");
      this.show("");
      this.plan();
      if (!this.isPaused && !this.isLoading) void this.update();
    }

    /** @param {string} text */
    show(text) {
      const [label, button] = this.control.children;
      const state = this.hasEnded ? "ended" : this.isPaused ? "paused" : this.failures > 0 ? "failing" : "live";
      this.control.dataset.state = state;
      label.textContent = { ended: "Logged out", paused: "Paused", failing: "Not up to date", live: "Live" }[state];
      button.textContent = this.isPaused ? "Resume updates" : "Pause updates";
      button.toggleAttribute("hidden", this.hasEnded);
      // Screen readers announce every change of an alert.
      if (this.problem.textContent !== text) this.problem.textContent = text;
    }

    plan() {
      clearTimeout(this.timer);
      if (this.isLoading || this.isPaused || this.hasEnded || document.hidden) return;
      const factor = Math.max(this.isIdle() ? IDLE_FACTOR : 1, 2 ** (this.failures - 1));
      const intervalMs = Number(this.control.dataset.seconds) * 1000 * factor;
      const waitMs = Math.min(Math.max(intervalMs, this.tookMs * SLOW_FACTOR), LONGEST_WAIT_MS);
      this.timer = setTimeout(() => this.update(), this.lastUpdate + waitMs - performance.now());
    }

    /** Returns why the page is not up to date, or else empty text. */
    async load() {
      const headers = { "bascule-update": this.page.dataset.shown || "none" };
      const signal = AbortSignal.timeout(TIMEOUT_MS);
      const response = await fetch(location.href, { headers, redirect: "manual", signal });
      const loaded = new DOMParser().parseFromString(await response.text(), "text/html");
      if (response.status >= 500 || response.status === 429) {
        const why = loaded.querySelector(".notice.bad > p, p.notice.bad");
        return why?.textContent ?? `The status is ${response.status}.`;
      }
      const [fresh, control] = [loaded.getElementById("page"), loaded.getElementById("updates")];
      // Without a session, the node answers with a redirect or the login page.
      this.hasEnded = fresh === null;
      if (fresh === null || this.isPaused || loaded.getElementById("unchanged")) return "";
      if (control === null || fresh.dataset.status !== this.page.dataset.status) {
        // The resource is gone or forbidden, or an error is over. That is another page, with nothing to keep.
        location.reload();
        return "";
      }
      mergeChildren(this.page, fresh);
      this.page.dataset.shown = fresh.dataset.shown;
      this.control.dataset.seconds = control.dataset.seconds;
      document.dispatchEvent(new Event("updated"));
      return "";
    }

    async update() {
      clearTimeout(this.timer);
      this.isLoading = true;
      const began = performance.now();
      const why = await this.load().catch(() => "The node does not answer.");
      this.isLoading = false;
      this.lastUpdate = performance.now();
      this.failures = why ? this.failures + 1 : 0;
      this.tookMs = why ? 0 : this.lastUpdate - began;
      const age = `This page is from ${this.page.querySelector(".loaded time")?.textContent} UTC.`;
      if (this.hasEnded) {
        const link = Object.assign(document.createElement("a"), { href: "/login", textContent: "Log in again" });
        this.show(`Your session has ended. ${age} `);
        this.problem.append(link);
      } else {
        this.show(why && !this.isPaused ? `Updates fail, and are tried again. ${why} ${age}` : "");
      }
      this.plan();
    }
  }

  document.addEventListener("click", ({ target }) => {
    const details = target instanceof Element && target.closest("details");
    if (details) clicked.add(details);
  });
  const [page, control, problem] = ["page", "updates", "updates-problem"].map((id) => document.getElementById(id));
  if (page && control && problem) new Updates(page, control, problem).start();
}
