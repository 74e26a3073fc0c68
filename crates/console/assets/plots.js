// @ts-check
/* global Element, HTMLElement, SVGElement, addEventListener, document, scrollX, scrollY */
// Shows the values of a plot for the time under the pointer, or for the time that the arrow keys have chosen.
{
  /** @param {string} tag @param {string} className @param {...(string | Node)} children */
  const make = (tag, className, ...children) => {
    const element = Object.assign(document.createElement(tag), { className });
    element.append(...children);
    return element;
  };

  // Both are outside the part of the page that updates replace.
  const [cursor, readout] = [make("div", "plot-cursor"), make("div", "plot-readout")];
  readout.ariaLive = "polite";
  cursor.hidden = true;
  document.querySelector("main")?.append(cursor, readout);

  /** The plot that is being read, and its period, counted from 0. @type {{area: SVGElement, at: number} | null} */
  let chosen = null;

  /** @param {EventTarget | null} target */
  const areaOf = (target) => {
    const area = target instanceof Element && target.closest(".plot > .area");
    return area instanceof SVGElement ? area : null;
  };

  /** @param {SVGElement} area */
  const axisOf = (area) => {
    const [start, end, period] = [area.dataset.start, area.dataset.end, area.dataset.period].map(Number);
    return { start, period, last: Math.max(1, Math.round((end - start) / period)) };
  };

  const draw = () => {
    cursor.hidden = !chosen?.area.isConnected;
    if (!chosen || cursor.hidden) return readout.replaceChildren();
    const { area, at } = chosen;
    const { start, period, last } = axisOf(area);
    const time = new Date((start + at * period) * 1000).toISOString().slice(11, period % 60 ? 19 : 16);
    const lines = [...(area.parentElement?.querySelectorAll(".legend li") ?? [])].filter(
      (it) => it instanceof HTMLElement,
    );
    const rows = lines.map(({ className, dataset }) => {
      const value = dataset.values?.split(" ").find((pair) => pair.startsWith(`${at}:`));
      return make("li", className, `${dataset.label} `, make("strong", "", value?.split(":")[1] ?? "no data"));
    });
    const content = make("div", "", make("p", "muted", `${time} UTC`), make("ul", "legend", ...rows));
    if (!readout.firstChild?.isEqualNode(content)) readout.replaceChildren(content);
    const box = area.getBoundingClientRect();
    const [x, top] = [scrollX + box.left + (box.width * at) / last, `${scrollY + box.top}px`];
    Object.assign(cursor.style, { left: `${x}px`, top, height: `${box.height}px` });
    Object.assign(readout.style, {
      left: `${Math.max(0, at > last / 2 ? x - readout.offsetWidth - 8 : x + 8)}px`,
      top,
    });
  };

  /** @param {SVGElement | null} area @param {(last: number) => number} pick */
  const choose = (area, pick) => {
    const last = area ? axisOf(area).last : 0;
    if (!area && !chosen) return;
    chosen = area && { area, at: Math.min(Math.max(Math.round(pick(last)), 0), last) };
    draw();
  };

  /** @param {PointerEvent} event */
  const onPointer = ({ target, clientX }) => {
    const area = areaOf(target);
    const box = area?.getBoundingClientRect();
    choose(area, (last) => (box ? ((clientX - box.left) / box.width) * last : 0));
  };

  document.addEventListener("pointermove", onPointer);
  document.addEventListener("pointerdown", onPointer);
  document.addEventListener("focusin", ({ target }) => {
    if (areaOf(target) !== chosen?.area) choose(areaOf(target), (last) => last);
  });
  document.addEventListener("keydown", (event) => {
    const area = areaOf(event.target);
    /** @type {number | undefined} */
    const step = { ArrowLeft: -1, ArrowRight: 1, PageUp: -10, PageDown: 10, Home: -Infinity, End: Infinity }[event.key];
    if (event.key === "Escape") choose(null, () => 0);
    if (!area || step === undefined || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    choose(area, (last) => (chosen?.area === area ? chosen.at : last) + step);
  });
  document.addEventListener("updated", draw);
  addEventListener("resize", () => choose(null, () => 0));
}
