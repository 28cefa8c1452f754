/** Draws a timeline as an SVG bar chart. Horizontal positions are percentages, so text keeps its size at any width. */

import { NO_ACTIVITY } from './absences.ts';
import type { Timeline } from './document.ts';
import { formatCount, formatTime } from './format.ts';
import { html, type Linker, type Markup } from './markup.ts';

const TOP = 26;
const BASE = 216;
const DAY_MS = 86_400_000;
/** A single denial stays visible beside thousands of uses. */
const MIN_BAR = 2;

const compact = new Intl.NumberFormat('en-US', { notation: 'compact', maximumFractionDigits: 1 });
const dayLabel = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', timeZone: 'UTC' });
const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);
const percent = (fraction: number): string => `${(fraction * 100).toFixed(3)}%`;

export function timelineChart(timeline: Timeline, link: Linker): Markup {
  const { series, stepMs, intervals, markers = [], markerName = 'Findings' } = timeline;
  const peak = Math.max(0, ...intervals.map(({ values }) => sum(values)));
  if (peak === 0 && markers.length === 0) return html`<p class="empty">${timeline.empty ?? NO_ACTIVITY}</p>`;
  const tick = tickFor(peak);
  const ticks = Math.max(1, Math.ceil(peak / tick));
  const heightOf = (value: number): number => (value / (tick * ticks)) * (BASE - TOP);
  const width = 1 / intervals.length;
  const first = intervals[0]?.start ?? 0;
  const classOf = (i: number): string => series[i]?.tone ?? `series${i % 2}`;
  const describe = (values: readonly number[]): string =>
    series.map(({ name }, i) => `${name}: ${formatCount(values[i] ?? 0)}`).join(', ');

  const grid = Array.from({ length: ticks + 1 }, (_, i) => {
    const y = BASE - heightOf(i * tick);
    return html`<line x2="100%" y1="${y}" y2="${y}"/><text x="-8" y="${y + 4}" text-anchor="end">${compact.format(i * tick)}</text>`;
  });
  const bars = intervals.map(({ start, values, href }, i) => {
    if (sum(values) === 0) return false;
    let y = BASE;
    const stack = values.map((value, s) => {
      const height = value === 0 ? 0 : Math.max(MIN_BAR, heightOf(value));
      y -= height;
      return html`<rect class="${classOf(s)}" x="${percent((i + 0.14) * width)}" width="${percent(0.72 * width)}" y="${y.toFixed(1)}" height="${height.toFixed(1)}"/>`;
    });
    const column = html`<rect class="column" x="${percent(i * width)}" width="${percent(width)}" y="${TOP}" height="${BASE - TOP}"/>`;
    return html`<g>${link(href, html`<title>${formatTime(start)}. ${describe(values)}</title>${column}${stack}`)}</g>`;
  });
  const pins = markers.map(({ at, label, href }) => {
    const fraction = ((at - first) / stepMs) * width;
    if (!(fraction >= 0 && fraction <= 1)) return false;
    const x = percent(fraction);
    return html`<g class="marker"><line x1="${x}" x2="${x}" y1="14" y2="${BASE}"/>${link(href, html`<title>${formatTime(at)}. ${label}</title><circle cx="${x}" cy="9" r="6"/>`)}</g>`;
  });
  const totals = series.map((_, s) => sum(intervals.map(({ values }) => values[s] ?? 0)));
  const legend = series.map(({ name }, i) => html`<span><i class="${classOf(i)}"></i>${name}</span>`);
  const step =
    stepMs % DAY_MS === 0
      ? `${stepMs / DAY_MS} d`
      : stepMs < 3_600_000
        ? `${stepMs / 60_000} min`
        : `${stepMs / 3_600_000} h`;
  return html`<figure><figcaption>${legend}${pins.some(Boolean) && html`<span><i class="pin"></i>${markerName}</span>`}<span class="unit">${step} per bar, times in UTC</span></figcaption>
<svg class="chart" height="${BASE + 26}" role="group" aria-label="Bar chart from ${formatTime(first)}. ${describe(totals)}"><g class="axes" aria-hidden="true">${grid}${timeLabels(timeline)}</g>${bars}${pins}</svg></figure>`;
}

/** Returns 1, 2 or 5 times a power of ten, for at most six grid lines. */
function tickFor(peak: number): number {
  const power = 10 ** Math.max(0, Math.floor(Math.log10(peak / 6)));
  return [1, 2, 5, 10].find((factor) => factor * power * 6 >= peak)! * power;
}

/** Labels at most about eight round times. A narrow screen hides every second one. */
function timeLabels({ intervals, stepMs }: Timeline): Markup[] {
  const least = Math.ceil(intervals.length / 9);
  const every = [1, 2, 3, 4, 6, 8, 12, 24].find((n) => n >= least && DAY_MS % (n * stepMs) === 0);
  return intervals
    .map(({ start }, i) => ({ start, i }))
    .filter(({ start, i }) => (every === undefined ? i % least : Math.floor(start / stepMs) % every) === 0)
    .map(({ start, i }, n) => {
      const text = start % DAY_MS === 0 ? dayLabel.format(start) : formatTime(start).slice(11, 16);
      const x = percent(i / intervals.length);
      return html`<line x1="${x}" x2="${x}" y1="${BASE}" y2="${BASE + 5}"/><text class="${n % 2 === 1 && 'minor'}" x="${x}" y="${BASE + 20}" text-anchor="middle">${text}</text>`;
    });
}
