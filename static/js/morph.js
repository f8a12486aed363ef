// Makes an element equal to a new rendering of it, in place, so that focus, typed text and open details stay.
// An element with data-kept belongs to a script, and is left alone.

/** @param {Node} node */
function keyOf(node) {
  if (!(node instanceof HTMLElement)) return node.nodeName;
  const link = node.matches("tr, li") ? node.querySelector("a")?.getAttribute("href") : "";
  return `${node.nodeName} ${node.id} ${node.dataset.key ?? node.dataset.names ?? link}`;
}

/**
 * @param {Element} element
 * @param {Element} wanted
 */
function copyAttributes(element, wanted) {
  const isUsers = (/** @type {string} */ name) => name === "open" && element instanceof HTMLDetailsElement;
  for (const name of element.getAttributeNames()) {
    if (!wanted.hasAttribute(name) && !isUsers(name)) element.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (element.getAttribute(name) !== value && !isUsers(name)) element.setAttribute(name, value);
  }
}

/**
 * @param {Node} node
 * @param {Node} wanted
 */
function morph(node, wanted) {
  if (!(node instanceof Element && wanted instanceof Element)) {
    if (node.nodeValue !== wanted.nodeValue) node.nodeValue = wanted.nodeValue;
  } else if (!node.hasAttribute("data-kept") && !node.isEqualNode(wanted)) {
    copyAttributes(node, wanted);
    morphChildren(node, wanted);
  }
}

/**
 * Children correspond by ID and data-key, rows also by their first link, and otherwise by their order.
 * @param {Element} element
 * @param {Element} wanted
 */
export function morphChildren(element, wanted) {
  const focused = document.activeElement;
  const unused = Map.groupBy([...element.childNodes], keyOf);
  const children = [...wanted.childNodes].map((child) => {
    const known = unused.get(keyOf(child))?.shift();
    if (known) morph(known, child);
    return known ?? child;
  });
  for (const child of [...unused.values()].flat()) child.remove();
  children.forEach((child, index) => {
    if (element.childNodes[index] !== child) element.insertBefore(child, element.childNodes[index] ?? null);
  });
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
}
