// The controls of the WAN's tabs that need more than one fixed request. The server renders their results.

import { setText } from "../dom.js";
import { ask, fetchNow } from "../fetched_page.js";
import { call, failureWords } from "../rest.js";
import { showFailure } from "./failure.js";

const POLL_MS = 500;
const OVERWRITE = { headers: { "If-Match": "*" } };

/**
 * Send a form to REST.
 * @param {string} name its element is NAME-form, and that of its error NAME-error
 * @param {(form: HTMLFormElement, fields: FormData) => Promise<unknown>} send
 */
function sendOnSubmit(name, send) {
  const form = document.getElementById(`${name}-form`);
  if (!(form instanceof HTMLFormElement)) return;
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const message = document.getElementById(`${name}-error`);
    setText(message, "");
    try {
      await send(form, new FormData(form));
      await fetchNow();
    } catch (error) {
      setText(message, failureWords(error));
    }
  });
}

/**
 * @param {Element} control
 * @param {(stored: {traffic_classes: string[]}) => object} changeOf
 */
async function saveQos(control, changeOf) {
  const url = control.closest("[data-pair-url]")?.getAttribute("data-pair-url");
  showFailure();
  try {
    // The page may be stale, and must not undo another user's change to the list.
    await call("PATCH", url, changeOf(await call("GET", url)), OVERWRITE);
  } catch (error) {
    showFailure("Could not change QoS", failureWords(error));
  }
  await fetchNow();
}

/** @param {HTMLElement} button */
function toggleClass(button) {
  const { class: own, isOn } = button.dataset;
  const names = [...document.querySelectorAll("[data-class]")].map((each) => each.getAttribute("data-class") ?? "");
  saveQos(button, (stored) => ({
    traffic_classes: names.filter((name) => (name === own ? isOn !== "true" : stored.traffic_classes.includes(name))),
  }));
}

/** @param {HTMLSelectElement} select */
async function chooseCopies(select) {
  const change = { call_copies: select.value };
  await saveQos(select, () => change);
  for (const option of select.options) option.selected = option.defaultSelected;
}

sendOnSubmit("checks", (form, fields) => call("POST", form.dataset.url, { host: fields.get("host") }));
sendOnSubmit("test", (_form, fields) => {
  const start = String(fields.get("starts_at"));
  return call("POST", "/api/v1/wan/failover-tests/", {
    link: fields.get("link"),
    duration_s: Number(fields.get("duration_s")),
    starts_at: start ? new Date(start).toISOString() : null,
  });
});
document.addEventListener("click", ({ target }) => {
  if (!(target instanceof HTMLElement)) return;
  if (target.dataset.class) toggleClass(target);
  // The button that cancels a test disappears.
  if (target.closest("#tests button")) document.getElementById("test-link")?.focus();
});
document.addEventListener("change", ({ target }) => {
  if (target instanceof HTMLSelectElement && target.hasAttribute("data-copies")) chooseCopies(target);
});
setInterval(() => document.querySelector('[data-run="running"]') && ask(), POLL_MS);
