// The overview. The server renders all of it but the map, whose data come with each fetched page.

import { find, setData } from "../dom.js";
import { TopologyMap } from "./map.js";
import { refreshRegularly } from "./refresh.js";

const UNANSWERED_MAX = 6;
const onChange = (element, callback) => new MutationObserver(callback).observe(element, { childList: true });

// The live stream can stay connected while requests for the page fail.
let unanswered = 0;
function setUnanswered(count) {
  unanswered = count;
  setData(find("#dashboard"), "fresh", count > UNANSWERED_MAX ? "stale" : "live");
}
refreshRegularly(() => setUnanswered(unanswered + 1));
onChange(find("#updated"), () => setUnanswered(0));

const data = find("#map-data");
if (data) {
  const map = new TopologyMap(find("#map"));
  const show = () => map.show(JSON.parse(data.textContent));
  onChange(data, show);
  show();
}
