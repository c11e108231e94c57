// @ts-check

/**
 * Makes a part of the page equal to a fresh copy of it, and touches only what differs: focus, selection, scroll
 * positions and typed text stay. Elements with an `id` or `data-key` are recognised wherever they moved.
 */

/**
 * @param {Node} node
 * @returns {string | undefined}
 */
function keyOf(node) {
  return node instanceof HTMLElement ? node.id || node.dataset["key"] : undefined;
}

/**
 * @param {Element} old
 * @param {Element} fresh
 */
function morphAttributes(old, fresh) {
  // The attribute `open` is left alone, because the user opens and closes `<details>` elements.
  const isKept = (/** @type {string} */ name) => name === "open";
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && !isKept(name)) {
      old.removeAttribute(name);
    }
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value && !isKept(name)) {
      old.setAttribute(name, value);
    }
  }
}

/**
 * Whether the user has filled in this form. Such a form is not updated at all, because its hidden fields record the
 * state on which the user's change is based.
 * @param {Element} element
 */
function isEdited(element) {
  const fields = element instanceof HTMLFormElement && element.role !== "search" ? [...element.elements] : [];
  return fields.some((field) => {
    if (field instanceof HTMLInputElement) {
      return field.value !== field.defaultValue || field.checked !== field.defaultChecked;
    }
    return field instanceof HTMLTextAreaElement && field.value !== field.defaultValue;
  });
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
  if (old.isEqualNode(fresh) || isEdited(old) || old.hasAttribute("data-fixed")) {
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
    } else if (key) {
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
    if (match?.nodeName !== next.nodeName) {
      old.insertBefore(next, at);
    } else if (match === at) {
      at = at.nextSibling;
      morph(match, next);
    } else {
      old.insertBefore(match, at);
      morph(match, next);
    }
  }
  while (at) {
    const rest = at.nextSibling;
    at.remove();
    at = rest;
  }
}
