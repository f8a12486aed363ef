// The overview. The server renders all of it but the map, whose data come with each fetched page.

import { find, setData } from "../dom.js";
import { TopologyMap } from "./map.js";
import { refreshRegularly } from "./refresh.js";

const UNANSWERED_MAX = 6;

// The live stream can stay connected while requests for the page fail.
let unanswered = 0;
function setUnanswered(count) {
  unanswered = count;
  setData(find("#dashboard"), "fresh", count > UNANSWERED_MAX ? "stale" : "live");
}
refreshRegularly(() => setUnanswered(unanswered + 1));
addEventListener("fetched", () => setUnanswered(0));

if (find("#map-data")) {
  const map = new TopologyMap(find("#map"));
  let shown = "";
  const show = () => {
    const text = find("#map-data").textContent;
    if (text !== shown) map.show(JSON.parse(text));
    shown = text;
  };
  addEventListener("fetched", show);
  show();
}
