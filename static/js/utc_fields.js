// Fields for a moment: users see and type it in their time zone, which the field names. The portal gets it in UTC.

import { zone } from "./format.js";

const LENGTH = "2026-12-21T03:00".length;

/**
 * @param {string} utc
 * @returns {string}
 */
function toLocal(utc) {
  if (!utc) return "";
  const at = new Date(`${utc}Z`);
  return new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().slice(0, LENGTH);
}

/**
 * @param {string} local
 * @returns {string}
 */
const toUtc = (local) => local && new Date(local).toISOString().slice(0, LENGTH);

/**
 * Name the zone after the field's label; it follows the date, for daylight saving time.
 * @param {HTMLInputElement} field
 */
function nameZone(field) {
  const label = field.labels?.[0];
  const note = Object.assign(document.createElement("span"), { className: "field-zone" });
  const update = () => {
    note.dataset.zone = zone((field.value ? Date.parse(field.value) : Date.now()) / 1000);
    field.title = `Time zone: ${note.dataset.zone}`;
  };
  if (label?.contains(field)) field.after(note);
  else label?.append(note);
  note.ariaHidden = "true"; // the field's title names it
  field.addEventListener("input", update);
  update();
}

for (const field of document.querySelectorAll("input[data-utc]")) {
  if (!(field instanceof HTMLInputElement)) continue;
  field.value = toLocal(field.value);
  field.form?.addEventListener("formdata", ({ formData }) => formData.set(field.name, toUtc(field.value)));
  nameZone(field);
}
