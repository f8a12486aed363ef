// The REST calls of the upload page.

import { call, ProblemError } from "../rest.js";

const BASE = "/api/v1/mptcp";
const part = (text) => encodeURIComponent(text);

export const jobCancel = (id) => call("POST", `/api/v1/jobs/${part(id)}/cancel/`);
export const jobGet = (id) => call("GET", `/api/v1/jobs/${part(id)}/`);

/**
 * Upload a form with its file. onProgress(sent ratio, sent bytes) is called on the way; signal gives it up.
 * fetch cannot tell progress of an upload, XMLHttpRequest can.
 */
export function upload(form, onProgress, signal) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open("POST", `${BASE}/captures/`);
    request.setRequestHeader("Accept", "application/json");
    request.setRequestHeader("X-CSRFToken", document.querySelector('meta[name="csrf-token"]')?.content ?? "");
    request.upload.onprogress = (event) => event.lengthComputable && onProgress(event.loaded / event.total, event.loaded);
    request.onload = () => {
      let data = null;
      try {
        data = JSON.parse(request.responseText);
      } catch {
        data = { detail: `the portal returned status ${request.status} without a JSON body` };
      }
      if (request.status === 202) resolve(data);
      else reject(new ProblemError(request.status, data));
    };
    request.onerror = () => reject(new TypeError("The connection was lost during the upload."));
    request.onabort = () => reject(new DOMException("cancelled", "AbortError"));
    signal.addEventListener("abort", () => request.abort());
    request.send(form);
  });
}
