// The form twin of the drawing: fields of the chain and of the chosen network function. Each field checks itself.

import { find, make, setText } from "../dom.js";
import { parseJson } from "../text_input.js";
import { PROTOCOLS, REPLANS, changeChain, changeMatch, changeNf, isSame, numberOf, portsOf } from "./model.js";
import { SETTINGS, SWITCHES, TEXTS, warningOf } from "./params.js";
import { schemaFields } from "./schema_fields.js";

const asNumber = (low, words) => (text) => {
  const value = numberOf(text);
  if (value > low && Number.isFinite(value)) return { value };
  return { error: /\d,\d{3}$/.test(text.trim()) ? "the comma is ambiguous: write 1000, or 1.0" : words };
};
const asWhole = (low, high) => (text) => {
  const value = numberOf(text);
  return Number.isInteger(value) && value >= low && value <= high ? { value } : { error: `must be a whole number from ${low} to ${high}` };
};
const asRate = (text) => (/^[1-9]\d{0,2}\.\d\d0$/.test(text.trim()) ? { error: "the point is ambiguous: write 1000, or 1.0" } : asNumber(0, "must be above 0")(text));
const asText = (text) => ({ value: text.trim() });
const asNames = (text) => ({ value: text.split(/[\s,]+/).filter(Boolean) });
const asIs = (text) => ({ value: text });
const asJson = (text) => {
  try {
    const value = text.trim() ? parseJson(text) : {};
    return value && typeof value === "object" && !Array.isArray(value) ? { value } : { error: "must be a JSON object, such as {\"rules\": []}" };
  } catch (error) {
    return { error: `invalid JSON: ${error.message}` };
  }
};
const optionalNumber = (text) => (text.trim() === "" ? { value: null } : asNumber(0, "must be above 0, or empty for no target")(text));
const asPorts = (text) => {
  const value = portsOf(text);
  return value ? { value } : { error: "must be ports from 1 to 65535, or ranges such as 20-23 of up to 16 ports" };
};

const placesOf = (names) => Object.fromEntries([["", "automatic"], ...names.map((name) => [name, name])]);
const ATTACHMENT_POINTS = JSON.parse(document.getElementById("attachment-points")?.textContent ?? "[]");

const CHAIN_FIELDS = [
  { field: "name", label: "Name", parse: asText, get: (draft) => draft.name, set: (draft, name) => changeChain(draft, { name }), isOnlyNew: true, help: "Lowercase letters, digits and hyphens. Cannot be changed later." },
  { field: "title", label: "Display name", parse: asText, get: (draft) => draft.title, set: (draft, title) => changeChain(draft, { title }) },
  { field: "attachment", label: "Attachment point", choices: placesOf(ATTACHMENT_POINTS), get: (draft) => draft.attachment, set: (draft, attachment) => changeChain(draft, { attachment }), help: "The device whose traffic the chain takes. Required if there are several." },
  { field: "rate_pps", label: "Rate", unit: "packets/s", parse: asRate, get: (draft) => draft.rate_pps, set: (draft, rate) => changeChain(draft, { rate_pps: rate }), inputMode: "decimal" },
  { field: "slo_p99_ms", label: "p99 latency target", unit: "ms", parse: optionalNumber, get: (draft) => draft.slo_p99_ms, set: (draft, slo) => changeChain(draft, { slo_p99_ms: slo }), inputMode: "decimal", help: "Empty: no target." },
  { field: "instances", label: "Instances per NF", parse: asWhole(1, 8), get: (draft) => draft.instances, set: (draft, instances) => changeChain(draft, { instances }), inputMode: "numeric", help: "Connections are distributed over the instances." },
  { field: "fails_over", label: "Server failover", isSwitch: true, get: (draft) => draft.fails_over, set: (draft, failsOver) => changeChain(draft, { fails_over: failsOver }), help: "Moves the chain when a server is lost. NFs that move lose their state." },
  { field: "packet_bytes", isFolded: true, label: "Mean packet size", unit: "bytes", parse: asNumber(0, "must be above 0"), get: (draft) => draft.packet_bytes, set: (draft, size) => changeChain(draft, { packet_bytes: size }), inputMode: "decimal" },
  { field: "match.networks", isFolded: true, label: "Site networks", parse: asNames, format: (names) => names.join(", "), get: (draft) => draft.match.networks ?? [], set: (draft, networks) => changeMatch(draft, { networks }), help: "Instead of a source prefix: names such as guests." },
  { field: "match.src", isFolded: true, label: "Source", parse: asText, get: (draft) => draft.match.src, set: (draft, src) => changeMatch(draft, { src }), help: "A prefix such as 10.0.0.0/8; empty: any." },
  { field: "match.dst", isFolded: true, label: "Destination", parse: asText, get: (draft) => draft.match.dst, set: (draft, dst) => changeMatch(draft, { dst }) },
  { field: "match.proto", isFolded: true, label: "Protocol", choices: Object.fromEntries(PROTOCOLS.map((name) => [name, name || "any"])), get: (draft) => draft.match.proto, set: (draft, proto) => changeMatch(draft, { proto }) },
  { field: "match.dst_port", isFolded: true, label: "Destination ports", parse: asPorts, format: (ports) => ports.join(", "), get: (draft) => draft.match.dst_port, set: (draft, ports) => changeMatch(draft, { dst_port: ports }), help: "Such as 80, 443, 20-23; empty: any." },
  { field: "priority", isFolded: true, label: "Priority", parse: asWhole(-100, 100), get: (draft) => draft.priority, set: (draft, priority) => changeChain(draft, { priority }), help: "If several chains match, the highest priority wins, then the most specific match." },
  { field: "is_one_way", isFolded: true, label: "One way", isSwitch: true, get: (draft) => draft.is_one_way, set: (draft, isOneWay) => changeChain(draft, { is_one_way: isOneWay }), help: "Return traffic bypasses the chain." },
  { field: "keeps_awake", isFolded: true, label: "Busy polling", isSwitch: true, get: (draft) => draft.keeps_awake, set: (draft, keepsAwake) => changeChain(draft, { keeps_awake: keepsAwake }), help: "Lowers latency at low rates. Uses one core per device while traffic flows." },
  { field: "replan", isFolded: true, label: "On drift", choices: REPLANS, get: (draft) => draft.replan, set: (draft, replan) => changeChain(draft, { replan }) },
];

const optionsOf = (choices) => Object.entries(choices).map(([value, words]) => make("option", { value }, words));

function nfFields(index, types, servers, parameters) {
  const nfOf = (draft) => draft.nfs[index];
  const catalogue = (draft) => types.get(nfOf(draft).type)?.service ?? { mean_us: 100, scv: 1, is_waiting: false };
  const serviceOf = (draft) => nfOf(draft).service ?? catalogue(draft);
  const set = (name) => (draft, value) => changeNf(draft, index, { [name]: value });
  const setService = (name) => (draft, value) => changeNf(draft, index, { service: { ...serviceOf(draft), [name]: value } });
  const at = `nfs[${index}]`;
  return [
    { field: `${at}.name`, label: "Name in this chain", parse: asText, get: (draft) => nfOf(draft).name, set: set("name") },
    { field: `${at}.type`, label: "Type", choices: Object.fromEntries([...types.values()].map((type) => [type.slug, type.title])), get: (draft) => nfOf(draft).type, set: set("type") },
    { field: `${at}.pinned_server`, label: "Server", choices: placesOf(servers), get: (draft) => nfOf(draft).pinned_server, set: set("pinned_server") },
    { field: `${at}.is_mptcp_aware`, label: "MPTCP-aware", isSwitch: true, get: (draft) => nfOf(draft).is_mptcp_aware, set: set("is_mptcp_aware"), help: "The NF sees all subflows of a connection as one TCP stream. A drop blocks the whole connection." },
    { field: `${at}.service`, label: "Override service time", isSwitch: true, get: (draft) => Boolean(nfOf(draft).service), set: (draft, isOwn) => changeNf(draft, index, { service: isOwn ? { ...catalogue(draft) } : null }) },
    { field: `${at}.service.mean_us`, label: "Service time, mean", unit: "µs", parse: asNumber(0, "must be above 0"), get: (draft) => serviceOf(draft).mean_us, set: setService("mean_us"), inputMode: "decimal" },
    { field: `${at}.service.scv`, label: "Variability (SCV)", parse: asNumber(-1e-9, "must be 0 or more"), get: (draft) => serviceOf(draft).scv, set: setService("scv"), inputMode: "decimal", help: "0: constant, 1: exponential." },
    { field: `${at}.service.is_waiting`, label: "Waits without using CPU", isSwitch: true, get: (draft) => serviceOf(draft).is_waiting, set: setService("is_waiting") },
    { field: `${at}.is_state_advisory`, label: "Advisory state", isSwitch: true, get: (draft) => nfOf(draft).is_state_advisory, set: set("is_state_advisory"), help: "Lets it run in parallel with an NF that drops. Its counters may then include dropped packets." },
    ...schemaFields(index, parameters),
    ...[...new Set(parameters ? [] : Object.values(SWITCHES))].map(({ name, label, help }) => ({
      field: `${at}.params.${name}`, label, help, switchName: name, isSwitch: true,
      get: (draft) => nfOf(draft).params[name] === true,
      set: (draft, isOn) => changeNf(draft, index, { params: { ...nfOf(draft).params, [name]: isOn } }),
    })),
    ...Object.entries(parameters ? {} : TEXTS).flatMap(([runs, names]) => Object.entries(names).map(([name, label]) => ({
      field: `${at}.params.${name}`, label, runs, isLong: true, parse: asIs,
      get: (draft) => nfOf(draft).params[name] ?? "",
      set: (draft, text) => changeNf(draft, index, { params: { ...nfOf(draft).params, [name]: text } }),
    }))),
    { field: `${at}.params`, label: "Parameters (JSON)", isLong: true, parse: asJson, format: (params) => JSON.stringify(params, null, 2), get: (draft) => nfOf(draft).params, set: set("params") },
  ];
}

/** One labelled input that pushes edits and takes values back on undo. */
class FormField {
  constructor(row, push, errors) {
    Object.assign(this, { row, push, errors });
    const id = `field-${row.field.replace(/[^a-z0-9]+/gi, "-")}`;
    this.input = this.makeInput(id);
    this.error = make("p", { class: "field-error", id: `${id}-error` });
    const help = row.help ? make("span", { class: "help", id: `${id}-help` }, row.help) : null;
    this.input.setAttribute("aria-describedby", `${id}-error${help ? ` ${id}-help` : ""}`);
    const label = make("label", { for: id }, row.label, row.unit ? make("span", { class: "soft" }, `, ${row.unit}`) : null);
    const head = row.isSwitch ? [make("div", { class: "field-check" }, this.input, label)] : [label, this.input];
    this.element = make("div", { class: `field ${row.isLong ? "field-long" : ""}`, "data-field": row.field }, ...head, help, this.error);
    this.input.addEventListener(row.choices || row.isSwitch ? "change" : "input", () => this.edit());
    this.input.addEventListener("blur", () => this.push(null));
  }

  makeInput(id) {
    const { row } = this;
    if (row.choices) return make("select", { id }, ...optionsOf(row.choices));
    if (row.isSwitch) return make("input", { id, type: "checkbox" });
    if (row.isLong) return make("textarea", { id, rows: row.rows ?? 6, placeholder: row.placeholder, spellcheck: "false", class: "number" });
    return make("input", { id, type: "text", placeholder: row.placeholder, inputmode: row.inputMode, autocomplete: "off", spellcheck: "false" });
  }

  read() {
    if (this.row.isSwitch) return { value: this.input.checked };
    return this.row.choices ? { value: this.input.value } : this.row.parse(this.input.value);
  }

  edit() {
    const { value, error } = this.read();
    this.tell(error ?? "");
    if (error) this.errors.set(this.row.field, error);
    else this.errors.delete(this.row.field);
    const words = `${this.row.label.toLowerCase()}`;
    if (error) this.push(null, "", true);
    else this.push((draft) => this.row.set(draft, value), words, false, this.row.choices || this.row.isSwitch ? null : this.row.field);
  }

  tell(words) {
    setText(this.error, words);
    if (words) this.input.setAttribute("aria-invalid", "true");
    else this.input.removeAttribute("aria-invalid");
  }

  /** Take the draft's value, unless the input says the same already. */
  sync(draft, serverWords) {
    const wanted = this.row.get(draft);
    const { value, error } = this.read();
    if (error && document.activeElement === this.input) return;
    if (error || !isSame(value, wanted)) this.write(wanted);
    this.errors.delete(this.row.field);
    this.tell(serverWords);
  }

  write(value) {
    if (this.row.isSwitch) this.input.checked = value;
    else if (this.row.choices) {
      if (![...this.input.options].some((option) => option.value === value)) this.input.append(make("option", { value }, `${value} (unknown)`));
      this.input.value = value;
    } else this.input.value = this.row.format ? this.row.format(value) : value === null ? "" : String(value);
  }
}

/** The forms. push(change, words, isError, foldKey): change is draft -> draft, or null when a field was left. */
export class Settings {
  constructor(chainHolder, nfHolder, push, isNew) {
    Object.assign(this, { chainHolder, nfHolder, push, nfKey: "", nfRows: [] });
    this.errors = new Map();
    this.chainRows = CHAIN_FIELDS.filter((row) => !row.isOnlyNew || isNew).map((row) => new FormField(row, push, this.errors));
    const elements = (isFolded) => this.chainRows.filter((row) => Boolean(row.row.isFolded) === isFolded).map((row) => row.element);
    chainHolder.replaceChildren(...elements(false), make("details", { class: "field-long" }, make("summary", null, "Match and advanced settings"), make("div", { class: "fields" }, ...elements(true))));
  }

  show({ draft, types, servers, selected, wordsOf }) {
    const nf = draft.nfs[selected];
    const parameters = types.get(nf?.type)?.parameters;
    const key = nf ? JSON.stringify([selected, types.size, parameters]) : "";
    if (key !== this.nfKey) {
      Object.assign(this, { nfKey: key, servers });
      for (const row of this.nfRows) this.errors.delete(row.row.field);
      this.nfRows = nf ? nfFields(selected, types, servers, parameters).map((row) => new FormField(row, this.push, this.errors)) : [];
      const focused = this.nfHolder.contains(document.activeElement) ? document.activeElement.id : "";
      this.nfHolder.replaceChildren(...this.nfRows.map((row) => row.element));
      if (focused) document.getElementById(focused)?.focus();
    } else if (nf && !isSame(servers, this.servers)) {
      // Servers come with the first plan, while somebody may be typing: only their own field changes.
      this.servers = servers;
      this.nfRows.find(({ row }) => row.field.endsWith(".pinned_server")).input.replaceChildren(...optionsOf(placesOf(servers)));
    }
    for (const row of [...this.chainRows, ...this.nfRows]) row.sync(draft, wordsOf(row.row.field, row.row.isParameter));
    if (!nf) return;
    for (const row of this.nfRows) {
      if (/\.service\./.test(row.row.field)) row.element.hidden = !nf.service;
    }
    const title = find("#nf-title");
    setText(title, `${selected + 1} ${nf.name}`);
    if (parameters) {
      // JSON remains for parameters without a field, such as those of the NF's previous type.
      const json = this.nfRows.at(-1);
      json.element.hidden = !parameters.additionalProperties && document.activeElement !== json.input && Object.keys(nf.params).every((name) => name in (parameters.properties ?? {}));
      return;
    }
    this.showTexts(nf, types.get(nf.type)?.implementation);
    this.showHint(nf, types.get(nf.type));
  }

  /** A type whose settings are a text gets a field for it; JSON only for what else there is. */
  showTexts(nf, runs) {
    const names = Object.keys(TEXTS[runs] ?? {});
    for (const row of this.nfRows) {
      if (row.row.switchName) row.element.hidden = row.row.switchName !== SWITCHES[runs]?.name;
      else if (row.row.runs) row.element.hidden = row.row.runs !== runs;
      else if (row.row.isLong) row.element.hidden = names.length > 0 && Object.keys(nf.params).every((name) => names.includes(name) || name === SWITCHES[runs]?.name);
    }
  }

  /** What can be set in this type, and an example to start from. */
  showHint(nf, type) {
    const row = this.nfRows.find((each) => each.row.isLong && !each.element.hidden);
    const text = row.row.runs ? row.row.field.split(".").at(-1) : "";
    const known = SETTINGS[type?.implementation];
    const key = JSON.stringify([type?.slug, warningOf(nf, type)]);
    if (row.hintKey === key) return;
    row.hintKey = key;
    find(".param-hint", row.element)?.remove();
    const put = () => {
      row.input.value = text ? known.example[text] : JSON.stringify(known.example, null, 2);
      row.edit();
      row.input.focus();
    };
    const warning = warningOf(nf, type);
    row.element.append(make("div", { class: "param-hint help" }, warning ? make("strong", { class: "field-warning" }, `▲ This NF ${warning}. `) : "", known ? `${known.words} ` : "This type has no known parameters.",
      known ? make("button", { class: "button button-small", type: "button", onclick: put }, "Insert example") : ""));
  }

  focus(field) {
    [...this.chainRows, ...this.nfRows].find((row) => row.row.field === field)?.input.focus();
  }
}
