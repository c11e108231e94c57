// Returns the start of each element that is wider than its box, so that it scrolls sideways or cuts its text off.
// Fields scroll by design, and the texts for screen readers have no size.
const isClipped = (it) => it === document.documentElement || getComputedStyle(it).overflowX !== "visible";
const elements = [...document.querySelectorAll("html, body :not(input, textarea, .unseen, svg)")];
const tooWide = elements.filter((it) => isClipped(it) && it.scrollWidth > it.clientWidth);
return tooWide.map((it) => `${it.scrollWidth} > ${it.clientWidth}: ${it.outerHTML.slice(0, 80)}`);
