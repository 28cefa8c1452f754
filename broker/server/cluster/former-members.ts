/** Knows when each former member left and whether its audit log is recorded as final, for every check and answer. */

import { z } from 'zod';
import { namedPeersIn } from '../../audit/query/cluster-members.ts';
import type { FormerLog, LogQueries } from '../../audit/query/queries.ts';
import { Failure } from '../../common/errors/failure.ts';
import { LOG_REPORT } from '../../common/log-mark.ts';
import type { FormerUses } from '../../keys/cluster/former-uses.ts';
import type { Cluster, FormerMember } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { EarlierMemberRows } from '../../state/tables/earlier-member-rows.ts';
import { type FinalLog, FinalLogRows, type VersionTotals } from '../../state/tables/final-log-rows.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';

interface FormerMembersOptions {
  /** Undefined on a standalone broker, which still knows the members of a cluster that it was in. */
  readonly cluster: Cluster | undefined;
  readonly store: StateStore;
  readonly reader: { queries(): LogQueries };
  /** Returns the leaf index of the latest runtime manifest. */
  readonly generation: () => number;
}

type NamedPeers = Awaited<ReturnType<typeof namedPeersIn>>;

/** By origin, when this broker's list dropped a member. A broker that joined later has no other way to know. */
const REPORT = 'dropped';
const DROPPED = z.record(z.string(), z.string());
/** The members of a cluster that this broker left without storing them. Only its manifests still name them. */
const FORGOTTEN_REPORT = 'forgotten';
const FORGOTTEN = z.array(z.string());

export class FormerMembers implements FormerUses, Disposable {
  readonly #options: FormerMembersOptions;
  readonly #rows: FinalLogRows;
  readonly #earlier: EarlierMemberRows;
  readonly #departures: ReturnType<EarlierMemberRows['departures']>;
  /** True if this state may have been in another cluster. */
  readonly #isSeparated: boolean;
  readonly #watching: Disposable | undefined;
  #reading: { readonly generation: number; readonly named: Promise<NamedPeers> } | undefined;
  #dropped: Record<string, string> = {};
  #forgotten: readonly string[] = [];

  constructor(options: FormerMembersOptions) {
    const { cluster, store } = options;
    this.#options = options;
    this.#rows = new FinalLogRows(store);
    this.#earlier = new EarlierMemberRows(store);
    this.#departures = this.#earlier.departures();
    this.#isSeparated = new RestoreRows(store).last() !== undefined;
    // Never disposed, so that a stopped broker's last heartbeat still has it.
    cluster?.report(REPORT, () => this.#dropped);
    if (this.#isSeparated) cluster?.report(FORGOTTEN_REPORT, () => this.#forgotten);
    // A failure here is repeated, and reported, by the next check that needs the list.
    this.#watching = cluster?.watch(() => void this.#namedPeers().catch(() => undefined));
  }

  /** @throws AuditError if this broker's runtime manifests cannot be read */
  async list(): Promise<readonly FormerLog[]> {
    const named = await this.#namedPeers();
    return this.#members().map((member) => this.#describe(member, named));
  }

  totals(key: string, version: number, only?: string): readonly string[] {
    return this.#members().flatMap(({ origin }) => {
      if (only !== undefined && origin !== only) return [];
      const final = this.#rows.find(origin);
      return (final && this.#rows.totals(final, key, version)) ?? [];
    });
  }

  /**
   * Stores a page of a final log's totals. With `versions`, their number in all pages, the log then counts as final.
   * @throws Failure CONFLICT, STATE_UNAVAILABLE
   */
  async record(log: FinalLog, page: readonly VersionTotals[], versions: number | undefined): Promise<void> {
    const { cluster, store } = this.#options;
    const { origin, size, root } = log;
    await cluster?.catchUp();
    const member = (await this.list()).find((one) => one.origin === origin);
    if (member === undefined) {
      throw new Failure('CONFLICT', `${origin} is not a former member of this cluster`, {
        because: 'membership-mismatch',
      });
    }
    const { heartbeatSize = 0 } = member;
    if (root !== '' && size < heartbeatSize) {
      throw new Failure(
        'CONFLICT',
        `the copy has ${size} entries, but the last heartbeat of ${origin} reported ${heartbeatSize}`,
        { because: 'membership-mismatch' },
      );
    }
    if (cluster === undefined) {
      // Its old cluster may not have had the tables for final logs.
      store.switchOver();
      this.#earlier.add(origin);
    }
    const rows = portOf(FinalLogRows, store);
    if (page.length > 0) await rows.addTotals(origin, root, page);
    if (versions !== undefined) await rows.finish(log, versions);
  }

  [Symbol.dispose](): void {
    this.#watching?.[Symbol.dispose]();
  }

  #members(): FormerMember[] {
    const { cluster } = this.#options;
    const known = cluster?.formerMembers() ?? [];
    const origins = new Set([...this.#earlier.lastRecords().keys(), ...this.#allForgotten()]);
    const others = cluster === undefined ? [] : [cluster, ...cluster.peers(), ...known];
    for (const { origin } of others) origins.delete(origin);
    return [
      ...known,
      ...[...origins].map((origin) => ({ origin, removedAt: undefined, lastHeartbeat: undefined })),
    ];
  }

  #allForgotten(): string[] {
    return [this.#forgotten, ...this.#peerReports(FORGOTTEN_REPORT, FORGOTTEN)].flat();
  }

  #peerReports<T>(name: string, schema: z.ZodType<T>): T[] {
    const peers = this.#options.cluster?.peers() ?? [];
    return peers
      .map(({ reports }) => schema.safeParse(reports[name]).data)
      .filter((report) => report !== undefined);
  }

  /** Leaves out an origin that has run again. */
  #validDepartures() {
    const lastRecords = this.#earlier.lastRecords();
    return [...this.#departures.values()].filter(
      ({ origin, lastRecord }) => lastRecords.get(origin) === lastRecord,
    );
  }

  #describe(member: FormerMember, named: NamedPeers | undefined): FormerLog {
    const { origin } = member;
    const departure = this.#validDepartures().find((one) => one.origin === origin);
    const lastHeartbeat = member.lastHeartbeat ?? departure?.lastHeartbeat;
    const hasRun = Boolean(this.#earlier.lastRecords().get(origin)) || this.#allForgotten().includes(origin);
    const reported = LOG_REPORT.safeParse(lastHeartbeat?.log).data;
    const final = this.#rows.find(origin);
    return {
      origin,
      leftAt: this.#leftAt(member, named),
      hasNeverRun: lastHeartbeat === undefined && !hasRun,
      heartbeatSize: reported?.size ?? 0,
      heartbeatTreeSize: reported?.treeSize ?? 0,
      heartbeatRoot: reported?.root ?? '',
      finalSize: final?.size ?? 0,
      finalRoot: final?.root ?? '',
      completeSince: final?.completeSince ?? '',
      isLost: final?.root === '',
    };
  }

  #leftAt({ origin, removedAt }: FormerMember, named: NamedPeers | undefined): string {
    if (removedAt !== undefined) return new Date(removedAt).toISOString();
    // The manifest that drops it is not written yet.
    if (named === undefined || named.current.has(origin)) return '';
    const peers = this.#peerReports(REPORT, DROPPED);
    const times = [this.#dropped, ...peers].flatMap((dropped) => dropped[origin] ?? []);
    // If no present member ever listed it, it left before this one joined.
    return times.sort().at(-1) ?? named.firstAt;
  }

  /** Reads the manifests only if a member may have left without a recorded removal, and once for each new manifest. */
  async #namedPeers(): Promise<NamedPeers | undefined> {
    const { cluster, reader } = this.#options;
    const hasDropped = this.#members().some(({ removedAt }) => removedAt === undefined);
    if (!hasDropped && !this.#isSeparated) return undefined;
    const generation = this.#options.generation();
    if (this.#reading?.generation !== generation) {
      this.#reading = { generation, named: namedPeersIn(reader.queries()) };
    }
    try {
      const named = await this.#reading.named;
      this.#dropped = Object.fromEntries(named.droppedAt);
      for (const { origin, leftAt } of this.#validDepartures()) this.#dropped[origin] = leftAt;
      if (this.#isSeparated) {
        const known = new Set([
          ...this.#departures.keys(),
          ...(cluster?.formerMembers() ?? []).map(({ origin }) => origin),
        ]);
        this.#forgotten = [...named.droppedAt.keys()].filter((origin) => !known.has(origin));
      }
      return named;
    } catch (error) {
      this.#reading = undefined;
      throw error;
    }
  }
}
