// Draws the charts with uPlot, and adds tooltips, zoom by dragging, highlighting of one variant, and smoothing.

const HEIGHT = 190;
const SMOOTH_OVER = 0.04; // The width of the moving average, as a fraction of the longest curve's points.
const MIN_WINDOW = 3;
const MIN_DRAG_PX = 8;
const FADED = 0.08;
const DASHES = [[], [6, 4], [2, 4]]; // There are seven colors, so further variants are dashed and then dotted.
const WHOLE_STEPS = [...Array(9).keys()].flatMap((n) => [1, 2, 2.5, 5].map((factor) => factor * 10 ** n)).filter(Number.isInteger);
const CLOCK_STEPS = [0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30, ...[1, 2, 5, 10, 15, 30, 60, 120, 360, 720, 1440].map((n) => 60 * n)];
let smoothed = false;
let highlighted = null;

const variantButtons = [...document.querySelectorAll(".legend button[data-variant]")];
const smoothButton = document.querySelector(".smooth");
const wholeButton = document.querySelector(".whole");

// Colors are read on every redraw, so that they follow the light or dark color scheme.
const css = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();

const sum = (values) => values.reduce((total, value) => total + value, 0);

// A point is averaged only with earlier ones, because a later value would move a rise to an earlier step.
function movingMean(values, count) {
  return values.map((value, i) => {
    if (value === null) return null;
    const near = values.slice(Math.max(0, i + 1 - count), i + 1).filter((other) => other !== null);
    return sum(near) / near.length;
  });
}

// A variant's mean and band are computed from its smoothed seeds, so that they describe what is drawn.
function smoothLines(lines, count) {
  const smooth = lines.map((line) => (line.interval ? line : { ...line, y: movingMean(line.y, count) }));
  return smooth.map((line) => {
    const seeds = smooth.filter((seed) => seed.kind === "seed" && seed.color === line.color);
    if (!line.interval || !seeds.length) return line;
    const points = line.x.map((step) => seeds.map((seed) => seed.y[seed.x.indexOf(step)]));
    const each = (reduce) => points.map((values) => (values.includes(null) ? null : reduce(...values)));
    return { ...line, y: each((...values) => sum(values) / values.length), interval: [each(Math.min), each(Math.max)] };
  });
}

function logTicks(low, high) {
  const decades = Math.log10(high / low);
  const factors = decades > 3 ? [1] : decades > 0.7 ? [1, 2, 5] : [1, 1.5, 2, 3, 4, 5, 6, 7, 8, 9];
  const ticks = [];
  for (let decade = Math.floor(Math.log10(low)); 10 ** decade <= high; decade++) {
    for (const factor of factors) ticks.push(factor * 10 ** decade);
  }
  return ticks.filter((tick) => low <= tick && tick <= high);
}

function shortNumber(value) {
  if (value && Math.abs(value) < 1e-3) return (+value.toPrecision(4)).toExponential();
  return Math.abs(value) >= 10000 ? `${+(value / 1000).toPrecision(5)}k` : String(+value.toPrecision(5));
}

function clock(seconds) {
  const rounded = Math.round(seconds * 100) / 100;
  const minutes = Math.floor(rounded / 60);
  const padded = (value) => (value < 10 ? `0${value}` : `${value}`);
  const start = minutes < 60 ? minutes : `${Math.floor(minutes / 60)}:${padded(minutes % 60)}`;
  return `${start}:${padded(+(rounded % 60).toFixed(2))}`;
}

// A line takes one data column. A line with a band takes three: the upper edge, the lower edge and the line.
function columnsOf(lines) {
  const tables = lines.map(({ x, y, spread, interval }) => {
    if (interval) return [x, interval[1], interval[0], y];
    const edge = (sign) => y.map((value, i) => (value === null ? null : value + sign * spread[i]));
    return spread.length ? [x, edge(1), edge(-1), y] : [x, y];
  });
  return uPlot.join(tables); // A line is interrupted by non-finite values, but not by missing steps.
}

function rowOf(line, index) {
  const value = line.y[index];
  const spread = line.spread.length ? ` ± ${+line.spread[index]?.toPrecision(3)}` : "";
  const ends = line.interval?.map((end) => end[index]?.toPrecision(3));
  const interval = ends?.[0] ? ` (${ends.join(" to ")})` : "";
  const row = make("div", { className: line.kind === "variant" ? "" : "seed" });
  row.append(
    make("span", { className: `key c${line.color % 7} d${line.dotted ? 2 : Math.floor(line.color / 7)}` }),
    line.label,
    make("b", { textContent: value === null ? "-" : `${+value.toPrecision(5)}${spread}${interval}` }),
  );
  return row;
}

class Chart {
  constructor(figure) {
    this.figure = figure;
    figure.chart = this;
    Object.assign(this, JSON.parse(figure.dataset.chart)); // axis, logarithmic, lines, marks, shaded
    this.isTimed = this.axis === "time";
    this.canSmooth = this.axis === "step" && this.lines.some((line) => line.x.length > 2 && !line.interval);
    this.smoothedPoints = Math.max(MIN_WINDOW, Math.round(SMOOTH_OVER * Math.max(...this.lines.map((line) => line.x.length))));
    this.series = [{}];
    this.bands = [];
    for (const line of this.lines) this.addLine(line);
    this.drawn = this.lines;
    this.tip = make("div", { className: "tip", hidden: true });
    this.plot = new uPlot(this.options(), columnsOf(this.drawn), figure);
    figure.classList.add("drawn");
    figure.append(this.tip);
    new ResizeObserver(() => this.plot.setSize({ width: figure.clientWidth, height: this.height() })).observe(figure);
    addEventListener("scroll", () => this.tip.hidden || this.readOut(this.plot));
    figure.addEventListener("blur", () => this.point(null));
    figure.addEventListener("keydown", (event) => this.key(event));
    this.followTouch();
  }

  // uPlot listens only to the mouse. A vertical swipe scrolls the page, which cancels the pointer.
  followTouch() {
    const { plot } = this;
    let start = null;
    const xOf = (event) => Math.min(Math.max(event.clientX - plot.over.getBoundingClientRect().left, 0), plot.over.clientWidth);
    const select = (left, right) => plot.setSelect({ left, width: right - left, top: 0, height: plot.over.clientHeight }, false);
    const listen = (type, act) =>
      plot.over.addEventListener(type, (event) => event.pointerType === "touch" && act(...[start, xOf(event)].sort((a, b) => a - b), event));
    listen("pointerdown", (left, right, event) => (start = xOf(event)));
    listen("pointermove", select);
    listen("pointercancel", () => select(0, 0));
    listen("pointerup", (left, right) => {
      select(0, 0);
      if (right - left >= MIN_DRAG_PX) plot.setScale("x", { min: plot.posToVal(left, "x"), max: plot.posToVal(right, "x") });
    });
  }

  height() {
    return Number(getComputedStyle(this.figure).getPropertyValue("--height")) || HEIGHT;
  }

  addLine(line) {
    if (line.spread.length || line.interval) {
      const upper = this.series.length;
      this.bands.push({ series: [upper, upper + 1], fill: () => `${css(`--c${line.color % 7}`)}24` });
      for (let edge = 0; edge < 2; edge++) this.series.push({ variant: line.color, points: { show: false } });
    }
    const seed = line.kind !== "variant";
    const color = () => css(`--c${line.color % 7}`) + Math.round(255 * (seed && !line.dotted ? 0.45 : (line.opacity ?? 1))).toString(16);
    this.series.push({
      variant: line.color,
      stroke: color,
      width: seed ? 1 : line.opacity < 1 ? 1.25 : 2,
      dash: DASHES[line.dotted ? 2 : Math.floor(line.color / 7) % 3],
      points: { show: line.x.length <= 12, size: seed ? 3 : 5, fill: color, width: 0 },
    });
  }

  options() {
    const axis = { stroke: () => css("--soft"), font: "11px system-ui, sans-serif", ticks: { show: false } };
    const grid = { stroke: () => css("--line"), width: 1 };
    const labels = (plot, ticks) => ticks.map(shortNumber);
    const timed = this.isTimed && { space: 60, incrs: CLOCK_STEPS, values: (plot, ticks) => ticks.map(clock) };
    const logarithmic = this.logarithmic && {
      splits: (plot, index, low, high) => logTicks(low, high),
      filter: (plot, ticks) => ticks,
    };
    return {
      width: this.figure.clientWidth,
      height: this.height(),
      padding: [8, 16, 0, 0],
      legend: { show: false },
      series: this.series,
      bands: this.bands,
      scales: { x: { time: false }, y: { distr: this.logarithmic ? 3 : 1, range: (plot, low, high) => this.withMargin(low, high) } },
      axes: [
        { ...axis, size: 24, gap: 4, space: 44, grid: { show: false }, incrs: WHOLE_STEPS, values: labels, ...timed },
        { ...axis, size: 46, gap: 6, space: 28, grid, values: labels, ...logarithmic },
      ],
      cursor: { y: false, points: { show: false }, drag: { x: true, y: false, dist: MIN_DRAG_PX } },
      hooks: {
        setCursor: [(plot) => this.readOut(plot)],
        setScale: [refreshTools],
        drawClear: [(plot) => this.drawShades(plot)],
        draw: [(plot) => this.drawMarks(plot)],
      },
    };
  }

  withMargin(low, high) {
    if (this.logarithmic) return [low / (high / low) ** 0.05, high * (high / low) ** 0.05];
    if (this.isTimed) return [0, 1.05 * high || 1]; // A speed is never negative.
    const margin = 0.05 * (high - low) || 0.05 * Math.abs(high) || 1;
    return [low - margin, high + margin];
  }

  drawShades(plot) {
    const { ctx, bbox } = plot;
    ctx.save();
    ctx.fillStyle = css("--line");
    for (const range of this.shaded ?? []) {
      const [left, right] = range.map((x) => Math.min(Math.max(plot.valToPos(x, "x", true), bbox.left), bbox.left + bbox.width));
      if (right > left) ctx.fillRect(left, bbox.top, Math.max(right - left, 1), bbox.height);
    }
    ctx.restore();
  }

  drawMarks(plot) {
    const { ctx, bbox } = plot;
    ctx.save();
    ctx.setLineDash([3 * devicePixelRatio, 3 * devicePixelRatio]);
    ctx.lineWidth = 1.5 * devicePixelRatio;
    for (const mark of this.marks) {
      const x = plot.valToPos(mark.step, "x", true);
      if (x < bbox.left || x > bbox.left + bbox.width) continue;
      ctx.strokeStyle = css(`--c${mark.color % 7}`);
      ctx.beginPath();
      ctx.moveTo(x, bbox.top);
      ctx.lineTo(x, bbox.top + bbox.height);
      ctx.stroke();
    }
    ctx.restore();
  }

  readOut(plot) {
    const index = plot.cursor.idx;
    this.tip.hidden = plot.cursor.left < 0 || index === null;
    if (this.tip.hidden) return;
    const step = plot.data[0][index];
    const x = plot.valToPos(step, "x");
    const heading = this.isTimed ? clock(step) : `${this.axis} ${step}${this.drawn === this.lines ? "" : `, smoothed over the last ${this.smoothedPoints} points`}`;
    const marks = this.marks.filter((mark) => Math.abs(plot.valToPos(mark.step, "x") - x) < 5);
    const texts = [heading, ...marks.map((mark) => mark.label)].map((textContent) => make("div", { textContent }));
    const lines = this.drawn.filter((line) => line.x.includes(step));
    const show = (shown) => {
      this.tip.replaceChildren(...texts, ...shown.map((line) => rowOf(line, line.x.indexOf(step))));
      return placeBeside(this.tip, this.figure, plot.over.getBoundingClientRect().left + x);
    };
    // In a small window, a variant's mean stands for its seeds, unless that variant is highlighted.
    const hasMean = (seed) => lines.some((line) => line.kind === "variant" && line.color === seed.color);
    if (!show(lines)) show(lines.filter((line) => line.kind === "variant" || line.color === highlighted || !hasMean(line)));
  }

  point(index) {
    const left = index === null ? -10 : this.plot.valToPos(this.plot.data[0][index], "x");
    this.plot.setCursor({ left, top: 10 });
  }

  // Return the range of the horizontal axis, or null if the chart shows all of it.
  zoom() {
    const { min, max } = this.plot.scales.x;
    const steps = this.plot.data[0];
    return min !== null && (min > steps[0] || max < steps.at(-1)) ? { min, max } : null;
  }

  reset() {
    this.plot.setData(this.plot.data, true);
  }

  smooth() {
    const zoom = this.zoom();
    this.drawn = smoothed && this.canSmooth ? smoothLines(this.lines, this.smoothedPoints) : this.lines;
    this.plot.setData(columnsOf(this.drawn), true);
    if (zoom) this.plot.setScale("x", zoom);
  }

  pickOut(variant) {
    for (const series of this.plot.series.slice(1)) series.alpha = variant === null || series.variant === variant ? 1 : FADED;
    this.plot.redraw(false);
  }

  key(event) {
    const steps = this.plot.data[0];
    const { min, max } = this.plot.scales.x;
    const first = steps.findIndex((step) => step >= min);
    const last = steps.findLastIndex((step) => step <= max);
    const at = this.plot.cursor.idx ?? null;
    const moves = { ArrowRight: at === null ? first : at + 1, ArrowLeft: at === null ? last : at - 1 };
    if (event.key in moves) this.point(Math.min(last, Math.max(first, moves[event.key])));
    else if (["+", "-", "Escape"].includes(event.key)) {
      const [center, quarter] = [at === null ? (min + max) / 2 : steps[at], (max - min) / 4];
      const closer = { min: Math.max(min, center - quarter), max: Math.min(max, center + quarter) };
      this.plot.batch(() => (event.key === "+" ? this.plot.setScale("x", closer) : this.reset()));
      this.point(at); // The cursor would keep its pixel, and thus move to another step.
    } else return;
    event.preventDefault();
  }
}

const charts = [];
for (const figure of document.querySelectorAll(".chart")) charts.push(new Chart(figure));

function refreshTools() {
  wholeButton.disabled = !charts.some((chart) => chart.zoom());
}

for (const button of variantButtons) {
  button.addEventListener("click", () => {
    const picked = !isPressed(button);
    for (const other of variantButtons) press(other, picked && other === button);
    highlighted = picked ? Number(button.dataset.variant) : null;
    for (const chart of charts) chart.pickOut(highlighted);
  });
}
smoothButton?.addEventListener("click", () => {
  smoothed = !smoothed;
  press(smoothButton, smoothed);
  for (const chart of charts) chart.smooth();
});
if (smoothButton) smoothButton.hidden = !charts.some((chart) => chart.canSmooth);
wholeButton?.addEventListener("click", () => charts.forEach((chart) => chart.reset()));
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => charts.forEach((chart) => chart.plot.redraw(false)));
document.querySelector(".tools")?.toggleAttribute("hidden", charts.length === 0);
