// `semraft view` adds this script. It reloads a page that has changed, and restores what the reader has set.
(() => {
  const POLL_MS = 10000;
  const version = document.currentScript.dataset.version;
  const address = location.pathname + location.search;

  // How to read and to set the state of each kind of element. Restoring follows this order.
  const KINDS = {
    details: {
      read: (details) => details.open,
      set(details, open) {
        details.open = open;
        details.dispatchEvent(new Event("toggle")); // A pair fills its menus at this event.
      },
    },
    "button[aria-pressed]": {
      read: (button) => isPressed(button),
      set: (button, pressed) => pressed && !isPressed(button) && button.click(),
    },
    "select, input": {
      read: (control) => control.value,
      set(control, value) {
        if (control.options && ![...control.options].some((option) => option.value === value)) return;
        control.value = value;
        control.dispatchEvent(new Event("input"));
      },
    },
    ".chart": {
      read: (figure) => figure.chart.zoom(),
      set: (figure, zoom) => zoom && figure.chart.plot.setScale("x", zoom),
    },
    ".scroll": { read: (box) => box.scrollLeft, set: (box, left) => left && (box.scrollLeft = left) },
    video: { read: (video) => video.currentTime, set: (video, time) => time && (video.currentTime = time) },
  };
  const LANDMARKS = "h2, h3, figure, details, .scroll";

  function nameOf(element) {
    const caption = element.matches("h2, h3, button") ? element : element.querySelector(":scope > summary");
    return element.dataset.name ?? element.ariaLabel ?? caption?.textContent ?? (element.id || element.classList[0]);
  }

  // Elements are recognized by their names, because an update may insert or reorder them.
  function byKey(selector) {
    const counts = {};
    const entries = [...document.querySelectorAll(selector)].map((element) => {
      const names = [];
      for (let part = element; part; part = part.parentElement.closest("section, details, figure")) names.push(nameOf(part));
      const key = JSON.stringify([selector, ...names]);
      counts[key] = (counts[key] ?? 0) + 1;
      return [key + counts[key], element];
    });
    return new Map(entries);
  }

  function readPlace() {
    const visible = [...byKey(LANDMARKS)].filter(([, element]) => element.checkVisibility());
    const places = visible.map(([key, element]) => ({ key, top: element.getBoundingClientRect().top }));
    return scrollY ? places.sort((a, b) => Math.abs(a.top) - Math.abs(b.top)).slice(0, 20) : [];
  }

  function restorePlace(places) {
    const landmarks = byKey(LANDMARKS);
    const place = places.find(({ key }) => landmarks.has(key));
    if (place) scrollBy({ top: landmarks.get(place.key).getBoundingClientRect().top - place.top, behavior: "instant" });
  }

  // The state of an element that is missing for a while, such as on a page with an error, is kept.
  const state = JSON.parse(sessionStorage.getItem(address)) ?? { values: {} };
  for (const [selector, { set }] of Object.entries(KINDS)) {
    for (const [key, element] of byKey(selector)) if (key in state.values) set(element, state.values[key]);
  }
  if (state.places) {
    const { places } = state;
    delete state.places;
    restorePlace(places);
    addEventListener("load", () => restorePlace(places)); // The images have their sizes only then.
  }
  addEventListener("pagehide", () => {
    for (const [selector, { read }] of Object.entries(KINDS)) {
      for (const [key, element] of byKey(selector)) state.values[key] = read(element);
    }
    sessionStorage.setItem(address, JSON.stringify(state));
  });

  function isInUse() {
    const isPlaying = [...document.querySelectorAll("video")].some((video) => !video.paused);
    return isPlaying || document.querySelector(":active") !== null;
  }

  async function poll() {
    const response = document.hidden ? null : await fetch(address, { method: "HEAD" }).catch(() => null);
    if (response?.ok && response.headers.get("ETag") !== `"${version}"` && !isInUse()) {
      state.places = readPlace();
      history.scrollRestoration = "manual";
      location.reload();
    } else setTimeout(poll, POLL_MS);
  }
  addEventListener("pageshow", () => setTimeout(() => (history.scrollRestoration = "auto")));
  setTimeout(poll, POLL_MS);
})();
