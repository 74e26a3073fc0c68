// @ts-check
/* global document, localStorage, location */
// Leads a bookmark or a colleague's link into this browser's session. Unlike cookies, local storage is not shared with
// other ports. Only a page that the node has served to the session stores its path.
{
  /** @type {string} */
  const given = location.pathname.match(/^\/s\/[^/]*/)?.[0] ?? "";
  /** @type {string | null} */
  const own = localStorage.getItem("session");
  if (document.querySelector("[data-session=valid]")) {
    localStorage.setItem("session", given);
  } else if (document.querySelector("[data-session=missing]") && own && own !== given) {
    location.replace(own + location.pathname.slice(given.length) + location.search);
  }
}
