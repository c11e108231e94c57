// Returns the titles of columns that do not stand above their cells, and the current tabs that look like the others.
const left = (it) => Math.round(it.getBoundingClientRect().left);
const isAbove = (title) =>
  [...title.closest("table").tBodies[0].rows].every((row) => left(row.cells[title.cellIndex]) === left(title));
const titles = [...document.querySelectorAll("thead th")].filter((it) => !isAbove(it));

const look = (it) => `${getComputedStyle(it).fontWeight} ${getComputedStyle(it).borderBottom}`;
const hasTwin = (tab) => [...tab.closest("nav, header").querySelectorAll("a")].some((it) => it !== tab && look(it) === look(tab));
const tabs = [...document.querySelectorAll("[aria-current]")].filter(hasTwin);

const hasTab = document.querySelector("header [aria-current]") || location.pathname.endsWith("/nowhere");
return [
  ...titles.map((it) => `${it.textContent} is not above its cells`),
  ...tabs.map((it) => `the current tab ${it.textContent} looks like another`),
  ...(hasTab ? [] : ["no tab is current"]),
];
