// The overview. The server renders all of it but the map, whose data come with each fetched page.

import { find } from "../dom.js";
import "../fetched_page.js";
import { TopologyMap } from "./map.js";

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
