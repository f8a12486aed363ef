// The portal's forms: rows that grow, move and go, and the fields of a change at many sites.

import "./utc_fields.js";

for (const holder of document.querySelectorAll("[data-rows]")) {
  const blank = holder.lastElementChild?.cloneNode(true);
  holder.addEventListener("input", ({ target }) => {
    if (blank && target instanceof Node && holder.lastElementChild?.contains(target)) holder.append(blank.cloneNode(true));
  });
  holder.addEventListener("click", ({ target }) => {
    if (!(target instanceof HTMLButtonElement)) return;
    const row = target.closest("[data-row]");
    if (!row?.nextElementSibling) return;
    const { previousElementSibling: previous, nextElementSibling: next } = row;
    const action = target.dataset.rowAction;
    // The neighbour moves, so that the button keeps the focus.
    if (action === "up" && previous?.matches("[data-row]")) row.after(previous);
    if (action === "down" && next.nextElementSibling) row.before(next);
    if (action === "remove") {
      row.remove();
      if (next.firstElementChild instanceof HTMLElement) next.firstElementChild.focus();
    }
  });
}

// Typing a value selects it for the change.
for (const mode of document.querySelectorAll("select[data-mode]")) {
  mode.closest(".field")?.nextElementSibling?.addEventListener("input", () => {
    if (mode instanceof HTMLSelectElement && !mode.value) mode.selectedIndex = 1;
  });
}

for (const field of document.querySelectorAll("input[data-local-zone]")) {
  if (field instanceof HTMLInputElement) field.value ||= Intl.DateTimeFormat().resolvedOptions().timeZone;
}

// Other fields depend on this choice, so the portal renders the form again, with what was typed.
for (const choice of document.querySelectorAll("select[data-refreshes]")) {
  choice.addEventListener("change", () => {
    const form = choice.closest("form");
    form?.append(Object.assign(document.createElement("input"), { type: "hidden", name: "_refresh" }));
    form?.submit();
  });
}
