// The catalogue: what each type of network function does, in words; operators add types of their own.

import { find, findAll, make, setText, stateChip } from "../dom.js";
import { Filter } from "../filter.js";
import { openLive } from "../live_status.js";
import { ProblemError, failureWords } from "../rest.js";
import { installedTypes, nfTypeChange, nfTypeCreate, nfTypeDelete, nfTypes } from "./api.js";
import { showLoadErrors, sourcesOf, statusOf } from "./installed_types.js";
import { numberOf } from "./model.js";
import { FIELDS, FLAGS, MEASURED, STATES, duration, fieldWords } from "./words.js";

const canOperate = find("#catalogue").dataset.canOperate === "true";
const filter = new Filter(show);
const SORTERS = { type: (type) => type.title, service: (type) => type.service.mean_us };
let types = [];
let servers = [];
let edited = null;

function fail(what, error, holder = find("#failure")) {
  const rows = (error.problem?.errors ?? []).map((each) => make("li", null, make("code", null, each.field), ` ${each.limit}`));
  holder.replaceChildren(make("div", { class: "notice", "data-level": "error" }, stateChip("error", what), rows.length ? make("ul", { class: "errorlist" }, ...rows) : make("span", null, failureWords(error))));
}

function propertiesOf(profile) {
  const state = profile.shared_state ? `${STATES[profile.state]} (${profile.shared_state})` : STATES[profile.state];
  return [state, profile.adds_header && "adds a header", profile.removes_header && "removes a header", ...profile.flags.map((flag) => FLAGS[flag] ?? flag)].filter(Boolean).join(", ");
}

function dropsOf(profile) {
  if (!profile.drops) return "never";
  return profile.drop_reads.length ? `by ${fieldWords(profile.drop_reads)}` : "yes";
}

function actions(type) {
  if (!canOperate) return "";
  const edit = make("button", { class: "button button-small", type: "button", "data-edit": type.slug, onclick: () => open(type) }, "Edit", make("span", { class: "visually-hidden" }, ` ${type.title}`));
  const drop = make("button", { class: "button button-small button-danger", type: "button", "data-delete": type.slug, onclick: (click) => remove(type, click.target) }, "Delete", make("span", { class: "visually-hidden" }, ` ${type.title}`));
  return make("div", { class: "editor-tools" }, edit, type.is_builtin ? "" : drop);
}

function rowOf(type) {
  const { profile, service } = type;
  const sources = sourcesOf(type, servers);
  const origin = sources.length ? make("div", { class: "small soft" }, sources.join(", ")) : make("div", null, make("span", { class: "tag" }, "custom"));
  const small = (...children) => make("td", { class: "small" }, ...children);
  return make("tr", { "data-type": type.slug },
    make("th", { scope: "row" }, make("div", null, type.title), make("code", { class: "small soft" }, type.slug), type.is_builtin ? "" : origin),
    make("td", null, ...statusOf(type, servers)),
    small(type.warning ? make("div", { class: "field-warning" }, `▲ ${type.warning}`) : "", type.description || "–", type.queries.length ? make("div", null, `Queries: ${type.queries.join(", ")}`) : "", type.provenance ? make("div", { class: "soft" }, `Source: ${type.provenance}`) : ""),
    small(fieldWords(profile.reads)), small(fieldWords(profile.writes)), small(dropsOf(profile)), small(propertiesOf(profile)),
    make("td", { class: "figure" }, duration(service.mean_us), make("div", { class: "small soft" }, `SCV ${service.scv}${service.is_waiting ? ", waits" : ""}`)),
    make("td", null, actions(type)));
}

function show() {
  const textOf = (type) => `${type.slug} ${type.title} ${type.description} ${type.can_run ? "runs" : "model only"}`;
  const shown = filter.apply(types, textOf, SORTERS);
  showGroup(find("#types"), "Types that run", shown.filter((type) => type.can_run));
  showGroup(find("#model-types"), "Models for planning only", shown.filter((type) => !type.can_run));
}

function showGroup(body, title, members) {
  const heading = make("tr", null, make("th", { scope: "rowgroup", colspan: findAll(".nf-types thead th").length }, title));
  body.replaceChildren(...(members.length ? [heading, ...members.map(rowOf)] : []));
}

async function load() {
  try {
    [types, servers] = await Promise.all([nfTypes(), installedTypes()]);
    types.sort((a, b) => b.can_run - a.can_run);
    showLoadErrors(servers);
    show();
    setText(find("#types-empty"), "No NF types.");
    find("#types-empty").hidden = types.length > 0;
  } catch (error) {
    fail("Not loaded", error);
  }
}

async function remove(type, button) {
  button.disabled = true;
  try {
    await nfTypeDelete(type.slug, type.version);
    find("#failure").replaceChildren();
    await load();
  } catch (error) {
    button.disabled = false;
    fail(`${type.title} not deleted`, error);
  }
}

// The form

const check = (name, value, words, isOn) => make("label", { class: "field-check" }, make("input", { type: "checkbox", "data-name": name, value, checked: isOn }), words);

function fillForm(type) {
  const { profile, service } = type;
  const text = { slug: type.slug, name: type.title, provenance: type.provenance, description: type.description, mean: service.mean_us, scv: service.scv, shared: profile.shared_state };
  for (const [name, value] of Object.entries(text)) find(`#type-${name}`).value = value;
  find("#type-state").replaceChildren(...Object.entries(STATES).map(([value, words]) => make("option", { value, selected: value === profile.state }, words)));
  find("#type-switches").replaceChildren(check("drops", "", "may drop packets", profile.drops), check("adds_header", "", "adds a header", profile.adds_header), check("removes_header", "", "removes a header", profile.removes_header), check("is_waiting", "", "waits without using CPU", service.is_waiting));
  find("#type-flags").replaceChildren(...Object.entries(FLAGS).map(([value, words]) => check("flags", value, words, profile.flags.includes(value))));
  find("#type-fields").replaceChildren(...Object.entries(FIELDS).map(([field, words]) => make("tr", null, make("th", { scope: "row" }, words),
    ...["reads", "writes", "drop_reads"].map((name) => make("td", null, name === "writes" && MEASURED.includes(field) ? "" : make("input", { type: "checkbox", "data-name": name, value: field, checked: profile[name].includes(field), "aria-label": `${words}: ${name.replace("drop_reads", "drop criterion")}` }))))));
}

// Until somebody says what a type does, it may do anything.
const ALL = Object.keys(FIELDS);
const UNDECLARED = { reads: ALL, writes: ALL.filter((field) => !MEASURED.includes(field)), adds_header: true, removes_header: true, drops: true, drop_reads: ALL, flags: ["len_change", "not_fifo"], state: "shared", shared_state: "" };
const EMPTY = { slug: "", title: "", description: "", provenance: "", service: { mean_us: 20, scv: 1, is_waiting: false }, profile: UNDECLARED };

function open(type) {
  edited = type;
  fillForm(type ?? EMPTY);
  setText(find("#type-title"), type ? `Edit ${type.title}` : "New type");
  find("[data-only-new]").hidden = Boolean(type);
  find("#type-failure").replaceChildren();
  find("#type-dialog").showModal();
}

function readForm() {
  const value = (name) => find(`#type-${name}`).value.trim();
  const checked = (name) => findAll(`#type-dialog [data-name="${name}"]:checked`).map((box) => box.value);
  const isOn = (name) => checked(name).length > 0;
  const profile = { reads: checked("reads"), writes: checked("writes"), drop_reads: checked("drop_reads"), flags: checked("flags"), drops: isOn("drops"), adds_header: isOn("adds_header"), removes_header: isOn("removes_header"), state: value("state"), shared_state: value("shared") };
  const body = { title: value("name"), description: value("description"), provenance: value("provenance"), profile, service: { mean_us: numberOf(value("mean")), scv: numberOf(value("scv")), is_waiting: isOn("is_waiting") } };
  return edited ? body : { slug: value("slug"), ...body };
}

async function submit() {
  const body = readForm();
  try {
    if (edited) await nfTypeChange(edited.slug, edited.version, body);
    else await nfTypeCreate(body);
    find("#type-dialog").close();
    await load();
  } catch (error) {
    if (!(error instanceof ProblemError) || error.status !== 412 || !error.problem.current) {
      fail("Type not saved", error, find("#type-failure"));
      return;
    }
    const { current } = error.problem;
    const take = make("button", { class: "button button-small", type: "button", onclick: () => open(current) }, "Load their version");
    const keep = make("button", { class: "button button-small", type: "button", onclick: () => { edited = current; submit(); } }, "Overwrite");
    find("#type-failure").replaceChildren(make("div", { class: "notice", "data-level": "warning" }, stateChip("warning", "edit conflict"), make("span", null, `${current.updated_by || "Another user"} saved version ${current.version}. Your changes are kept.`), take, keep));
  }
}

if (canOperate) {
  find("#type-new").addEventListener("click", () => open(null));
  find("#type-close").addEventListener("click", () => find("#type-dialog").close());
  find("#type-dialog form").addEventListener("submit", (event) => {
    event.preventDefault();
    submit();
  });
}
load();
openLive((stream) => stream.subscribe("chains", () => {}, () => {}));
