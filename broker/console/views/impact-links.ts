/** Links to the Impact view with a period that starts well before the sign of a theft, whatever period a page shows. */

import { code, joined, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Inline, Link } from '../../evidence/document/document.ts';
import { formatCount, formatTime } from '../../evidence/document/format.ts';
import { keyLink, viewLink, workloadLink } from '../../evidence/document/links.ts';
import type { Freeze } from '../../evidence/impact/departures.ts';
import { windowBefore } from '../../evidence/impact/theft-window.ts';
import { isSerious } from '../../incident/anomaly/severity.ts';
import { ifAllowed } from './parts.ts';
import type { ViewRequest } from './view.ts';

const MAX_NAMES = 5;
/** The Impact view takes these kinds of freeze under the same name. */
const ASSESSED_KINDS = ['credential', 'issuer', 'approver', 'rule', 'subject', 'token'];

/** @param since the start of the period. By default, the page's. */
export function credentialLink(digest: string, since?: string): Link {
  return code(`${digest.slice(0, 12)}…`, viewLink('/impact', { credential: digest, since }));
}

/** Links a workload or key to its page, and anything else to its impact. */
export function frozenLink({ kind, subject, since: frozenAt }: Freeze, label: string = subject): Inline {
  if (kind === 'workload') return workloadLink(subject);
  if (kind === 'key') return keyLink(subject);
  const since = frozenAt ? windowBefore(frozenAt) : undefined;
  if (kind === 'claim') return code(subject, viewLink('/impact', { measurement: subject, since }));
  return code(
    label,
    ASSESSED_KINDS.includes(kind) ? viewLink('/impact', { [kind]: subject, since }) : undefined,
  );
}

/** Returns a link to the workload's latest misuse or alert, if it has one. */
export async function theftBlocks({ client }: ViewRequest, workload: string): Promise<Block[]> {
  const listed = await ifAllowed(client.audit('ListFindings', { workload, includeAcknowledged: true }));
  const times = (listed?.findings ?? [])
    .filter(isSerious)
    .map(({ firstAt }) => firstAt)
    .sort();
  const first = times.find((time) => time >= windowBefore(times.at(-1) ?? time));
  if (first === undefined) return [];
  const href = viewLink('/impact', { workload, since: windowBefore(first) });
  return [
    paragraph([
      `It has a finding of misuse, or an alert, from ${formatTime(first)}. `,
      { text: 'Impact', href },
    ]),
  ];
}

/** @param all where the omitted ones are listed */
export function someOfLinks(links: readonly Inline[], all = '/findings'): Inline {
  const rest = links.length - MAX_NAMES;
  const more = rest > 0 ? [' and ', { text: `${formatCount(rest)} more`, href: all }] : '';
  return [joined(links.slice(0, MAX_NAMES)), more];
}
