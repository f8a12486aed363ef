// The search page: results follow the typing, and the arrow keys move between the field and the results.

import { find, findAll } from "../dom.js";
import "../fetched_page.js";

const field = find("#q");
field.setSelectionRange(field.value.length, field.value.length);

find(".search").addEventListener("keydown", (event) => {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  const stops = [field, ...findAll(".hits a")];
  if (!step || !stops.includes(event.target)) return;
  event.preventDefault();
  stops[stops.indexOf(event.target) + step]?.focus();
});
