/** Reads the changes and findings that reports list, from one or several audit logs. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { findGaps, type Period, WITH_ALSO } from '../../audit/query/completeness.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { type NamedLog, unqueriedOrigins } from '../../audit/query/multi-log.ts';
import { allEntries } from '../../audit/query/queries.ts';
import type { Citation } from '../../incident/impact/report.ts';
import { METHODS } from '../../proto/methods.ts';

/** The subject of the entries that the broker writes for itself. */
const BROKER = 'lastmile';

const READS = METHODS.filter(({ service }) => service === 'Audit').map(({ name }) => `Audit.${name}`);
/** Every entry that can carry a `--reason`. A denial is excluded, because its `why` is an error message. */
const CHANGES: Filter = {
  anyOf: [
    { kind: ['method', 'freeze', 'unfreeze', 'token', 'policy', 'log'], decision: 'allow' },
    { kind: 'approval', operation: ['Approvals.Reject', 'Approvals.AcceptState'], reason: '' },
  ],
  not: {
    operation: [...READS, 'reconcile', 'log.heads', 'log.key-status'],
  },
};

export const ROTATION_START: RegExp = /^Admin\.(RotateKey|StartRotationPlan)$/;

export interface Change extends Citation {
  readonly operation: string;
  readonly kind: string;
  readonly key: string | undefined;
  /** The caller, or the operator for whom the broker acted. */
  readonly by: string;
  readonly byBroker: boolean;
  readonly reason: string;
  readonly outcome: 'done' | 'failed' | 'unknown' | 'no-effect';
  readonly error: string | undefined;
  readonly detail: NonNullable<Entry['detail']>;
}

export interface Finding extends Citation {
  readonly id: string;
  readonly signal: string;
  readonly workload: string;
  readonly key: string | undefined;
  readonly text: string;
  /** Time of the first request that caused it. */
  readonly firstAt: string;
  readonly leaves: readonly number[];
  readonly acknowledged: (Citation & { readonly reason: string }) | undefined;
}

const textOf = (value: unknown): string => (typeof value === 'string' ? value : '');
export const listOf = (value: unknown): unknown[] => (Array.isArray(value) ? value : []);

export function citationOf({ origin, leaf, time }: Citation): Citation {
  return { ...(origin ? { origin } : {}), leaf, time };
}

/** Returns the matching entries of all logs, oldest first. `origin` is set only if there are several logs. */
async function entriesOf(logs: readonly NamedLog[], filter: Filter): Promise<(Entry & Citation)[]> {
  const found: (Entry & Citation)[] = [];
  for (const { origin, log } of logs)
    for await (const { entry } of allEntries(log, filter, { oldestFirst: true }))
      found.push(logs.length > 1 ? { ...entry, origin } : entry);
  return logs.length > 1 ? found.sort(byTime) : found;
}

export function byTime(one: { readonly time: string }, other: { readonly time: string }): number {
  return one.time.localeCompare(other.time);
}

/** Returns one record per change. A start entry counts only if its outcome entry is missing. */
export async function changesOf(logs: readonly NamedLog[], filter: Filter = {}): Promise<Change[]> {
  const entries = await entriesOf(logs, { allOf: [CHANGES, filter] });
  const outcomes = new Map(entries.map((one) => [`${one.origin} ${one.detail?.['begun']}`, one]));
  return entries
    .flatMap((one) => {
      const outcome = outcomes.get(`${one.origin} ${one.leaf}`);
      if (!ROTATION_START.test(one.operation)) return outcome === undefined ? one : [];
      // A rotation's first steps precede its outcome entry, so it is placed at its start entry.
      return one.detail?.['begun'] === undefined ? { ...(outcome ?? one), ...citationOf(one) } : [];
    })
    .map(({ operation, kind, key, subject, detail = {}, ...entry }) => ({
      ...citationOf(entry),
      // A restore copies active freezes, and a restrictive change can be logged late.
      time: textOf(detail['appliedAt']) || (kind === 'freeze' && textOf(detail['since'])) || entry.time,
      operation,
      kind,
      key,
      by: (subject === BROKER && textOf(detail['by'])) || subject,
      byBroker: subject === BROKER,
      reason: textOf(detail['why']),
      outcome: outcomeOf({ ...entry, operation, detail }),
      error: entry.reason,
      detail,
    }));
}

function outcomeOf({ performed, reason, operation, detail }: Partial<Entry>): Change['outcome'] {
  if (performed === 'unknown') return 'unknown';
  if (reason !== undefined && performed !== 'yes') return 'failed';
  // A dry run, or the search that precedes a revocation.
  return operation === 'Admin.RevokeCertificates' && detail?.['revocation'] === undefined
    ? 'no-effect'
    : 'done';
}

/** Returns anomaly and reconciliation findings. `changes` must include the acknowledgements. */
export async function findingsOf(
  logs: readonly NamedLog[],
  changes: readonly Change[],
  period: Period = {},
): Promise<Finding[]> {
  const filter = { ...period, kind: ['log', 'token'], operation: ['anomaly.finding', 'reconcile-finding'] };
  const closing = changes.filter(
    (one) => one.outcome === 'done' && one.operation.startsWith('Admin.Acknowledge'),
  );
  return (await entriesOf(logs, filter)).map(({ kind, key, detail = {}, ...entry }) => {
    const isAnomaly = kind === 'log';
    const id = isAnomaly ? textOf(detail['id']) : `token ${textOf(detail['name'])}`;
    const closed = closing.find(
      ({ origin, leaf, detail: { ids, token } }) =>
        origin === entry.origin &&
        leaf > entry.leaf &&
        (isAnomaly ? listOf(ids).includes(id) : [detail['name'], detail['token']].includes(textOf(token))),
    );
    return {
      ...citationOf(entry),
      id,
      signal: isAnomaly ? textOf(detail['signal']) : 'reconciliation',
      workload: textOf(detail['workload']),
      key: key ?? textOf(detail['key']),
      text: isAnomaly
        ? textOf(detail['text'])
        : `${textOf(detail['finding'])} on ${id}${key ? ` for ${key}` : ''}, count ${detail['count']}`,
      firstAt: textOf(detail['firstAt']) || entry.time,
      leaves: listOf(detail['leaves']).map(Number),
      acknowledged: detail['expected']
        ? { ...citationOf(entry), reason: textOf(detail['expected']) }
        : closed && { ...citationOf(closed), reason: closed.reason },
    };
  });
}

/**
 * Returns the reasons why the logs may lack entries of the period. Call it last, because retention may prune meanwhile.
 * @param withScope includes the gaps that affect every period alike: a scoped role and other brokers' logs
 */
export async function gapsOf(logs: readonly NamedLog[], period: Period, withScope = true): Promise<string[]> {
  const answers = await Promise.all(logs.map(({ log }) => log.page({}, { limit: 1 })));
  const gaps = (await findGaps(logs, answers, period, WITH_ALSO)).flat().map(({ message }) => message);
  if (!withScope) return gaps;
  if (answers.some(({ scoped }) => scoped))
    gaps.push('your role can read only part of the log: uses, freezes and rotations outside it are omitted');
  const missing = unqueriedOrigins(
    logs.map(({ origin }) => origin),
    answers,
  );
  if (missing.length > 0)
    gaps.push(
      `the logs of ${missing.join(', ')}, brokers of the same cluster, are not included: name each with --also`,
    );
  return gaps;
}

/** Describes a change in a few words, such as `Freeze workload spiffe://…`. */
export function describeChange({ operation, kind, key, detail }: Change): string {
  if (kind === 'freeze' || kind === 'unfreeze')
    return `${kind === 'freeze' ? 'Freeze' : 'Unfreeze'} ${textOf(detail['what'])} ${textOf(detail['whom'])}`;
  if (kind === 'policy' && operation === 'activate') return 'Activate policy';
  const name = operation.replace(/^\w+\.(?=[A-Z])/, '').replace(/(?<=.)[A-Z]/g, (c) => ` ${c.toLowerCase()}`);
  const version = detail['version'] ?? Object(detail['settings']).version;
  const named = [detail['keys'], detail['ids'], detail['tokens']].flatMap(listOf);
  const objects =
    named.length > 0
      ? named
      : [key && (version ? `${key}@${version}` : key), detail['token'], detail['tenant']];
  return `${name} ${objects.filter(Boolean).join(', ')}`.trim();
}
