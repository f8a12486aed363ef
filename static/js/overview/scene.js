// What the map shows at a size and zoom, in pixels from its centre. No DOM here.
//
// Detail follows the space per site: cards with every link and name, then symbols, then dots with the links of each
// pair of sites merged into one line. Problems keep their symbol, come first for a label and are drawn last.

export const WORST_FIRST = ["down", "degraded", "unknown", "idle", "up"];
export const CARD_PX = 20; // half the side of a site's card
const MARGIN = { x: 64, y: 62 };
const UNIT_MAX_PX = 230;
const GEOGRAPHIC_ZOOM_MAX = 400;
const STRETCH_MAX = 2.3;
const CARDS_FROM_PX = 84;
const SINGLE_LINKS_FROM_PX = 44;
const NAMES_FROM_PX = 34;
const NAMES_UP_TO_SITES = 60;
const ZOOM_BUTTONS = { width: 80, height: 224 }; // twice their size: a box around the corner
const CLICKABLE_LINKS_MAX = 250;
const LABEL_TRIES_MAX = 300;
const PROBLEM_LABELS_MAX = 14; // while sites are dots
const HUB_FROM_NEIGHBOURS = 3;
const LINE_PX = 16;

const rank = (state) => WORST_FIRST.indexOf(state);
const isDown = ({ state }) => state === "down";
const isProblem = ({ state }) => state === "down" || state === "degraded";
const shortened = (text) => (text.length > 26 ? `${text.slice(0, 25)}…` : text);

/** A pair of sites is down only if all its monitored links are. */
function bundleState(links) {
  const states = new Set(links.map(({ state }) => state));
  if (states.size > 1) states.delete("idle");
  if (states.size > 1 && states.has("down")) return "degraded";
  return WORST_FIRST.find((state) => states.has(state));
}

/** Turn the server's rows into sites and bundles of links, both worst first. */
export function networkOf(data) {
  const sites = data.sites.map(([id, name, status, devices, x, y]) => ({ id, name, status, state: data.badges[status], devices, x, y, degree: 0 }));
  const byId = new Map(sites.map((site) => [site.id, site]));
  const bundles = data.bundles.map(([a, b, rows]) => {
    const links = rows.map(([name, state, url]) => ({ name, state, url }));
    const ends = [byId.get(a), byId.get(b)];
    for (const end of ends) end.degree += 1;
    return { ends, links, state: bundleState(links) };
  });
  bundles.sort((one, other) => rank(one.state) - rank(other.state));
  const degreeMax = sites.reduce((most, site) => Math.max(most, site.degree), 0);
  for (const site of sites) site.isHub = site.degree >= Math.max(HUB_FROM_NEIGHBOURS, degreeMax / 20);
  return { sites, bundles, isGeographic: data.is_geographic };
}

function extentOf(values) {
  const [low, high] = [Math.min(...values), Math.max(...values)];
  return { middle: (low + high) / 2, size: high - low };
}

/** Return the sites at their pixels, and the usual distance between neighbours. A schematic is stretched to the box. */
function project({ sites, isGeographic }, { width, height }, view) {
  const [across, down] = [extentOf(sites.map(({ x }) => x)), extentOf(sites.map(({ y }) => y))];
  const margin = sites.length > 100 ? { x: 24, y: 24 } : MARGIN;
  const fitX = Math.min(UNIT_MAX_PX, (width - 2 * margin.x) / across.size);
  const fitY = Math.min(UNIT_MAX_PX, (height - 2 * margin.y) / down.size);
  const stretch = isGeographic ? 1 : STRETCH_MAX;
  const [scaleX, scaleY] = [Math.min(fitX, fitY * stretch) * view.zoom, Math.min(fitY, fitX * stretch) * view.zoom];
  const lift = sites.length > 100 ? 0 : LINE_PX / 2; // labels hang below
  const placed = sites.map((site) => {
    const [x, y] = [(site.x - across.middle) * scaleX + view.x, (site.y - down.middle) * scaleY + view.y - lift];
    return { ...site, x, y, isVisible: Math.abs(x) < width / 2 + CARD_PX && Math.abs(y) < height / 2 + CARD_PX };
  });
  return { placed, spacing: Math.min(scaleX, scaleY) };
}

/** Return a bundle's links as curves that fan out between its ends, each with the places for its label, best first. */
function curvesOf({ ends: [a, b], links }, gapPx) {
  const length = Math.hypot(b.x - a.x, b.y - a.y) || 1;
  const gap = Math.min(gapPx, length / 6, length / 2 / links.length);
  return links.map((link, index) => {
    const offset = ((index - (links.length - 1) / 2) * gap) / length;
    const [dx, dy] = [(a.y - b.y) * offset, (b.x - a.x) * offset];
    const along = (t) => ({ x: a.x + (b.x - a.x) * t + 4 * t * (1 - t) * dx, y: a.y + (b.y - a.y) * t + 4 * t * (1 - t) * dy });
    const { x, y } = along(0.5);
    return { ...link, key: `${a.id} ${b.id} ${link.name}`, members: [link], ends: [a, b], places: [0.5, 0.62, 0.38, 0.74, 0.26].map(along), path: `M${pointOf(a)}Q${pointOf({ x: x + dx, y: y + dy })} ${pointOf(b)}` };
  });
}

const pointOf = ({ x, y }) => `${x.toFixed(1)} ${y.toFixed(1)}`;
const lineOf = ([a, b]) => `M${pointOf(a)}L${pointOf(b)}`;

/** Return the clickable links, and for each state one path of all others. */
function linksOf(bundles, sites, spacing) {
  const byId = new Map(sites.map((site) => [site.id, site]));
  const links = [];
  const background = Object.fromEntries(WORST_FIRST.map((state) => [state, ""]));
  let backgroundCount = 0;
  for (const bundle of bundles) {
    const ends = bundle.ends.map(({ id }) => byId.get(id));
    const isNear = bundles.length <= CLICKABLE_LINKS_MAX || ends.some((end) => end.isVisible && !end.isHub) || ends.every((end) => end.isVisible);
    // In a large network, lines between sites outside the view would only hide those inside.
    if (!isNear && !(isProblem(bundle) && ends.some((end) => end.isVisible))) continue;
    const hasRoom = links.length < CLICKABLE_LINKS_MAX && isNear;
    if (hasRoom && spacing >= SINGLE_LINKS_FROM_PX) links.push(...curvesOf({ ...bundle, ends }, spacing >= CARDS_FROM_PX ? 38 : 7));
    else if (hasRoom && (isProblem(bundle) || bundles.length <= CLICKABLE_LINKS_MAX)) {
      const worst = bundle.links.reduce((one, other) => (rank(other.state) < rank(one.state) ? other : one));
      links.push({ key: `${ends[0].id} ${ends[1].id}`, state: bundle.state, url: worst.url, members: bundle.links, ends, path: lineOf(ends) });
    } else {
      background[bundle.state] += lineOf(ends);
      backgroundCount += 1;
    }
  }
  return { links: links.sort((one, other) => rank(one.state) - rank(other.state)), background, isCrowded: links.length + backgroundCount > 80 };
}

const overlaps = (one, other) => Math.abs(one.x - other.x) * 2 < one.width + other.width && Math.abs(one.y - other.y) * 2 < one.height + other.height;

/** Give sites, then links, a label where it is free. Only those of hubs and of sites that are down may cover a symbol. */
function addLabels({ sites, links, hasCards, spacing }, size, widthOf) {
  const hasNames = spacing >= NAMES_FROM_PX || sites.length <= NAMES_UP_TO_SITES;
  const problems = sites.filter(isProblem);
  const obstacles = hasNames ? sites : [...sites.filter((site) => site.isHub), ...problems.slice(0, NAMES_UP_TO_SITES)];
  const symbols = obstacles.map(({ x, y, radius }) => ({ x, y, width: 2 * radius, height: 2 * radius }));
  const taken = [{ x: size.width / 2, y: size.height / 2, ...ZOOM_BUTTONS }];
  const isInside = (box) => Math.abs(box.x) * 2 + box.width <= size.width && Math.abs(box.y) * 2 + box.height <= size.height;
  const claim = (boxes, mayCoverSymbols = false) => {
    const usable = boxes.filter((box) => isInside(box) && !taken.some((other) => overlaps(box, other)));
    const free = usable.find((box) => !symbols.some((other) => overlaps(box, other))) ?? (mayCoverSymbols ? usable[0] : undefined);
    if (free) taken.push(free);
    return free;
  };
  const hubs = sites.filter((site) => site.isHub);
  const others = sites.filter((site) => !site.isHub);
  const named = hasNames ? others : others.filter(isProblem).slice(0, PROBLEM_LABELS_MAX);
  for (const site of [...named.filter(isDown), ...hubs, ...named.filter((site) => !isDown(site))].slice(0, LABEL_TRIES_MAX)) {
    const text = shortened(site.name);
    const note = hasCards ? (site.state === "up" || site.state === "idle" ? `${site.devices} device${site.devices === 1 ? "" : "s"}` : site.status) : "";
    const [width, height] = [Math.max(widthOf(text), widthOf(note)) + 4, note ? 2 * LINE_PX : LINE_PX];
    const [aside, below] = [site.radius + 4 + width / 2, site.radius + 4 + height / 2];
    const boxes = [[0, below], [0, -below], [aside, 0], [-aside, 0]].map(([dx, dy]) => ({ x: site.x + dx, y: site.y + dy, width, height }));
    const box = claim(boxes, site.isHub || isDown(site));
    if (box) site.label = { ...box, text, note };
  }
  for (const link of hasCards ? links.filter(({ places }) => places) : []) {
    const text = shortened(link.name);
    const box = claim(link.places.map((place) => ({ ...place, width: widthOf(text) + 18, height: 22 })));
    if (box) link.label = { ...box, text };
  }
}

/** Args: size {width, height}; view {zoom, x, y}; widthOf(text), in pixels. Sites and links come worst first. */
export function sceneOf(network, size, view, widthOf) {
  const { placed, spacing: unitPx } = project(network, size, view);
  const sites = placed.filter((site) => site.isVisible);
  // A handful of sites gets cards at any scale: a map of few sites is mostly empty.
  const spacing = placed.length <= 12 ? Math.max(unitPx, network.isGeographic ? CARDS_FROM_PX : 0) : unitPx;
  const hasCards = spacing >= CARDS_FROM_PX;
  const dotPx = Math.max(2, Math.min(8, spacing / 4));
  const hasFewHubs = sites.filter((site) => site.isHub).length <= 4;
  for (const site of sites) {
    site.layer = site.isHub ? 1 : 2 * isProblem(site);
    site.isCard = hasCards || (site.isHub && hasFewHubs);
    site.radius = site.isCard ? CARD_PX : isProblem(site) || site.isHub ? Math.max(6, dotPx * 1.25) : dotPx;
  }
  const scene = { sites, ...linksOf(network.bundles, placed, spacing), hasCards, spacing };
  // A schematic has nothing more to show once sites are cards; on a geographic map they can be arbitrarily close.
  scene.zoomMax = network.isGeographic ? GEOGRAPHIC_ZOOM_MAX : Math.max(2, (1.3 * CARDS_FROM_PX * view.zoom) / unitPx);
  addLabels(scene, size, widthOf);
  return scene;
}
