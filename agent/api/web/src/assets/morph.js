// @ts-check

/**
 * Makes a part of the page equal to a fresh copy of it, and touches only what differs: focus, selection, scroll
 * positions and typed text stay. Elements with an `id` or `data-key` are recognised wherever they moved.
 *
 * An element with `data-kept`, such as a form, is neither changed, moved nor removed. Its parent must be one that every
 * page has.
 */

/**
 * @param {Node} node
 * @returns {string | undefined}
 */
function keyOf(node) {
  return node instanceof HTMLElement ? node.id || node.dataset["key"] : undefined;
}

/** @param {Node} node */
function isKept(node) {
  return node instanceof Element && node.hasAttribute("data-kept");
}

// Remembers how the agent drew a fold before the user has opened or closed it.
document.addEventListener("click", (event) => {
  const fold = /** @type {Element} */ (event.target).closest("summary")?.parentElement;
  if (fold instanceof HTMLDetailsElement) {
    fold.dataset["drawn"] ??= String(fold.open);
  }
});

/**
 * @param {Element} old
 * @param {Element} fresh
 */
function morphAttributes(old, fresh) {
  // The user's choice for a fold holds until the agent draws it otherwise, as when a check begins to fail.
  const drawn = old.getAttribute("data-drawn");
  if (drawn === String(fresh.hasAttribute("open"))) {
    fresh.setAttribute("data-drawn", drawn);
    fresh.toggleAttribute("open", old.hasAttribute("open"));
  }
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name)) {
      old.removeAttribute(name);
    }
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) {
      old.setAttribute(name, value);
    }
  }
}

/**
 * @param {Node} old
 * @param {Node} fresh
 * @returns {boolean} whether anything differed
 */
export function morph(old, fresh) {
  if (!(old instanceof Element && fresh instanceof Element)) {
    const differs = old.nodeValue !== fresh.nodeValue;
    if (differs) {
      old.nodeValue = fresh.nodeValue;
    }
    return differs;
  }
  if (old.isEqualNode(fresh)) {
    return false;
  }
  morphAttributes(old, fresh);
  morphChildren(old, fresh);
  return true;
}

/**
 * @param {Element} old
 * @param {Element} fresh
 */
function morphChildren(old, fresh) {
  const wanted = new Set([...fresh.childNodes].map(keyOf));
  /** @type {Map<string, Node>} */
  const keyed = new Map();
  for (const child of [...old.childNodes]) {
    const key = keyOf(child);
    if (key && wanted.has(key) && !keyed.has(key)) {
      keyed.set(key, child);
    } else if (key && !isKept(child)) {
      child.remove();
    }
  }
  let at = old.firstChild;
  for (const next of [...fresh.childNodes]) {
    const key = keyOf(next);
    const match = key ? keyed.get(key) : at && !keyOf(at) ? at : undefined;
    // Each old node is matched only once: two rows may have the same key, such as two checks of a node with the same
    // output.
    keyed.delete(key ?? "");
    if (match && isKept(match)) {
      removeNodes(at, match);
      at = match.nextSibling;
    } else if (match?.nodeName !== next.nodeName) {
      old.insertBefore(next, at);
    } else if (match === at) {
      at = at.nextSibling;
      morph(match, next);
    } else {
      old.insertBefore(match, at);
      morph(match, next);
    }
  }
  removeNodes(at, null);
}

/**
 * Removes the siblings from `first` up to `end`, except kept ones.
 * @param {ChildNode | null} first
 * @param {Node | null} end
 */
function removeNodes(first, end) {
  for (let at = first; at && at !== end;) {
    const rest = at.nextSibling;
    if (!isKept(at)) {
      at.remove();
    }
    at = rest;
  }
}
