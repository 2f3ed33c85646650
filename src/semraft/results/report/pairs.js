// The pair viewer compares two images with a slider or by flickering.

const FLICKER_MS = 450;

class Pair {
  constructor(details) {
    this.details = details;
    this.viewer = details.querySelector(".viewer");
    this.stage = details.querySelector(".stage");
    this.layers = new Map([...details.querySelectorAll("[data-layer]")].map((image) => [image.dataset.layer, image]));
    this.build();
  }

  build() {
    const names = [...this.layers.keys()];
    for (const [side, start] of [["left", 0], ["right", 1]]) {
      const choice = this.viewer.querySelector(`.${side}`);
      choice.append(...names.map((name) => make("option", { value: name, textContent: name })));
      choice.value = this.details.dataset[side] ?? names[start];
      choice.addEventListener("input", () => this.show());
    }
    const slide = this.viewer.querySelector(".slide");
    slide.addEventListener("input", () => this.slideTo(slide.value));
    this.slideTo(slide.value);
    const flicker = this.viewer.querySelector(".flicker");
    flicker.addEventListener("click", () => this.flicker(flicker));
    this.show();
    this.viewer.hidden = false;
  }

  show() {
    for (const [side, layer] of [["left", "over"], ["right", "under"]]) {
      const name = this.viewer.querySelector(`select.${side}`).value;
      Object.assign(this.stage.querySelector(`img.${layer}`), { src: this.layers.get(name).src, alt: name });
      this.stage.querySelector(`.${layer}-name`).textContent = name;
    }
  }

  slideTo(percent) {
    this.stage.style.setProperty("--edge", `${percent}%`);
  }

  flicker(button) {
    press(button, !isPressed(button));
    clearInterval(this.timer);
    this.stage.classList.toggle("flickering", isPressed(button));
    this.stage.classList.remove("second");
    if (isPressed(button)) this.timer = setInterval(() => this.stage.classList.toggle("second"), FLICKER_MS);
  }
}

function sortPairs(list, order) {
  const sign = order === "gain" ? -1 : 1;
  const rank = (pair) => ("gain" in pair.dataset ? sign * pair.dataset.gain : Number.MAX_VALUE);
  const pairs = [...list.querySelectorAll(".pair")].sort((a, b) => rank(a) - rank(b));
  list.append(...pairs);
  for (const pair of pairs) pair.open = pair === pairs[0];
}

const pairList = document.querySelector(".pair-list");
if (pairList) {
  for (const details of pairList.querySelectorAll(".pair")) {
    const open = () => (details.viewed ??= new Pair(details));
    if (details.open) open();
    details.addEventListener("toggle", () => details.open && open());
  }
  const sorting = document.querySelector(".sorting");
  if (sorting) {
    sorting.hidden = false;
    for (const button of sorting.querySelectorAll("button")) {
      button.addEventListener("click", () => {
        for (const other of sorting.querySelectorAll("button")) press(other, other === button);
        sortPairs(pairList, button.dataset.sort);
      });
    }
  }
}
