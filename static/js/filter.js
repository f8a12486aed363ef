// Filter, sort and page a table whose rows are in the browser. The choices are kept in the URL, so a view can be linked.
// A heading with data-sort="NAME" becomes a sort button. For rows that the server renders, see nfvportal/portal/web/pages/listing.py.

import { find, findAll, make, setText } from "./dom.js";

const PAGE_SIZE = 50;
const collator = new Intl.Collator(undefined, { numeric: true, sensitivity: "base" });
const compare = (a, b) => (typeof a === "string" ? collator.compare(a, b) : a - b);
const isMissing = (value) => value === null || value === undefined;

export class Filter {
  /** onChange() is called whenever the user changes the filter, the order or the page. */
  constructor(onChange) {
    const query = new URLSearchParams(location.search);
    this.onChange = onChange;
    this.field = find("#filter");
    this.field.value = query.get("find") ?? "";
    this.sort = query.get("sort") ?? "";
    this.page = Number.parseInt(query.get("page"), 10) || 1;
    this.field.addEventListener("input", () => this.#change({ page: 1 }));

    const box = find("#filter-none").closest(".table-box") ?? find("#filter-none");
    this.headings = findAll("th[data-sort]", box);
    for (const heading of this.headings) {
      const name = heading.dataset.sort;
      const onclick = () => this.#change({ sort: this.sort === name ? `-${name}` : name, page: 1 });
      heading.replaceChildren(make("button", { type: "button", class: "sort", onclick }, ...heading.childNodes));
    }
    const step = (text, by) => make("button", { type: "button", class: "button button-small", onclick: () => this.#change({ page: this.page + by }) }, text);
    [this.range, this.previous, this.next] = [make("p", { class: "soft" }), step("Previous", -1), step("Next", 1)];
    this.pager = make("nav", { class: "pager", "aria-label": "Pages", hidden: true }, this.range, this.previous, this.next);
    box.after(this.pager);
  }

  #change(changes) {
    Object.assign(this, changes);
    const address = new URL(location.href);
    for (const [name, value] of Object.entries({ find: this.field.value, sort: this.sort, page: this.page > 1 ? this.page : "" })) {
      if (value) address.searchParams.set(name, value);
      else address.searchParams.delete(name);
    }
    history.replaceState(null, "", address);
    this.onChange();
  }

  #sorted(rows, sorters) {
    const name = this.sort.replace(/^-/, "");
    const sign = name === this.sort ? 1 : -1;
    for (const heading of this.headings) heading.ariaSort = heading.dataset.sort !== name ? null : sign > 0 ? "ascending" : "descending";
    if (!Object.hasOwn(sorters, name)) return rows;
    const valueOf = sorters[name];
    const known = rows.filter((row) => !isMissing(valueOf(row))).sort((a, b) => sign * compare(valueOf(a), valueOf(b)));
    return [...known, ...rows.filter((row) => isMissing(valueOf(row)))];
  }

  #paged(rows) {
    const last = Math.max(1, Math.ceil(rows.length / PAGE_SIZE));
    const page = Math.min(Math.max(1, this.page), last);
    if (rows.length) this.page = page; // an empty list may still be loading
    const start = (page - 1) * PAGE_SIZE;
    const shown = rows.slice(start, start + PAGE_SIZE);
    this.pager.hidden = last === 1;
    this.previous.ariaDisabled = String(page === 1);
    this.next.ariaDisabled = String(page === last);
    setText(this.range, `${start + 1}–${start + shown.length} of ${rows.length}`);
    return shown;
  }

  /** Return the rows to show. textOf(row) is searched for every typed word; sorters maps a heading's name to (row) => value. */
  apply(rows, textOf, sorters = {}) {
    const words = this.field.value.toLowerCase().split(/\s+/).filter(Boolean);
    const matching = words.length ? rows.filter((row) => words.every((word) => textOf(row).toLowerCase().includes(word))) : rows;
    setText(find("#filter-count"), words.length ? `${matching.length} of ${rows.length}` : `${rows.length}`);
    find("#filter-none").hidden = matching.length > 0 || !rows.length;
    return this.#paged(this.#sorted(matching, sorters));
  }
}
