// @ts-check

/**
 * Protects the text in the form of a page. The form is sent by `fetch`, so that only an answer of the agent replaces
 * it, and no error page of the browser or a proxy.
 *
 * The entry of the tab's history keeps a draft: the fields with their version. Back asks the agent to draw it again.
 */

/** Longer than any change waits for the servers. */
const ANSWER_MS_MAX = 90_000;
/** Browsers limit how often the history may be changed. */
const DRAFT_DELAY_MS = 300;
/** The next page is opened no sooner, since the second click of a double click could precede its script. */
const DOUBLE_CLICK_MS = 500;

/** @type {(fresh: Document) => void} */
let showAnswer;
let drafting = 0;
let hasTyped = false;

/** @param {ParentNode} root */
const formOf = (root) => /** @type {HTMLFormElement | null} */ (root.querySelector("form[data-kept]"));

/** @param {HTMLFormElement | null} form */
const versionOf = (form) => form?.querySelector("[name=version]")?.getAttribute("value");

/** @param {ParentNode} root */
const passwordOf = (root) => /** @type {HTMLInputElement | null} */ (root.querySelector("[type=password]"));

/** @param {FormData} data */
const encode = (data) => new URLSearchParams([...data].map(([name, value]) => [name, String(value)]));

/**
 * @param {HTMLFormElement | null} form
 * @param {"outdated" | "unanswered" | "refused"} name
 * @param {boolean} isShown
 */
function showNote(form, name, isShown) {
  const note = form?.querySelector(`[data-note=${name}]`);
  note?.toggleAttribute("hidden", !isShown);
  return note;
}

/**
 * While a form is sent, it takes no second submission, and no text that the answer would lack.
 * @param {HTMLFormElement | null} form
 * @param {boolean} isBusy
 */
function setBusy(form, isBusy) {
  if (form) {
    form.ariaBusy = isBusy ? "true" : null;
    for (const field of form.querySelectorAll("input:not([type=hidden]), textarea")) {
      field.toggleAttribute("readonly", isBusy);
    }
  }
}

/**
 * Returns the request that draws the form again and changes nothing.
 * @param {HTMLFormElement} form
 */
function draftOf(form) {
  const draft = encode(new FormData(form));
  for (const name of ["token", "secret", "confirm"]) {
    draft.delete(name);
  }
  draft.set("resume", "1");
  return draft;
}

/** @param {HTMLFormElement | null} form */
function keepDraft(form) {
  clearTimeout(drafting);
  const hasText = hasTyped && form?.querySelector("[name^=drawn-]");
  history.replaceState(form && hasText ? { draft: String(draftOf(form)) } : null, "");
}

/** @param {Document} fresh */
function replaceForm(fresh) {
  const password = passwordOf(document)?.value ?? "";
  for (const kept of document.querySelectorAll("[data-kept]")) {
    kept.remove();
  }
  showAnswer(fresh);
  const field = passwordOf(document);
  if (field) {
    field.value = password;
  }
  const form = formOf(document);
  keepDraft(form);
  form?.focus({ preventScroll: true });
  // The reason and the diff are at the top of the form.
  scrollTo(0, 0);
}

/** Removes the result of the change that has led to this page, since it would be taken for that of the next. */
function dropNotice() {
  const address = new URL(location.href);
  if (address.searchParams.has("notice")) {
    address.searchParams.delete("notice");
    history.replaceState(history.state, "", address);
    document.querySelector("main > .notice:not([data-kept])")?.remove();
  }
}

/** @param {URLSearchParams} body */
async function send(body) {
  const form = formOf(document);
  if (form?.ariaBusy) {
    return;
  }
  setBusy(form, true);
  showNote(form, "unanswered", false);
  showNote(form, "refused", false);
  dropNotice();
  const clicksEnd = new Promise((resolve) => setTimeout(resolve, DOUBLE_CLICK_MS));
  let refusal = "";
  try {
    const response = await fetch(location.href, { method: "POST", body, signal: AbortSignal.timeout(ANSWER_MS_MAX) });
    const text = await response.text();
    // A draft has stored text too, which nobody may get by going Back after its user has signed out.
    if (body.has("resume") && response.status === 403) {
      setBusy(form, false);
      return;
    }
    const fresh = new DOMParser().parseFromString(text, "text/html");
    if (fresh.body.dataset["stream"] && response.redirected) {
      await clicksEnd;
      keepDraft(null);
      location.assign(response.url);
      return;
    }
    if (fresh.body.dataset["stream"]) {
      replaceForm(fresh);
      return;
    }
    if (!response.redirected && response.status >= 400 && response.status < 500) {
      refusal = fresh.title || text || String(response.status);
    }
  } catch {
    // The note below reports it.
  }
  setBusy(form, false);
  const note = showNote(form, refusal ? "refused" : "unanswered", true);
  note?.querySelector("samp")?.replaceChildren(refusal);
  note?.scrollIntoView({ block: "nearest" });
}

/**
 * Says beside the form whether a fresh copy of the page has another version, or no form any more.
 * @param {Document} fresh
 * @param {number} status
 */
export function compareForm(fresh, status) {
  const form = formOf(document);
  const version = versionOf(form);
  const isStateKnown = status !== 403 && status < 500;
  if (version && isStateKnown && !form?.ariaBusy) {
    showNote(form, "outdated", version !== versionOf(formOf(fresh)));
  }
}

/** @param {(fresh: Document) => void} show Makes the page equal to an answer of the agent. */
export function startForms(show) {
  showAnswer = show;
  /** @param {Event} event */
  const formAt = (event) => {
    const form = formOf(document);
    return form?.contains(/** @type {Node} */ (event.target)) ? form : null;
  };
  document.addEventListener("submit", (event) => {
    const form = formAt(event);
    if (form) {
      event.preventDefault();
      send(encode(new FormData(form, event.submitter)));
    }
  });
  // The second click of a double click may hit the answer to the first, also on the next page, and confirm or leave
  // what nobody has read.
  let hasFirstClickSent = true;
  document.addEventListener("click", (event) => {
    const form = formAt(event);
    const target = /** @type {Element} */ (event.target);
    if (event.detail <= 1) {
      hasFirstClickSent = Boolean(form && target.closest("button, [data-note] a"));
    }
    if (event.detail > 1 && hasFirstClickSent) {
      event.preventDefault();
    } else if (form && target.closest("[data-note] a")) {
      event.preventDefault();
      send(draftOf(form));
    }
  });
  document.addEventListener("input", (event) => {
    if (formAt(event)) {
      hasTyped = true;
      clearTimeout(drafting);
      drafting = setTimeout(() => keepDraft(formOf(document)), DRAFT_DELAY_MS);
    }
  });
  document.addEventListener("change", (event) => {
    const form = formAt(event);
    if (form && !form.ariaBusy) {
      keepDraft(form);
    }
  });
  addEventListener("pageshow", (event) => event.persisted && setBusy(formOf(document), false));

  const [navigation] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType("navigation"));
  if (history.state?.draft && navigation?.type === "back_forward") {
    hasTyped = true;
    send(new URLSearchParams(history.state.draft));
  } else if (history.state?.draft) {
    keepDraft(null);
  }
}
