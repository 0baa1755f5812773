// Plots over time. The legend sums up the whole span, or shows the values under the cursor, which the arrow keys move too.

import { useEffect, useRef, useState } from './lib/hooks.js';
import uPlot from './lib/uplot.js';
import { total } from './format.js';
import { shared } from './state.js';
import { component, html } from './view.js';

const scheme = matchMedia('(prefers-color-scheme: dark)');
const dark = shared(scheme.matches);
scheme.addEventListener('change', () => dark.set(scheme.matches));

/** Bars are stacked: each is drawn as the sum up to it, the tallest first. @param {Plot} p @returns {uPlot.AlignedData} */
function dataOf({ times, lines, bars }) {
  const stacked = (/** @type {number} */ n) => times.map((_, i) => lines.slice(0, n + 1).reduce((sum, l) => sum + (l.values[i] ?? 0), 0));
  return [times, ...lines.map((line, n) => (bars ? stacked(n) : line.values)).reverse()];
}

/** @param {HTMLElement} box @param {{current: Plot}} props @param {(index: number | null) => void} onCursor */
function create(box, props, onCursor) {
  const { lines, bars } = props.current;
  const style = getComputedStyle(box);
  const color = (/** @type {string} */ name) => style.getPropertyValue(`--${name}`).trim();
  const axis = { stroke: color('soft'), font: `11px ${style.fontFamily}`, ticks: { show: false } };
  /** @param {uPlot} u */
  function underBars(u) {
    const { times } = props.current;
    const step = Math.ceil((times.length * 110) / u.width);
    return times.filter((_, i) => (times.length - 1 - i) % step === 0);
  }
  return new uPlot({
    width: box.clientWidth,
    height: box.clientHeight,
    padding: [8, bars ? 34 : 22, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false } },
    hooks: { setCursor: [(u) => onCursor(u.cursor.idx ?? null)] },
    scales: {
      x: {
        range(u, min, max) {
          const margin = bars ? (u.data[0][1] - u.data[0][0]) / 2 : 0;
          return [min - margin, max + margin];
        },
      },
      y: { range: (_, __, max) => [0, Math.max(max * 1.1, props.current.least)] },
    },
    axes: [
      { ...axis, size: 24, space: 64, grid: { show: false }, ...(bars && { splits: underBars }), values: (_, all) => all.map((t) => props.current.tick(t * 1000)) },
      { ...axis, size: 50, space: 32, grid: { stroke: color('line'), width: 1 }, values: (_, all) => all.map((n) => props.current.format(n)) },
    ],
    series: [{}, ...lines.toReversed().map((line) => ({
      stroke: color(line.color),
      ...(bars
        ? { width: 0, fill: color(line.color), paths: uPlot.paths.bars?.({ size: [0.7, 40] }), points: { show: false } }
        : { width: 1.5, fill: `${color(line.color)}14`, points: { show: false, size: 4, filter: isolated } }),
    }))],
  }, dataOf(props.current), box);
}

/** The values between two gaps, which no line would show. @param {uPlot} u @param {number} series */
const isolated = (u, series) => Array.from(u.data[series]).flatMap((n, i, all) => (n != null && all[i - 1] == null && all[i + 1] == null ? i : []));

export const plot = component((/** @type {Plot} */ p) => {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  const chart = useRef(/** @type {uPlot | null} */ (null));
  const props = useRef(p);
  props.current = p;
  const [cursor, setCursor] = useState(/** @type {number | null} */ (null));
  useEffect(() => {
    const element = box.current;
    if (!element) return;
    const u = (chart.current = create(element, props, setCursor));
    const observer = new ResizeObserver(() => element.clientWidth && u.setSize({ width: element.clientWidth, height: element.clientHeight }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      u.destroy();
    };
  }, [dark.use(), p.lines.map((line) => line.color).join()]);
  useEffect(() => chart.current?.setData(dataOf(p)), [p.times]);

  /** @param {KeyboardEvent} event */
  function move(event) {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    const to = step && p.times[cursor === null ? p.times.length - 1 : cursor + step];
    if (to) chart.current?.setCursor({ left: chart.current.valToPos(to, 'x'), top: 1 });
  }
  const at = cursor !== null && cursor < p.times.length ? cursor : null;
  /** @param {Line} line */
  function value({ values, counts = values }) {
    if (at !== null) return values[at] == null ? '–' : p.format(values[at]);
    const known = (p.peaks ? values : counts).filter((n) => n !== null);
    if (known.length === 0) return '–';
    return p.peaks ? p.format(Math.max(...known)) : total(known.reduce((sum, n) => sum + n));
  }
  const summary = p.peaks ? 'Highest in this span' : 'Total in this span';
  return html`<section class="card">
    <div class="head"><h2>${p.title}</h2><small>${p.unit}</small>${p.controls}</div>
    <div class="plot" ref=${box} role="img" tabindex="0" aria-label="Plot: ${p.title}. The arrow keys choose the time that the legend shows."
      onKeyDown=${move} onBlur=${() => chart.current?.setCursor({ left: -10, top: -10 })}>
      <p>${p.lines.some((line) => line.values.some(Boolean)) ? '' : p.ifEmpty}</p>
    </div>
    <div class="legend" aria-live=${at === null ? 'off' : 'polite'}>
      <small>${at === null ? p.lines.length > 0 && summary : p.when(p.times[at] * 1000)}</small>
      ${p.lines.map((line) => html`<span title=${line.name}>
      <i class="dot" style=${{ background: `var(--${line.color})` }} /><span>${line.name}</span><b>${value(line)}</b>
    </span>`)}</div>
  </section>`;
});
