/** Reads the period of a view from its address, and renders the period chooser. */

import { parseDuration } from '../../../../policy/names/duration.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { ClosedPeriod } from '../../document/activity.ts';
import { hiddenFields } from '../../document/builders.ts';
import type { Form } from '../../document/document.ts';
import { form } from '../../document/html.ts';
import { html, type Markup, relative } from '../../document/markup.ts';
import { parseTime } from '../../input/time.ts';

const DEFAULT = '24h';
const PRESETS = { '6h': '6 hours', '24h': '24 hours', '7d': '7 days', '30d': '30 days' };
const PARAMETERS = ['period', 'since', 'until'];

/** Returns the parameters that select the period, for links to other views. */
export function periodParameters(params: URLSearchParams): Record<string, string> {
  return Object.fromEntries([...params].filter(([name, value]) => PARAMETERS.includes(name) && value !== ''));
}

/** Keeps the period when a form is submitted. */
export function periodFields(params: URLSearchParams): Form['fields'] {
  return hiddenFields(Object.entries(periodParameters(params)));
}

/** Adds the period in `params` to an address that has none of its own. */
export function withPeriod(href: string, params: URLSearchParams): string {
  const period = String(new URLSearchParams(periodParameters(params)));
  if (period === '' || /[?&](period|since|until)=/.test(href)) return href;
  return href.replace(/#|$/, (end) => `${href.includes('?') ? '&' : '?'}${period}${end}`);
}

/** @throws CliError for an invalid time or an empty period */
export function periodOf(params: URLSearchParams, now: number): ClosedPeriod {
  const { period = DEFAULT, since, until } = periodParameters(params);
  const end = until === undefined ? now : timeOf(until, now);
  const start = since === undefined ? timeOf(period, end) : timeOf(since, now);
  if (start >= end) throw new CliError(EXIT.usage, 'the start of the period is not before its end');
  return { since: new Date(start).toISOString(), until: new Date(end).toISOString() };
}

/** A time without a zone is in UTC, like every time that the console shows. */
function timeOf(text: string, now: number): number {
  const ago = parseDuration(text);
  const at = ago === undefined ? (parseTime(`${text}Z`) ?? parseTime(text)) : now - ago;
  if (at !== undefined && at >= 0) return at;
  throw new CliError(EXIT.usage, `\`${text}\` is not a valid time`, {
    advice: 'give a time such as 2026-11-20 08:00, a date, or how long ago: 15m, 2h, 30d',
  });
}

export function periodChooser(path: string, params: URLSearchParams): Markup {
  const { period = DEFAULT, since, until } = periodParameters(params);
  const chosen = (since ?? until) === undefined && Object.hasOwn(PRESETS, period) ? period : 'custom';
  const current = (name: string): Markup | false => name === chosen && html` aria-current="true"`;
  // `before` is a position in the results of the previous period.
  const kept = [...params].filter(([name]) => !PARAMETERS.includes(name) && name !== 'before');
  const presets = Object.entries(PRESETS).map(
    ([name, label]) =>
      html`<a href="${relative(path)}?${String(new URLSearchParams([...kept, ['period', name]]))}"${current(name)}>${label}</a>`,
  );
  const custom = form({
    type: 'form',
    action: path,
    submit: 'Apply',
    fields: [
      ...hiddenFields(kept),
      { name: 'since', label: 'Start (UTC)', value: since, placeholder: '2026-11-20 08:00, or 90d' },
      { name: 'until', label: 'End (UTC)', value: until, placeholder: 'now' },
    ],
  });
  return html`<nav class="period" aria-label="Period">${presets}<details><summary${current('custom')}>Custom</summary>${custom}</details></nav>`;
}
