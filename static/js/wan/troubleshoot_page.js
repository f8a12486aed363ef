// Starts the troubleshooting checks. The server renders the results, which are polled while a gateway is running.

import { find, setText } from "../dom.js";
import { ask } from "../fetched_page.js";
import { call, failureWords } from "../rest.js";

const POLL_MS = 500;

find("#run-form")?.addEventListener("submit", async (event) => {
  event.preventDefault();
  setText(find("#run-error"), "");
  try {
    await call("POST", event.target.dataset.url, { host: find("#host").value });
    ask();
  } catch (error) {
    setText(find("#run-error"), failureWords(error));
  }
});
setInterval(() => find('[data-run="running"]') && ask(), POLL_MS);
