// Alarms wherever a page shows them, kept by the page's one live stream.
//
// A page includes "alarms/boxes.html" with what it is about ("chain:12"; "connection:" for all connections; several with
// spaces between; the address of a page; nothing for all alarms) and opens its live stream: no script of its own is needed.

import { find, findAll, make, setData, setText, stateChip } from "./dom.js";
import { iso, moment } from "./format.js";
import { call, failureWords } from "./rest.js";

const STEPS = { opened: "opened", closed: "closed", acknowledged: "acknowledged by", unacknowledged: "unacknowledged by" };
const alarms = new Map();

/** Whether an alarm's key begins with one of some things, or its page is one of them. */
export const isAbout = (alarm, about) =>
  !about || about.split(" ").some((thing) => alarm.key === thing || alarm.page === thing || alarm.key.startsWith(thing.endsWith(":") ? thing : `${thing}/`));

const worstFirst = (one, other) =>
  (other.severity === "critical") - (one.severity === "critical") || other.opened_at_s - one.opened_at_s || other.id - one.id;

/** The open alarms about something, worst first, then newest. */
export const openAlarms = (about = "") =>
  [...alarms.values()].filter((alarm) => alarm.state === "open" && isAbout(alarm, about)).sort(worstFirst);

/** Take a change; two workers may tell theirs in the wrong order. */
function take(alarm) {
  if (alarm.version >= (alarms.get(alarm.id)?.version ?? 0)) alarms.set(alarm.id, alarm);
}

function takeSnapshot(data) {
  alarms.clear();
  [...data.open, ...data.closed].forEach(take);
  show();
}

/** Begin to show alarms; called with the live stream of the page. */
export function followAlarms(stream) {
  stream.subscribe("alarms", takeSnapshot, (event, data) => {
    if (!data.alarm) return;
    take(data.alarm);
    show();
  });
}

function show() {
  const all = openAlarms();
  const badge = find("#alarm-count");
  if (badge) {
    setData(find(".nav-toggle"), "alarms", String(all.length || "")); // where the navigation hides behind it
    badge.hidden = !all.length;
    setText(find("b", badge), String(all.length));
    setData(badge, "severity", all[0]?.severity ?? "");
  }
  for (const holder of findAll("[data-alarms]")) showBoxes(holder, openAlarms(holder.dataset.alarms));
  dispatchEvent(new CustomEvent("alarmschange"));
}

/** Show a box per alarm in their order; what stays is changed in place, so that focus and open details stay too. */
function showBoxes(holder, open) {
  const wanted = new Set(open.map((alarm) => String(alarm.id)));
  for (const box of findAll("[data-alarm]", holder)) {
    if (wanted.has(box.dataset.alarm)) continue;
    const hadFocus = box.contains(document.activeElement);
    box.remove();
    if (hadFocus) (find("button", holder) ?? find("#main")).focus();
  }
  open.forEach((alarm, index) => {
    const box = find(`[data-alarm="${alarm.id}"]`, holder) ?? boxOf(alarm, holder);
    if (holder.children[index] !== box) holder.insertBefore(box, holder.children[index] ?? null);
    updateBox(box, alarm, holder.dataset.operator);
  });
}

function boxOf(alarm, holder) {
  const box = make("div", { class: "alarm", "data-alarm": alarm.id, "data-severity": alarm.severity },
    stateChip(alarm.severity),
    make("div", { class: "alarm-text" }, make("strong"), make("div", { class: "alarm-words" }), make("div", { class: "alarm-facts small" }), historyOf()));
  if (alarm.page && holder.dataset.hasLinks !== "false" && !alarm.page.startsWith(location.pathname)) {
    box.append(make("a", { class: "button", href: alarm.page }, "Details", make("span", { class: "visually-hidden" }, ` of ${alarm.subject}`)));
  }
  if (holder.dataset.operator) {
    const button = make("button", { class: "button", type: "button", "data-shortcut": "k" }, make("span"), make("span", { class: "visually-hidden" }, ` ${alarm.title}: ${alarm.subject}`));
    button.addEventListener("click", () => handOver(alarm.id, holder.dataset.operator, button));
    box.append(button);
  }
  return box;
}

function updateBox(box, alarm, operator) {
  setText(find("strong", box), `${alarm.title}: ${alarm.subject}`);
  setText(find(".alarm-words", box), alarm.message);
  setText(find(".alarm-facts", box), factsOf(alarm));
  setData(box, "taken", String(Boolean(alarm.acknowledged_by)));
  setText(find("button > span", box), !alarm.acknowledged_by ? "Acknowledge" : alarm.acknowledged_by === operator ? "Unacknowledge" : `Take over from ${alarm.acknowledged_by}`);
  updateHistory(box, alarm);
}

/** An alarm opens some time after its fault began, and its count includes faults that ended before that time. */
export function timesOf(alarm) {
  const since = `Since ${moment(Math.min(alarm.opened_at_s, alarm.began_at_s ?? Infinity))}`;
  if (alarm.count <= 1) return since;
  if (alarm.began_at_s > alarm.opened_at_s) return `${since} · ${alarm.count} occurrences, last at ${moment(alarm.began_at_s)}`;
  const isFirst = !alarm.history.some((step) => step.action === "closed");
  return `${since} · ${alarm.count - 1} earlier ${alarm.count > 2 ? "occurrences" : "occurrence"}${isFirst ? " too short for an alarm" : ""}`;
}

function factsOf(alarm) {
  const now = alarm.is_active ? "" : " · currently clear";
  return `${timesOf(alarm)}${now} · ${alarm.acknowledged_by ? `acknowledged by ${alarm.acknowledged_by} at ${moment(alarm.acknowledged_at_s)}` : "not acknowledged"}`;
}

const historyOf = () => make("details", { class: "alarm-history small" }, make("summary", null, "History"), make("ol"));

function updateHistory(root, alarm) {
  const list = find(".alarm-history ol", root);
  if (list.childElementCount === alarm.history.length && root.dataset.version === String(alarm.version)) return;
  setData(root, "version", String(alarm.version));
  list.replaceChildren(...alarm.history.map((step) => make("li", null, make("time", { datetime: iso(step.at_s) }, moment(step.at_s)), ` ${STEPS[step.action]} ${step.by}`)));
}

/** Acknowledge an alarm, take it over, or withdraw one's own acknowledgement. The button stays enabled meanwhile: a disabled one loses the keyboard's focus. */
async function handOver(id, operator, button) {
  if (button.ariaBusy === "true") return;
  button.ariaBusy = "true";
  const box = button.closest("[data-alarm]");
  find(".alarm-failure", box)?.remove();
  try {
    const holder = alarms.get(id).acknowledged_by;
    const [verb, body] = holder === operator ? ["unacknowledge"] : ["acknowledge", { previous_user: holder }];
    const alarm = await call("POST", `/api/v1/alarms/${id}/${verb}/`, body);
    take(alarm);
    show();
  } catch (error) {
    find(".alarm-text", box).append(make("div", { class: "alarm-failure", role: "alert" }, `Failed: ${failureWords(error)}`));
  } finally {
    button.ariaBusy = "false";
  }
}
