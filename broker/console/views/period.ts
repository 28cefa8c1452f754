/** Reads the period of a view from its address, and renders the period chooser. */

import { parseDuration } from '../../../policy/names/duration.ts';
import { parseTime } from '../../common/parse-time.ts';
import type { ClosedPeriod } from '../../evidence/document/activity.ts';
import { hiddenFields } from '../../evidence/document/builders.ts';
import type { Form } from '../../evidence/document/document.ts';
import { form } from '../../evidence/document/html.ts';
import { html, type Markup, relative } from '../../evidence/document/markup.ts';
import { InputError } from './input-error.ts';

const DEFAULT = '24h';
const PRESETS = { '6h': '6 hours', '24h': '24 hours', '7d': '7 days', '30d': '30 days' };

/** `period` is a length that ends now. `since` and `until` fix the bounds instead. */
export const PERIOD_PARAMETERS: readonly string[] = ['period', 'since', 'until'];

function periodParameters(params: URLSearchParams): Record<string, string> {
  return Object.fromEntries(
    [...params].filter(([name, value]) => PERIOD_PARAMETERS.includes(name) && value !== ''),
  );
}

/** Keeps the period when a form is submitted. */
export function periodFields(params: URLSearchParams): Form['fields'] {
  return hiddenFields(Object.entries(periodParameters(params)));
}

export function hasFixedBounds(params: URLSearchParams): boolean {
  const { since, until } = periodParameters(params);
  return (since ?? until) !== undefined;
}

/** Returns the length that the user chose, without fixed bounds, so that it always ends now. */
export function presentPeriod(params: URLSearchParams): string {
  const { period = DEFAULT } = periodParameters(params);
  const length = parseDuration(period);
  return length !== undefined && length <= Date.now() ? period : DEFAULT;
}

/** Completes the address of a tab, which always shows the present. */
export function withPresentPeriod(href: string, params: URLSearchParams): string {
  const period = presentPeriod(params);
  return period === DEFAULT ? href : withParameters(href, { period });
}

/** Completes a link inside a page, which keeps the page's period unless it has its own. */
export function withPeriod(href: string, params: URLSearchParams): string {
  if (/[?&]period=/.test(href)) return href;
  // `since` overrides the chosen length, which then only waits for the next tab.
  if (/[?&]since=/.test(href) || !isValid(params)) return withPresentPeriod(href, params);
  return /[?&]until=/.test(href) ? href : withParameters(href, periodParameters(params));
}

function withParameters(href: string, parameters: Record<string, string>): string {
  const query = String(new URLSearchParams(parameters));
  if (query === '') return href;
  return href.replace(/#|$/, (end) => `${href.includes('?') ? '&' : '?'}${query}${end}`);
}

function isValid(params: URLSearchParams): boolean {
  try {
    periodOf(params, Date.now());
    return true;
  } catch (error) {
    if (error instanceof InputError) return false;
    throw error;
  }
}

/** @throws InputError for an invalid time or an empty period */
export function periodOf(params: URLSearchParams, now: number): ClosedPeriod {
  const { period = DEFAULT, since, until } = periodParameters(params);
  const end = until === undefined ? now : timeOf('until', until, now);
  const start = since === undefined ? timeOf('since', period, end) : timeOf('since', since, now);
  if (start >= end) {
    throw new InputError('since', since ?? period, 'the start of the period is not before its end');
  }
  return { since: new Date(start).toISOString(), until: new Date(end).toISOString() };
}

/** A time without a zone is in UTC, like every time that the console shows. */
function timeOf(field: string, text: string, now: number): number {
  const ago = parseDuration(text);
  const at = ago === undefined ? (parseTime(`${text}Z`) ?? parseTime(text)) : now - ago;
  if (at !== undefined && at >= 0) return at;
  const advice = 'give a time such as 2026-11-20 08:00, a date, or how long ago: 15m, 2h, 30d';
  throw new InputError(field, text, `\`${text}\` is not a valid time`, advice);
}

/** Omits the custom form while the period is invalid, because the page then shows that form with the error. */
export function periodChooser(path: string, params: URLSearchParams): Markup {
  const { period = DEFAULT } = periodParameters(params);
  const chosen = !hasFixedBounds(params) && Object.hasOwn(PRESETS, period) ? period : 'custom';
  const current = (name: string): Markup | false => name === chosen && html` aria-current="true"`;
  const presets = Object.entries(PRESETS).map(
    ([name, label]) =>
      html`<a href="${relative(path)}?${String(new URLSearchParams([...keptIn(params), ['period', name]]))}"${current(name)}>${label}</a>`,
  );
  const custom =
    isValid(params) &&
    html`<details><summary${current('custom')}>Custom</summary>${form(periodForm(path, params))}</details>`;
  return html`<nav class="period" aria-label="Period">${presets}${custom}</nav>`;
}

export function periodForm(path: string, params: URLSearchParams): Form {
  const { period = DEFAULT, since, until } = periodParameters(params);
  const start = since ?? (Object.hasOwn(PRESETS, period) ? undefined : period);
  return {
    type: 'form',
    action: path,
    submit: 'Apply',
    fields: [
      ...hiddenFields(keptIn(params)),
      { name: 'since', label: 'Start (UTC)', value: start, placeholder: '2026-11-20 08:00, or 90d' },
      { name: 'until', label: 'End (UTC)', value: until, placeholder: 'now' },
    ],
  };
}

/** `before` is a position in the results of the previous period. */
function keptIn(params: URLSearchParams): [string, string][] {
  return [...params].filter(([name]) => !PERIOD_PARAMETERS.includes(name) && name !== 'before');
}
