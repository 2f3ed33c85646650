"use strict";
// Shared helpers and tooltips. All tables and images work without scripts, which only add tooltips, zoom and sliders.

function make(tag, properties) {
  return Object.assign(document.createElement(tag), properties);
}

function press(button, pressed) {
  button.setAttribute("aria-pressed", String(pressed));
}

function isPressed(button) {
  return button.getAttribute("aria-pressed") === "true";
}

// Put a tooltip inside the window, below, above or beside an element and near the pointer's x.
// Return false if it had to be cut off.
function placeBeside(tip, element, x) {
  const GAP = 6;
  const box = element.getBoundingClientRect();
  const { clientWidth, clientHeight } = document.documentElement;
  tip.style.maxHeight = "";
  const { offsetWidth: width, offsetHeight: height } = tip;
  const inside = (start, size, room) => Math.max(GAP, Math.min(start, room - size - GAP));
  const left = inside(x - width / 2, width, clientWidth);
  const top = inside(box.top, height, clientHeight);
  const below = { left, top: box.bottom + GAP };
  const places = [below, { left, top: box.top - GAP - height }, { left: box.right + GAP, top }, { left: box.left - GAP - width, top }];
  const free = places.find((place) => place.left >= 0 && place.top >= 0 && place.left + width <= clientWidth && place.top + height <= clientHeight);
  const roomBelow = clientHeight - box.bottom;
  const place = free ?? (roomBelow > box.top ? below : { left, top: GAP });
  Object.assign(tip.style, { left: `${place.left}px`, top: `${place.top}px` });
  if (!free) tip.style.maxHeight = `${Math.max(roomBelow, box.top) - 2 * GAP}px`;
  return Boolean(free);
}

const bubble = make("div", { className: "tip bubble", hidden: true, role: "status" });
document.body.append(bubble);
let explained = null;

function explain(cell) {
  explained = cell;
  bubble.hidden = !cell;
  if (!cell) return;
  bubble.textContent = cell.dataset.tip;
  placeBeside(bubble, cell, cell.getBoundingClientRect().left);
}

for (const cell of document.querySelectorAll("[data-tip]")) {
  for (const event of ["pointerenter", "focus"]) cell.addEventListener(event, () => explain(cell));
  for (const event of ["pointerleave", "blur"]) cell.addEventListener(event, () => explain(null));
}
addEventListener("scroll", () => explain(explained));
