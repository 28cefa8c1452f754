/** Links the figures of a finding to the entries that the detector counted. */

import { UNAUTHENTICATED } from '../../audit/query/denials.ts';
import type { Filter } from '../../audit/query/filter.ts';
import type { LogQueries } from '../../audit/query/queries.ts';
import { countForPage, requestFilter } from '../../evidence/document/activity.ts';
import type { Inline } from '../../evidence/document/document.ts';
import { formatCount } from '../../evidence/document/format.ts';
import { countLink, viewLink } from '../../evidence/document/links.ts';
import { DAY_MS, HOUR_MS } from '../../incident/anomaly/baseline.ts';
import { WRONG_NETWORK } from '../../incident/anomaly/signals.ts';
import { DECRYPTING } from '../../incident/impact/log-snapshot.ts';
import type { AnomalyFinding__Output as Finding } from '../../proto/gen/lastmile/v1/AnomalyFinding.ts';

/** The count of a window starts the text. The other figures are learned, so they have no entries of their own. */
const FIGURE = /(?<=^Had |^Made |usual peak (?:at that time of day )?is |it has used )(\d+)/;
const WINDOW = /^(?:Had|Made) [^.]* in the (?:hour|(\d+) minutes) from (\d\d):(\d\d) UTC/;

const periodOf = (since: number, until: number) => ({
  since: new Date(since).toISOString(),
  until: new Date(until).toISOString(),
});

export async function findingText(log: LogQueries, finding: Finding): Promise<Inline> {
  const first = Date.parse(finding.firstAt);
  const href = viewLink('/workload', { id: finding.workload, ...periodOf(first - 7 * DAY_MS, first) });
  const parts: Inline[] = finding.text.split(FIGURE).map((text, i) => (i % 2 === 0 ? text : { text, href }));
  const [, count] = /^(?:Had|Made) (\d+)/.exec(finding.text) ?? [];
  return count ? parts.with(1, countLink(+count, await requestsOf(log, finding, windowOf(finding)))) : parts;
}

/** No filter selects only the requests above a threshold or in a network, so the link may have its own count. */
export async function findingRepeats(log: LogQueries, finding: Finding, like: Filter): Promise<Inline> {
  if (!(finding.count > 1)) return '';
  const period = periodOf(Date.parse(finding.firstAt), Date.parse(finding.lastAt) + 1);
  const filter = await requestsOf(log, finding, period, like);
  const total = (await countForPage(log, filter, [])).groups.reduce((sum, { requests }) => sum + requests, 0);
  return total === finding.count
    ? [' (seen ', countLink(total, filter), ' times)']
    : [` (seen ${formatCount(finding.count)} times; `, countLink(total, filter), ' related requests)'];
}

/** Returns the window that the text names, or the whole finding if that time of day is ambiguous. */
function windowOf({ text, firstAt, lastAt }: Finding): Filter {
  const [first, last] = [Date.parse(firstAt), Date.parse(lastAt)];
  const [, minutes = 60, hour, minute] = WINDOW.exec(text) ?? [];
  const start = last - ((last - Number(hour) * HOUR_MS - Number(minute) * 60_000) % DAY_MS);
  const end = start + Number(minutes) * 60_000;
  return end - DAY_MS <= first ? periodOf(start, Math.min(end, last + 1)) : periodOf(first, last + 1);
}

/** @param like selects requests like the cited ones, for a new issuer, network or measurement */
async function requestsOf(log: LogQueries, finding: Finding, period: Filter, like?: Filter): Promise<Filter> {
  const { signal, workload, key } = finding;
  const own = { workload, ...period };
  if (signal === 'denial-burst')
    return await requestFilter(log, { ...own, decision: 'deny' }, UNAUTHENTICATED);
  if (signal === 'canary') return await requestFilter(log, { ...own, key }, UNAUTHENTICATED);
  if (signal === WRONG_NETWORK) return await requestFilter(log, { ...own, reason: 'POLICY_DENIED' });
  if (signal.startsWith('new-')) return { ...own, kind: 'key-use', ...like };
  const uses = { ...own, kind: 'key-use', decision: 'allow' };
  if (signal === 'decryption-spike') return { ...uses, operation: [...DECRYPTING, 're-encrypt'] };
  return signal === 'first-use' ? { ...uses, key } : uses;
}
