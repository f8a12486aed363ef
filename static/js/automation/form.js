// Builds the editor's fields from the declared events and actions, and keeps the rule in step with them.

import { find, findAll, make, setText } from "../dom.js";
import { select, textOf, valueInput, valueOf } from "./values.js";

const OPERATORS = { equals: "is", not_equals: "is not", one_of: "is one of", contains: "contains", at_least: "is at least", at_most: "is at most", in_network: "is in network" };
const NUMBERS = ["min_events", "within_s", "cooldown_s", "max_runs_per_hour", "undo_after_s"];
// Stands in for a field whose app is disabled or no longer declares it.
const UNDECLARED = { type: "string", choices: [], keys: [], suggestions: [], operators: [] };
// A value inside an object. The portal converts the text to the value's type.
const NESTED = { ...UNDECLARED, operators: Object.keys(OPERATORS) };

export const state = JSON.parse(find("#editor-state").textContent);
const { rule, events, actions } = state;

const eventFields = () => events[rule.event]?.fields ?? {};
const rootOf = (name) => name.split(".")[0];
const isNested = (name) => name.includes(".");
const hasField = (name) => rootOf(name) in eventFields();
const fieldOf = (name) => (isNested(name) ? { ...NESTED, description: eventFields()[rootOf(name)]?.description } : (eventFields()[name] ?? UNDECLARED));
const objectNames = () => Object.keys(eventFields()).filter((name) => eventFields()[name].type === "object");
const comparableNames = () => [...Object.keys(eventFields()).filter((name) => eventFields()[name].operators.length), ...objectNames().map((name) => `${name}.`)];
const newCondition = (field) => ({ field, operator: fieldOf(field).operators[0], value: null });

/** What follows an object's name and a dot, as an example. */
function exampleKey(name) {
  const { keys, is_list: isList } = eventFields()[name] ?? UNDECLARED;
  return `${isList ? "0." : ""}${keys[0] ?? "NAME"}`;
}

const nestedExamples = () => objectNames().map((name) => `${name}.${exampleKey(name)}`);

/** The input for the part of a condition's field that follows the object's name. */
function keyInput(condition, attributes) {
  const root = rootOf(condition.field);
  const oninput = ({ target }) => (condition.field = `${root}.${target.value.trim()}`);
  return make("input", { ...attributes, type: "text", value: condition.field.slice(root.length + 1), placeholder: exampleKey(root), spellcheck: "false", oninput });
}

function referencesFor(target) {
  const fits = ({ type, is_list: isList }) => isList === target.is_list && (type === target.type || (type === "integer" && target.type === "number"));
  return Object.entries(eventFields()).filter(([, field]) => fits(field)).map(([name]) => `{${name}}`);
}

function conditionRow(condition, index) {
  const field = fieldOf(condition.field);
  const hasKey = isNested(condition.field);
  const named = (part) => ({ id: `condition-${index}-${part}`, "aria-label": `Condition ${index + 1} ${part}` });
  const specFor = (operator) => ({ ...field, is_list: operator === "one_of" });
  const replaceWith = (replacement) => ({ target }) => {
    rule.conditions.splice(index, 1, ...replacement(target.value));
    showConditions();
    find(`#${target.id || "add-condition"}`).focus();
  };
  const setField = replaceWith((name) => [newCondition(name)]);
  const setOperator = replaceWith((operator) => [{ ...condition, operator, value: valueOf(specFor(operator), textOf(condition.value)) }]);
  const controls = [
    make(
      "div",
      { class: "rule-field" },
      select(comparableNames().map((name) => [name, isNested(name) ? `${name}NAME` : name]), hasKey ? `${rootOf(condition.field)}.` : condition.field, { ...named("field"), onchange: setField }),
      hasKey && keyInput(condition, named("key")),
    ),
    select(field.operators.map((name) => [name, OPERATORS[name]]), condition.operator, { ...named("operator"), onchange: setOperator }),
    ...valueInput(specFor(condition.operator), condition.value, named("value"), (value) => (condition.value = value)),
    make("button", { class: "button button-quiet", type: "button", "aria-label": `Remove condition ${index + 1}`, onclick: replaceWith(() => []) }, "Remove"),
  ];
  return make("div", { class: "field", "data-path": `conditions[${index}]` }, make("div", { class: "rule-condition" }, controls), make("span", { class: "help" }, field.description));
}

function showConditions() {
  find("#conditions").replaceChildren(...rule.conditions.map(conditionRow));
  find("#add-condition").disabled = !events[rule.event];
}

function showGroups() {
  const nested = find("#group_by_nested");
  const onchange = () => (rule.group_by = [...findAll("#group_by :checked").map((box) => box.value), ...nested.value.split(/[\s,]+/).filter(Boolean)]);
  const names = [...new Set([...Object.keys(eventFields()), ...rule.group_by.filter((name) => !isNested(name))])];
  Object.assign(nested, { value: rule.group_by.filter(isNested).join(", "), placeholder: `Nested fields, such as ${nestedExamples()[0]}`, oninput: onchange });
  nested.hidden = !objectNames().length && !nested.value;
  const box = (name) => make("input", { type: "checkbox", value: name, checked: rule.group_by.includes(name), onchange });
  find("#group_by").replaceChildren(...names.map((name) => make("label", { class: "field-check", title: eventFields()[name]?.description }, box(name), name)));
}

function argumentRow(name) {
  const field = actions[rule.action]?.fields[name] ?? UNDECLARED;
  const id = `argument-${name}`;
  const set = (value) => (value === null ? delete rule.arguments[name] : (rule.arguments[name] = value));
  return make(
    "div",
    { class: "field", "data-path": `arguments.${name}` },
    make("label", { for: id }, name, !field.is_required && make("span", { class: "soft" }, " (optional)")),
    valueInput(field, rule.arguments[name], { id, "aria-describedby": `${id}-help` }, set, referencesFor(field)),
    make("span", { class: "help", id: `${id}-help` }, field.description),
  );
}

function showAction() {
  const action = actions[rule.action];
  const references = [...Object.keys(eventFields()), ...nestedExamples()].map((name) => `{${name}}`);
  find("#arguments").replaceChildren(...Object.keys({ ...action?.fields, ...rule.arguments }).map(argumentRow));
  setText(find("#action-help"), action?.description ?? "");
  setText(find("#references"), action && references.length ? `Values from the event: ${references.join(" ")}` : "");
  find("#undo").hidden = action?.can_undo === false;
}

/** Fill each empty argument with the event's field of the same name. */
function proposeArguments() {
  for (const [name, field] of Object.entries(actions[rule.action]?.fields ?? {})) {
    if (referencesFor(field).includes(`{${name}}`)) rule.arguments[name] ??= `{${name}}`;
  }
  showAction();
}

function eventChanged() {
  rule.conditions = rule.conditions.filter(({ field }) => hasField(field));
  if (!rule.group_by.every(hasField)) rule.group_by = ["subject"];
  showConditions();
  showGroups();
  proposeArguments();
}

function actionChanged() {
  rule.arguments = {};
  if (!actions[rule.action]?.can_undo) {
    Object.assign(rule, { undo_after_s: null, undo_event: "" });
    find("#undo_after_s").value = find("#undo_event").value = "";
  }
  proposeArguments();
}

function bind(name, type, onChange) {
  const input = find(`#${name}`);
  input.value = textOf(rule[name]);
  input.addEventListener("input", () => {
    rule[name] = type === "string" ? input.value : valueOf({ type }, input.value);
    onChange?.();
  });
}

function bindDeclarations(name, declarations, emptyLabel, onChange) {
  const entries = Object.entries(declarations);
  const option = ([value, each]) => make("option", { value, disabled: each.is_denied }, `${each.title} (${value})`);
  const groups = [...new Set(entries.map(([, each]) => each.app))].map((app) => make("optgroup", { label: app }, entries.filter(([, each]) => each.app === app).map(option)));
  if (rule[name] && !declarations[rule[name]]) groups.push(option([rule[name], { title: "Unavailable" }]));
  find(`#${name}`).append(make("option", { value: "" }, emptyLabel), ...groups);
  bind(name, "string", onChange);
}

export function showForm() {
  for (const name of ["name", "description"]) bind(name, "string");
  for (const name of NUMBERS) bind(name, "integer");
  bindDeclarations("event", events, "Choose an event", eventChanged);
  bindDeclarations("action", actions, "Choose an action", actionChanged);
  bindDeclarations("undo_event", events, "None");
  find("#is_enabled").checked = rule.is_enabled;
  find("#is_enabled").addEventListener("change", ({ target }) => (rule.is_enabled = target.checked));
  find("#add-condition").addEventListener("click", () => {
    rule.conditions.push(newCondition(comparableNames()[0]));
    showConditions();
    find("#conditions > :last-child select").focus();
  });
  showConditions();
  showGroups();
  showAction();
}
