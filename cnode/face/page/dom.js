// Builds elements, and patches the page to match them. Text of others only ever becomes text, never markup.
// A patch keeps the old element, so a section listens on its container and never on what it builds.

export const by = id => document.getElementById(id);

// Anything but an element or a text is left out, so that `condition && element` works.
const nodes_of = content =>
  content
    .flat()
    .filter(one => one || one === 0)
    .map(one => (one instanceof Node ? one : new Text(one)));

function set_attribute(element, name, value) {
  // The Content-Security-Policy allows a style only through the CSSOM.
  if (name === 'style') element.style.cssText = value;
  else element.setAttribute(name, value);
}

function fill(element, attributes = {}, ...content) {
  for (const [name, value] of Object.entries(attributes))
    if (value !== undefined && value !== false) set_attribute(element, name, value);
  element.append(...nodes_of(content));
  return element;
}
export const make = (tag, ...rest) => fill(document.createElement(tag), ...rest);
export const draw = (tag, ...rest) => fill(document.createElementNS('http://www.w3.org/2000/svg', tag), ...rest);

// Changes only what differs, so the focus, a selection, a pressed button and an open "Why?" survive an update.
// Children are paired by their tag and `data-key`, and by their order where those are equal.
export function patch(parent, ...content) {
  const identity = node => `${node.nodeName} ${node.dataset?.key}`;
  const unpaired = new Map();
  for (const old of parent.childNodes) {
    if (!unpaired.has(identity(old))) unpaired.set(identity(old), []);
    unpaired.get(identity(old)).push(old);
  }
  const children = nodes_of(content).map(fresh => {
    const old = unpaired.get(identity(fresh))?.shift();
    if (old) (old instanceof Text ? patch_text : patch_element)(old, fresh);
    return old ?? fresh;
  });
  for (const old of [...unpaired.values()].flat()) old.remove();
  for (const [i, child] of children.entries()) {
    // A node that moves loses the focus and the selection, so the others move around it.
    if (child.contains(document.activeElement) || child.contains(getSelection().anchorNode))
      while (parent.childNodes[i] !== child) parent.childNodes[i].remove();
    if (parent.childNodes[i] !== child) parent.insertBefore(child, parent.childNodes[i] ?? null);
  }
}

function patch_element(old, fresh) {
  for (const name of old.getAttributeNames())
    if (name !== 'open' && !fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes)
    if (old.getAttribute(name) !== value) set_attribute(old, name, value);
  patch(old, [...fresh.childNodes]);
}

// A selection stays on the words before and after a figure that changes.
function patch_text(old, { data }) {
  const was = old.data;
  if (was === data) return;
  const common = Math.min(was.length, data.length);
  let start = 0;
  let end = 0;
  while (start < common && was[start] === data[start]) ++start;
  while (start + end < common && was.at(-1 - end) === data.at(-1 - end)) ++end;
  old.replaceData(start, was.length - start - end, data.slice(start, data.length - end));
}
