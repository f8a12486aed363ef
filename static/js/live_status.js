// The live indicator in the header, and the page's word on whether its data are fresh.

import { followAlarms } from "./alarms.js";
import { find, setData, setState, setText } from "./dom.js";
import { clock, span } from "./format.js";
import { LiveStream, liveUrl } from "./live.js";

/**
 * Open the page's one live stream; its state shows in the header and as data-fresh on <body>.
 * `outdatedSinceMs` returns since when the page lacks an update although the stream is live; 0 if it does not.
 */
export function openLive(subscribeAll, outdatedSinceMs = () => 0) {
  let ofStream = { state: "connecting", sinceMs: Date.now(), reason: "" };
  const show = () => {
    const sinceMs = ofStream.state === "live" && outdatedSinceMs();
    const status = sinceMs ? { state: "stale", sinceMs, reason: "the portal is slow to update this page" } : ofStream;
    const holder = find("#live-status");
    if (!holder) return;
    const words = status.state === "stale" ? `stale since ${clock(status.sinceMs / 1000)}` : status.state;
    setState(find(".state", holder), status.state, words);
    const age = span((Date.now() - status.sinceMs) / 1000);
    setText(find(".detail", holder), status.state === "stale" ? `(${age}) ${status.reason}` : "");
    setData(document.body, "fresh", status.state === "live" ? "live" : status.state === "stale" ? "stale" : "loading");
  };
  const stream = new LiveStream(liveUrl(), (changed) => {
    ofStream = changed;
    show();
    dispatchEvent(new CustomEvent("livechange", { detail: changed }));
  });
  subscribeAll(stream);
  followAlarms(stream);
  stream.open();
  show();
  setInterval(show, 1000);
  return stream;
}
