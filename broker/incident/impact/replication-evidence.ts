/** Decides from the logs alone whether a restriction reached a broker that cannot be asked. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { type FreezeChange, freezeChanges, frozenNameIn } from './freezes.ts';
import type { EntryWithOrigin, LoggedRestriction, LogSnapshot } from './log-snapshot.ts';

/** Enough to reach past the entries of a start or shutdown, which may have no `view`. */
const RECENT_ENTRIES = 20;

/** Compares journal versions, which a member records in each entry's `view`. */
export class ReplicationEvidence {
  readonly #member: LogSnapshot;
  readonly #changes = new Map<LogSnapshot, Promise<FreezeChange[]>>();
  #recent: Promise<Entry[]> | undefined;
  #absences: Promise<EntryWithOrigin[]> | undefined;

  constructor(member: LogSnapshot) {
    this.#member = member;
  }

  async hasReceived({ entries }: LoggedRestriction): Promise<boolean> {
    if (this.#member.others.size === 0) return true;
    for (const { log, leaf } of entries) {
      const entry = await entryAt(log, leaf);
      if (entry === undefined) continue;
      if (await this.#mayBeLifted(log, entry)) continue;
      if (log === this.#member || (await this.#hasChange(log, entry))) return true;
    }
    return false;
  }

  /** Logs are merged by time, so an unfreeze at a broker with a slow clock can seem to precede the freeze that it lifted. */
  async #mayBeLifted(log: LogSnapshot, entry: Entry): Promise<boolean> {
    if (entry.kind !== 'freeze' || entry.view === undefined) return false;
    const frozenAt = await versionWith(log, entry);
    if (frozenAt === undefined) return false;
    // Versions from before a restore belong to another journal.
    const restores = log.all.map(({ coverage }) => coverage.start.restoredAt ?? '');
    const earlier = restores.filter((time) => time <= entry.time);
    const changes = await this.#changes.getOrInsertComputed(log, freezeChanges);
    return changes.some(({ kind, name, citation, version }) => {
      if (kind !== 'unfreeze' || name !== frozenNameIn(entry)) return false;
      // The freeze's own log is in order.
      if (citation.origin === undefined) return false;
      if (earlier.some((time) => citation.time < time)) return false;
      return version !== undefined && version >= frozenAt;
    });
  }

  async #hasChange(log: LogSnapshot, entry: Entry): Promise<boolean> {
    const successor = log.all.find(
      ({ others, coverage }) => others.get(coverage.start.predecessor ?? '') === log,
    );
    if (successor !== undefined) return entry.time <= (successor.coverage.start.knownUntil ?? '');
    const needed = await versionWith(log, entry);
    if (needed === undefined) return false;
    if (await this.#mayHaveForked(log, entry)) return false;
    if (await this.#mayHaveForked(this.#member, entry)) return false;
    this.#recent ??= this.#member.entries([], RECENT_ENTRIES);
    const latest = (await this.#recent).find(({ view }) => view !== undefined);
    return (latest?.view?.version ?? 0) >= needed;
  }

  /** A member that missed a failover of the database may have other records under the same versions. */
  async #mayHaveForked({ source }: LogSnapshot, { time }: Entry): Promise<boolean> {
    this.#absences ??= this.#member.everywhere([{ kind: 'log', operation: 'cluster.absence' }]);
    const latest = (await this.#absences).find(
      ({ entry }) => entry.detail?.['member'] === source.origin,
    )?.entry;
    if (latest === undefined) return false;
    const state = latest.detail?.['state'];
    return latest.time >= time || state === 'open' || state === 'lost';
  }
}

/** Returns a journal version that includes the entry's change, or undefined if the log does not show that it was sent. */
async function versionWith(log: LogSnapshot, entry: Entry): Promise<number | undefined> {
  if (await isSentAtOnce(log, entry)) {
    // A change from before the cluster is part of its first state.
    return entry.view?.version ?? 0;
  }
  // Only a freeze has an entry for its later replication.
  if (entry.kind !== 'freeze') return undefined;
  const confirmations = await log.entries([{ kind: 'log', operation: 'freezes.sent' }]);
  return confirmations.findLast(({ leaf }) => leaf > entry.leaf)?.view?.version;
}

async function isSentAtOnce(log: LogSnapshot, entry: Entry): Promise<boolean> {
  const { performed, operation, view, detail = {} } = entry;
  if (performed === 'unknown') return false;
  if (detail['sent'] === 'no' || detail['durable'] === 'no') return false;
  if (view === undefined || operation !== 'Admin.CompromiseKeyVersion') return true;
  // An unsent compromise may have been logged without `sent`. A change that was sent has advanced the journal.
  const begun = typeof detail['begun'] === 'number' ? await entryAt(log, detail['begun']) : undefined;
  return begun?.view !== undefined && begun.view.version < view.version;
}

async function entryAt(log: LogSnapshot, leaf: number): Promise<Entry | undefined> {
  const [entry] = await log.entries([], 1, leaf + 1);
  return entry?.leaf === leaf ? entry : undefined;
}
