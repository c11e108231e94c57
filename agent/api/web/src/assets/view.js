// @ts-check

/**
 * Keeps the page current and handles keys. Everything works without it, as plain pages with links and forms.
 *
 * When the agent reports a change that concerns the page, the script fetches the page's own address again and changes
 * what differs. Text from the agent is only ever inserted as parsed by the browser from that page, or as text.
 */

import { compareForm, startForms } from "./forms.js";
import { morph } from "./morph.js";

const page = /** @type {HTMLElement} */ (document.getElementById("page"));
const texts = document.body.dataset;

/** The agent's clock minus this one, in milliseconds. */
let clockOffset = 0;

// Ages and times

/**
 * Formats an age as the agent does (`12s`, `14m`, `3h12m`, `2d4h`), but without fractions: `0.4s` is `0s` here.
 * @param {number} seconds
 */
function age(seconds) {
  const s = Math.max(0, Math.floor(seconds));
  const two = (/** @type {number} */ n) => String(n).padStart(2, "0");
  if (s < 120) {
    return `${s}s`;
  }
  if (s < 6_000) {
    return `${Math.floor(s / 60)}m`;
  }
  if (s < 86_400) {
    return `${Math.floor(s / 3_600)}h${two(Math.floor((s % 3_600) / 60))}m`;
  }
  return `${Math.floor(s / 86_400)}d${Math.floor((s % 86_400) / 3_600)}h`;
}

/** @param {ParentNode} root */
function showAges(root) {
  const now = Date.now() + clockOffset;
  for (const time of root.querySelectorAll("time.age")) {
    const text = age((now - Date.parse(/** @type {HTMLTimeElement} */ (time).dateTime)) / 1_000);
    if (time.textContent !== text) {
      time.textContent = text;
    }
  }
}

/**
 * Shows times in the zone of the reader. The agent writes them in UTC.
 * @param {ParentNode} root
 */
function showTimes(root) {
  const now = new Date(Date.now() + clockOffset);
  for (const time of root.querySelectorAll("time.clock")) {
    const at = new Date(/** @type {HTMLTimeElement} */ (time).dateTime);
    const two = (/** @type {number} */ n) => String(n).padStart(2, "0");
    const clock = `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;
    const day = `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())}`;
    time.textContent = at.toDateString() === now.toDateString() ? clock : `${day} ${clock}`;
    /** @type {HTMLElement} */ (time).title = at.toString();
  }
}

/** @param {Document} from */
function readClock(from) {
  const now = Number(from.body.dataset["now"]);
  if (now) {
    clockOffset = now - Date.now();
  }
}

// Refreshing

let isStale = false;
let isRefreshing = false;

/** Fetches the page again. In a hidden tab, the fetch waits until the tab is visible. */
async function refresh() {
  isStale = true;
  if (document.hidden || isRefreshing) {
    return;
  }
  isRefreshing = true;
  while (isStale) {
    isStale = false;
    const address = location.href;
    try {
      const response = await fetch(address, { headers: { Accept: "text/html" } });
      const type = response.headers.get("Content-Type") ?? "";
      if (type.startsWith("text/html") && address === location.href) {
        const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
        compareForm(fresh, response.status);
        replace(fresh);
      }
    } catch {
      // A failed fetch needs no message: the live stream reports when the agent stops answering, and when it is back.
    }
  }
  isRefreshing = false;
}

/** @param {Document} fresh */
function replace(fresh) {
  const content = fresh.getElementById("page");
  if (!content) {
    return;
  }
  readClock(fresh);
  showTimes(content);
  showAges(content);
  const focused = /** @type {HTMLElement | null} */ (document.activeElement);
  morph(page, content);
  if (focused?.isConnected && document.activeElement !== focused) {
    focused.focus({ preventScroll: true });
  }
  document.title = fresh.title;
  texts["version"] = fresh.body.dataset["version"];
}

// The live stream

/** @returns {MessagePort} */
function connect() {
  const script = texts["worker"] ?? "";
  if ("SharedWorker" in window) {
    return new SharedWorker(script).port;
  }
  const { port1, port2 } = new MessageChannel();
  new Worker(script).postMessage(null, [port2]);
  return port1;
}

/** @param {number} since */
function showGone(since) {
  const banner = /** @type {HTMLElement} */ (document.getElementById("gone"));
  const time = /** @type {HTMLTimeElement} */ (banner.querySelector("time"));
  time.dateTime = new Date(since + clockOffset).toISOString();
  showTimes(banner);
  banner.hidden = false;
  document.body.classList.add("is-gone");
}

function hideGone() {
  /** @type {HTMLElement} */ (document.getElementById("gone")).hidden = true;
  document.body.classList.remove("is-gone");
}

const stream = connect();
const subscribe = () => stream.postMessage({ stream: texts["stream"] });
const unsubscribe = () => stream.postMessage({ closed: true });

/** The pause after a refresh, in multiples of its duration, so that a costly page does not keep the servers busy. */
const PAUSE_FACTOR = 9;
const PAUSE_MAX_MS = 10_000;
let isBehind = false;
let isCatchingUp = false;

async function catchUp() {
  isBehind = true;
  if (isCatchingUp) {
    return;
  }
  isCatchingUp = true;
  while (isBehind) {
    isBehind = false;
    const start = performance.now();
    await refresh();
    const pause = Math.min(PAUSE_FACTOR * (performance.now() - start), PAUSE_MAX_MS);
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
  isCatchingUp = false;
}

stream.onmessage = (/** @type {MessageEvent} */ { data }) => {
  if (data.gone) {
    showGone(data.gone);
    return;
  }
  hideGone();
  if (data.version !== texts["version"]) {
    catchUp();
  }
};

addEventListener("pagehide", unsubscribe);
addEventListener("pageshow", (event) => {
  subscribe();
  // The browser restored the page from its back/forward cache, so its content is old.
  if (event.persisted) {
    refresh();
  }
});
document.addEventListener("visibilitychange", () => {
  // Without a shared worker, each tab's stream takes one of the browser's six connections to the agent, so hidden tabs
  // close theirs.
  if (!("SharedWorker" in window)) {
    document.hidden ? unsubscribe() : subscribe();
    isStale ||= !document.hidden;
  }
  if (!document.hidden && isStale) {
    refresh();
  }
});
addEventListener("popstate", refresh);

// The filter

let typing = 0;
page.addEventListener("input", (event) => {
  const input = /** @type {HTMLInputElement} */ (event.target);
  const form = input.form;
  if (!form || input.type !== "search") {
    return;
  }
  clearTimeout(typing);
  typing = setTimeout(() => {
    // The form has every parameter that a new filter keeps, so the page number and the old filter go.
    const address = new URL(location.href);
    address.search = "";
    for (const [name, value] of new FormData(form)) {
      if (value !== "") {
        address.searchParams.append(name, String(value));
      }
    }
    history.replaceState(null, "", address);
    refresh();
  }, 150);
});

// Keys

const help = /** @type {HTMLDialogElement} */ (document.getElementById("help"));

/** The links that rows lead to, in order. */
const rows = () => /** @type {HTMLElement[]} */ ([...page.querySelectorAll("tbody th a")]);

/** @param {(at: number, last: number) => number} next */
function moveTo(next) {
  const all = rows();
  const at = all.findIndex((link) => link.closest("tr")?.contains(document.activeElement));
  all[Math.min(Math.max(next(at, all.length - 1), 0), all.length - 1)]?.focus();
}

/** @type {Record<string, () => void>} */
const keys = {
  j: () => moveTo((at) => at + 1),
  k: () => moveTo((at) => at - 1),
  g: () => moveTo(() => 0),
  G: () => moveTo((_, last) => last),
  "?": () => help.showModal(),
  "/": () => {
    const input = /** @type {HTMLInputElement | null} */ (page.querySelector("input[type=search]"));
    input?.select();
  },
};

document.addEventListener("keydown", (event) => {
  const target = /** @type {HTMLElement} */ (event.target);
  if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing) {
    return;
  }
  if (target.matches("input, textarea, select")) {
    if (event.key === "Escape") {
      // Browsers would also clear the filter.
      event.preventDefault();
      target.blur();
    }
    return;
  }
  if (help.open) {
    return;
  }
  const shortcut = [...page.querySelectorAll("[aria-keyshortcuts]")].find(
    (element) => element.getAttribute("aria-keyshortcuts") === event.key,
  );
  const act = keys[event.key] ?? (shortcut && (() => /** @type {HTMLElement} */ (shortcut).click()));
  if (act) {
    event.preventDefault();
    act();
  }
});

startForms((answer) => {
  replace(answer);
  // A refresh that began earlier may still bring an older state.
  refresh();
});
readClock(document);
showTimes(document);
showAges(document);
setInterval(() => document.hidden || showAges(document), 1_000);
