/** Reads the changes, findings and counts that reports list, and says what could not be read. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { CONFIG_EDIT_ENTRY, EDIT_ENTRY } from '../../audit/entry/policy-author.ts';
import { deniedGap, type Gap } from '../../audit/history/verdict.ts';
import type { Dimension } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import type { NamedLog } from '../../audit/query/multi-log.ts';
import { allEntries } from '../../audit/query/queries.ts';
import { countRequests } from '../../audit/query/request-counts.ts';
import { describeFinding, FINDING_OPERATION, type FindingKind } from '../../audit/tlog/reconciled/record.ts';
import { METHODS } from '../../base/methods.ts';
import { severityOf } from '../../incident/anomaly/severity.ts';
import type { Citation } from '../../incident/impact/report.ts';
import { isDenial } from '../shared/denied-request.ts';

const READS = METHODS.filter(({ service }) => service === 'Audit').map(({ name }) => `Audit.${name}`);
const EDITS = [EDIT_ENTRY.operation, CONFIG_EDIT_ENTRY.operation];
/** Every entry that can carry a `--reason`. A denial is excluded, because its `why` is an error message. */
const CHANGES: Filter = {
  anyOf: [
    { kind: ['method', 'freeze', 'unfreeze', 'token', 'policy', 'log'], decision: 'allow' },
    { kind: 'approval', operation: ['Approvals.Reject', 'Approvals.AcceptState'], reason: '' },
  ],
  not: { operation: [...READS, ...EDITS, 'reconcile', 'log.heads', 'log.key-status'] },
};
const PROPOSALS: Filter = { kind: 'method', operation: 'Admin.ProposePolicy', performed: 'yes' };
const ACTIVATION_CALLS: Filter = { ...PROPOSALS, operation: 'Admin.ActivatePolicy' };

export const ROTATION_START: RegExp = /^Admin\.(RotateKey|StartRotationPlan)$/;

export type Logs = readonly NamedLog[];
type LogRecord = Awaited<ReturnType<typeof entriesOf>>[number];
export type Change = Awaited<ReturnType<typeof changesOf>>[number];
export type Finding = Awaited<ReturnType<typeof findingsOf>>[number];

/** The members of `detail` that reports read. docs/reference/audit-formats.md describes them. */
export type Detail = Record<string, unknown> &
  Partial<Record<'what' | 'whom' | 'name' | 'custody' | 'approver' | 'finding' | 'since' | 'until', string>> &
  Partial<Record<'version' | 'count' | 'part', number>> &
  Partial<{ settings: { version: number; state: string }; approval: { id?: string; votes?: number[] } }>;

const textOf = (value: unknown): string => (typeof value === 'string' ? value : '');
export const listOf = (value: unknown): unknown[] => (Array.isArray(value) ? value : []);

export function citationOf({ origin, leaf, time }: Citation): Citation {
  return { ...(origin ? { origin } : {}), leaf, time };
}

/** Returns the matching entries of all logs, oldest first. `origin` is set only if there are several logs. */
export async function entriesOf(logs: Logs, filter: Filter) {
  const found: (Omit<Entry, 'detail'> & Citation & { detail: Detail })[] = [];
  for (const { origin, log } of logs)
    for await (const { entry } of allEntries(log, filter, { oldestFirst: true }))
      found.push({ ...entry, detail: entry.detail ?? {}, ...(logs.length > 1 && { origin }) });
  return logs.length > 1 ? found.sort(byTime) : found;
}

/** Counts requests in each log separately, and names each group's values after their dimensions. */
export async function countsOf<By extends Dimension>(logs: Logs, filter: Filter, ...by: By[]) {
  const each = await Promise.all(logs.map(({ log }) => countRequests(log, filter, by)));
  return each.flatMap(({ groups }, i) =>
    groups.flatMap(({ values, requests: count, firstAt, lastAt, firstLeaf, lastLeaf }) => {
      if (count === 0) return [];
      const named = Object.fromEntries(by.map((name, k) => [name, values[k]])) as Record<By, string>;
      const origin = logs.length > 1 ? logs[i]?.origin : undefined;
      return [{ ...named, count, firstAt, lastAt, firstLeaf, lastLeaf, origin }];
    }),
  );
}

export const byTime = (a: { time: string }, b: { time: string }): number => a.time.localeCompare(b.time);

/** Returns one record per change. A start entry counts only if its outcome entry is missing. */
export async function changesOf(logs: Logs, filter: Filter = {}, among: Filter = CHANGES) {
  const entries = await entriesOf(logs, { allOf: [among, filter] });
  const outcomes = new Map(entries.map((one) => [`${one.origin} ${one.detail['begun']}`, one]));
  const proposals = entries.some(({ detail }) => detail['way']) ? await entriesOf(logs, PROPOSALS) : [];
  const calls = entries.some(isActivationWithoutReason) ? await entriesOf(logs, ACTIVATION_CALLS) : [];
  // A restore copies the active freezes into the new log, with `since`.
  const isCopy = ({ kind, time, detail: { since, whom, why } }: LogRecord) =>
    kind === 'freeze' &&
    since &&
    entries.some((one) => one.time < time && one.detail.whom === whom && one.detail['why'] === why);
  return entries
    .flatMap((one) => {
      if (isCopy(one)) return [];
      if (isActivationWithoutReason(one)) return withReasonOfCall(one, calls);
      const outcome = outcomes.get(`${one.origin} ${one.leaf}`);
      if (!ROTATION_START.test(one.operation)) return outcome === undefined ? one : [];
      // A rotation's first steps precede its outcome entry, so it is placed at its start entry.
      return one.detail['begun'] === undefined ? { ...(outcome ?? one), ...citationOf(one) } : [];
    })
    .map(({ operation, kind, key, subject, detail, ...entry }) => ({
      ...citationOf(entry),
      // A restore copies active freezes, and a restrictive change can be logged late.
      time: textOf(detail['appliedAt']) || (kind === 'freeze' && detail.since) || entry.time,
      operation,
      kind,
      key,
      version: detail.settings?.version ?? detail.version ?? entry.version,
      state: detail.settings?.state,
      /** The caller, or the operator for whom the broker acted. */
      by: (subject === 'lastmile' && textOf(detail['by'])) || subject,
      byBroker: subject === 'lastmile',
      proposedBy: proposerOf(proposals, detail, entry.time),
      reason: textOf(detail['why']),
      outcome: outcomeOf(entry, operation, detail),
      error: entry.reason,
      detail,
    }));
}

/** An older entry of a single broker's activation lacks the operator's reason. */
function isActivationWithoutReason({ kind, operation, detail }: LogRecord): boolean {
  return kind === 'policy' && operation === 'activate' && 'by' in detail && !('why' in detail);
}

/** The call that caused an activation has its start entry before it, and its outcome entry after it. */
function withReasonOfCall(activation: LogRecord, calls: readonly LogRecord[]): LogRecord {
  const { origin, leaf, detail } = activation;
  const call = calls
    .filter((one) => one.origin === origin && Number(one.detail['begun']) < leaf && leaf < one.leaf)
    .find((one) => one.subject === detail['by'] && one.detail['policy'] === detail['after']);
  return call ? { ...activation, detail: { ...detail, why: call.detail['why'] } } : activation;
}

/** In a cluster without `governance`, an operator can activate another's proposal. Returns who proposed it first. */
function proposerOf(proposals: readonly LogRecord[], activation: Detail, time: string) {
  const { before, after, by, way, approvalId } = activation;
  if (way === undefined || way === 'went-back' || approvalId !== undefined) return undefined;
  const proposers = proposals
    .filter((one) => one.policy === before && one.detail['policy'] === after && one.time <= time)
    .map(({ subject }) => subject);
  return proposers.includes(textOf(by)) ? undefined : proposers[0];
}

function outcomeOf({ performed, reason }: Partial<Entry>, operation: string, { dryRun, revocation }: Detail) {
  if (performed === 'unknown') return 'unknown' as const;
  if (reason !== undefined && performed !== 'yes') return 'failed' as const;
  const isSearch = operation === 'Admin.RevokeCertificates' && revocation === undefined;
  return dryRun || isSearch ? ('no-effect' as const) : ('done' as const);
}

/** Returns anomaly and reconciliation findings. `changes` must include the acknowledgements. */
export async function findingsOf(logs: Logs, changes: readonly Change[], filter: Filter = {}) {
  const selected = { kind: ['log', 'token'], operation: ['anomaly.finding', FINDING_OPERATION], ...filter };
  const closing = changes.filter(
    (one) => one.outcome === 'done' && /^Admin\.Acknowledge/.test(one.operation),
  );
  const escalated = new Set(
    changes
      .filter(({ detail }) => detail['alertReason'])
      .map(({ origin, detail }) => `${origin} ${detail.finding}`),
  );
  return (await entriesOf(logs, selected)).map(({ kind, key, detail, ...entry }) => {
    const { finding, count = 0, name = '', expected } = detail;
    const isAnomaly = kind === 'log';
    const id = isAnomaly ? textOf(detail['id']) : `token ${name}`;
    const closed = closing.find(
      ({ origin, leaf, detail: { ids, token } }) =>
        origin === entry.origin &&
        leaf > entry.leaf &&
        (isAnomaly ? listOf(ids).includes(id) : [name, detail['token']].includes(textOf(token))),
    );
    const acknowledged = expected ? { ...entry, reason: textOf(expected) } : closed;
    const version = key ? `${key}@${entry.version}` : '';
    return {
      ...citationOf(entry),
      id,
      signal: isAnomaly ? textOf(detail['signal']) : 'reconciliation',
      severity: escalated.has(`${entry.origin} ${id}`)
        ? ('alert' as const)
        : severityOf({ signal: textOf(detail['signal']), severity: detail['severity'] }),
      workload: textOf(detail['workload']),
      key: key ?? textOf(detail['key']),
      text: isAnomaly
        ? textOf(detail['text'])
        : describeFinding(finding as FindingKind, count, name, version),
      /** The log has an anomaly's first figures. Only the detector has those with the repeats. */
      asRaised: isAnomaly,
      /** Time of the first request that caused it. */
      firstAt: textOf(detail['firstAt']) || entry.time,
      leaves: listOf(detail['leaves']).map(Number),
      acknowledged: acknowledged && { ...citationOf(acknowledged), reason: acknowledged.reason },
      misuse: closed?.detail['misuse'] === true,
    };
  });
}

/** Returns a `catch` handler that records a denied call as a gap, so that the report exits with code 5. */
export function unlessDenied(gaps: Gap[], method: string, missing: string) {
  return (error: unknown): undefined => {
    if (!isDenial(error)) throw error;
    gaps.push(deniedGap(`your role may not call ${method}, so ${missing} are missing`));
  };
}

/** Describes a change in a few words, such as `Freeze workload spiffe://…`. */
export function describeChange({ operation, kind, key, version, detail }: Change): string {
  if (kind.endsWith('freeze'))
    return `${kind === 'freeze' ? 'Freeze' : 'Unfreeze'} ${detail.what} ${detail.whom}`;
  if (kind === 'policy' && operation === 'activate') return 'Activate policy';
  if (operation === 'log.restore') return 'Restore from a backup';
  // The entry precedes the change on the token, which can still fail.
  if (operation === 'Admin.ChangePin') return `Start a PIN change of token ${detail['token']}`;
  if (operation === 'Admin.DeclarePinChange') return `Declare a PIN change of token ${detail['token']}`;
  const name = operation.replace(/^\w+\.(?=[A-Z])/, '').replace(/(?<=.)[A-Z]/g, (c) => ` ${c.toLowerCase()}`);
  const named = [detail['keys'], detail['ids'], key ? [] : detail['tokens']].flatMap(listOf);
  const single = [
    key && (version ? `${key}@${version}` : key),
    detail['token'],
    detail['tenant'],
    detail['member'],
  ];
  return `${name} ${(named.length > 0 ? named : single).filter(Boolean).join(', ')}`.trim();
}
