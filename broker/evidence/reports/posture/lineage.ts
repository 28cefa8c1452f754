/** Matches the brokers of a baseline to those that have taken their place, after a restore or a change of members. */

import type { NamedLog } from '../../../audit/query/multi-log.ts';
import { originStem } from '../../../audit/restored-origin.ts';
import type { PostureRow } from './checks.ts';
import type { Snapshot } from './snapshot.ts';

export interface Lineage {
  /** By the origin of a restored log, the origin of the log that it replaced. */
  readonly predecessors: ReadonlyMap<string, string>;
  /** The origins of the brokers that have left the cluster. */
  readonly former: readonly string[];
}

export const NO_LINEAGE: Lineage = { predecessors: new Map(), former: [] };

interface Recorded {
  readonly origins: readonly string[];
  readonly rows: readonly PostureRow[];
  readonly snapshot?: Snapshot | undefined;
}

/** Only a running broker reports these facts, so a copy of a log adds none. */
export async function lineageOf(logs: readonly NamedLog[]): Promise<Lineage> {
  const predecessors = new Map<string, string>();
  const former: string[] = [];
  for (const { origin, log } of logs) {
    const { start, formerMembers = [] } = await log.page({}, { before: 0, limit: 1 });
    if (start?.predecessor) predecessors.set(origin, start.predecessor);
    former.push(...formerMembers.map((member) => member.origin));
  }
  return { predecessors, former };
}

export function isEarlierOrigin(origin: string, { predecessors, former }: Lineage): boolean {
  return hasStemOfAny(origin, [...predecessors.values(), ...former]);
}

/** A log names only its own predecessor. The stem also links it to the logs of any other restore. */
function hasStemOfAny(origin: string, others: readonly string[]): boolean {
  return others.some((other) => originStem(other) === originStem(origin));
}

/** Returns the baseline with today's origins and without former members, and a row for each of those changes. */
export function followLineage<T extends Recorded>(
  baseline: T,
  origins: readonly string[],
  { predecessors, former }: Lineage,
): { readonly baseline: T; readonly rows: PostureRow[] } {
  const gone = new Set(baseline.origins).difference(new Set(origins));
  const successors = new Map<string, string>();
  const rows: PostureRow[] = [];
  const note = (subject: string, result: PostureRow['result'], detail: string): void => {
    rows.push({ check: 'settings-drift', subject, result, detail });
  };
  const added = new Set(origins).difference(new Set(baseline.origins));
  for (const [origin, predecessor] of predecessors) {
    const old = [...gone].find((one) => hasStemOfAny(one, [predecessor]));
    if (old === undefined || !added.delete(origin)) continue;
    gone.delete(old);
    successors.set(old, origin);
    note(origin, 'pass', `restored: it is compared with ${old}`);
  }
  const left = [...gone].filter((origin) => hasStemOfAny(origin, former));
  const newcomers = [...added];
  for (const [i, old] of left.entries()) {
    note(old, 'pass', 'it has left the cluster');
    const origin = newcomers[i];
    if (origin === undefined) continue;
    successors.set(old, origin);
    note(origin, 'fail', `it is a new member of the cluster, and is compared with ${old}`);
  }
  const { snapshot } = baseline;
  const brokers = snapshot?.brokers
    .map((broker) => withOrigin(broker, successors.get(broker.origin)))
    .filter(({ origin }) => !left.includes(origin));
  const renamed = baseline.rows.map((row) => withSuccessor(row, successors));
  return { baseline: { ...baseline, rows: renamed, snapshot: snapshot && { ...snapshot, brokers } }, rows };
}

type Broker = Snapshot['brokers'][number];

function withOrigin(broker: Broker, origin: string | undefined): Broker {
  if (origin === undefined) return broker;
  const settings = broker.settings?.map((one) =>
    one.name === 'audit.origin' ? { ...one, value: JSON.stringify(origin) } : one,
  );
  return { ...broker, origin, settings: settings ?? null };
}

function withSuccessor(row: PostureRow, successors: ReadonlyMap<string, string>): PostureRow {
  // The same id names another finding in another log.
  if (row.check === 'open-finding') return row;
  for (const [old, origin] of successors) {
    if (row.subject !== old && !row.subject.endsWith(` at ${old}`)) continue;
    return { ...row, subject: row.subject.slice(0, -old.length) + origin };
  }
  return row;
}
