/**
 * Exchanges baselines and expected patterns through signed heartbeats. Each broker numbers
 * its changes, reports how far it has read each peer's, and sends the page that its slowest live peer needs. Merging is
 * idempotent, so a broker that starts or joins reads everything from the beginning.
 */

import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import { patternSchema } from '../anomaly/expected.ts';
import { learnedSchema } from '../anomaly/workload.ts';

const REPORT = 'anomalies';
const PAGE_BYTES = 64 * 1024;

const itemSchema = z.union([learnedSchema, patternSchema]);
const summarySchema = z.object({
  /** False while the broker loads its snapshot or learns from its history. */
  isReady: z.boolean(),
  startedAt: z.number().nullable(),
  open: z.number(),
  alerts: z.number(),
  /** Digests of the open novelties that have frozen their workloads. */
  froze: z.array(z.string()),
  /** By pattern, the novelties that it has covered in the last 24 hours. */
  matches: z.record(z.string(), z.number()),
});
const reportSchema = summarySchema.extend({
  run: z.string(),
  head: z.number(),
  /** False until the broker has loaded its snapshot and can merge pages. */
  isReading: z.boolean(),
  /** By a peer's run, the number of its last change that was merged. */
  read: z.record(z.string(), z.number()),
  page: z.object({ after: z.number(), last: z.number(), items: z.array(itemSchema) }),
});
type SharedItem = z.infer<typeof itemSchema>;
export type Summary = z.infer<typeof summarySchema>;
type Report = z.infer<typeof reportSchema>;
export type SharingCluster = Pick<Cluster, 'origin' | 'peers' | 'report' | 'announce' | 'watch'>;

interface Source {
  summary(): Summary;
  item(id: string): SharedItem | undefined;
  merge(sender: string, startedAt: number | null, items: readonly SharedItem[]): void;
}

export class BaselineSharing {
  /** The peers whose baselines this broker has, also from before its restart. */
  readonly known: Set<string> = new Set();
  readonly #cluster: SharingCluster;
  readonly #source: Source;
  readonly #run = randomUUID();
  /** The number of each item's latest change, in ascending order. */
  readonly #changes = new Map<string, number>();
  /** A peer keeps its last report while it restarts. */
  readonly #peers = new Map<string, { raw: unknown; report: Report; read: number; merged?: string }>();
  /** The peers whose changes have all been read at least once. */
  readonly #synced = new Set<string>();
  #head = 0;
  #announced = '';

  constructor(cluster: SharingCluster, source: Source) {
    this.#cluster = cluster;
    this.#source = source;
    // Never disposed, so that a stopped broker's last heartbeat still has it.
    cluster.report(REPORT, () => this.#report());
  }

  /** This member's origin. */
  get origin(): string {
    return this.#cluster.origin;
  }

  changed(id: string): void {
    this.#changes.delete(id);
    this.#changes.set(id, ++this.#head);
  }

  /** Merges the peers' pages, and sends a heartbeat early if a peer has something new to read. */
  exchange(isReady: boolean): void {
    for (const peer of this.#cluster.peers()) this.#read(peer);
    const state = JSON.stringify([isReady, this.#head, this.#slowest(), this.#positions()]);
    if (state === this.#announced) return;
    this.#announced = state;
    this.#cluster.announce();
  }

  summaries(): (Summary & Peer)[] {
    return this.#cluster.peers().flatMap((peer) => {
      const report = this.#peers.get(peer.origin)?.report;
      return report ? { ...report, ...peer } : [];
    });
  }

  /** Returns the peers that may know what this broker does not. Any peer passes on what a stopped one has shared. */
  unread(): Peer[] {
    return this.#cluster
      .peers()
      .filter(({ origin, silentMs }) => Number.isFinite(silentMs) && !this.#synced.has(origin))
      .filter(({ origin, isLive }) => isLive || !this.known.has(origin))
      .filter(({ origin, isLive }) => isLive || !this.#peers.has(origin) || this.#synced.size === 0);
  }

  /** Returns the summaries of the live peers that are sending their baselines for the first time. */
  senders(): Summary[] {
    return this.unread().flatMap(({ origin, isLive }) => (isLive && this.#peers.get(origin)?.report) || []);
  }

  /** True while a live peer has changes left to read. */
  get isSending(): boolean {
    return this.#slowest() < this.#head;
  }

  /** Returns the origins of the peers that have not read the item's latest change. */
  lacking(id: string): string[] {
    const origins = this.#cluster.peers().map(({ origin }) => origin);
    return origins.filter(
      (origin) => (this.#peers.get(origin)?.report.read[this.#run] ?? 0) < (this.#changes.get(id) ?? 0),
    );
  }

  #read({ origin, reports }: Peer): void {
    const [raw, before] = [reports[REPORT], this.#peers.get(origin)];
    const report = raw === before?.raw ? undefined : reportSchema.safeParse(raw).data;
    if (report === undefined) return;
    const { run, page, head, startedAt, isReady } = report;
    let read = before?.report.run === run ? before.read : 0;
    const merged = `${run} ${page.after} ${page.last}`;
    if (page.last > read && merged !== before?.merged) this.#source.merge(origin, startedAt, page.items);
    if (page.after <= read) read = Math.max(read, page.last);
    this.#peers.set(origin, { raw, report, read, merged });
    if (isReady && read >= head) for (const set of [this.#synced, this.known]) set.add(origin);
  }

  #positions(): Report['read'] {
    return Object.fromEntries([...this.#peers.values()].map(({ report, read }) => [report.run, read]));
  }

  #slowest(): number {
    const reports = this.#cluster
      .peers()
      .flatMap(
        ({ origin, isLive, reports }) =>
          (isLive && REPORT in reports && this.#peers.get(origin)?.report) || [],
      );
    return Math.min(
      this.#head,
      ...reports.filter(({ isReading }) => isReading).map(({ read }) => read[this.#run] ?? 0),
    );
  }

  #report(): Report {
    return {
      ...this.#source.summary(),
      run: this.#run,
      head: this.#head,
      isReading: this.#announced !== '',
      read: this.#positions(),
      page: this.#page(),
    };
  }

  /** While a peer is down, the newest changes stay in the heartbeat, in case this broker stops before it returns. */
  #page(): Report['page'] {
    const isIdle = !this.isSending;
    const isPeerDown = this.#cluster.peers().some(({ isLive }) => !isLive);
    const page = {
      after: isIdle && isPeerDown ? 0 : this.#slowest(),
      last: this.#head,
      items: [] as SharedItem[],
    };
    if (page.after === page.last) return page;
    const changes = [...this.#changes].filter(([, number]) => number > page.after);
    let bytes = 0;
    for (const [id, number] of isIdle ? changes.reverse() : changes) {
      if (bytes > PAGE_BYTES) return isIdle ? { ...page, after: number } : { ...page, last: number - 1 };
      const item = this.#source.item(id);
      if (item === undefined) this.#changes.delete(id);
      else page.items.push(item);
      bytes += JSON.stringify(item ?? '').length;
    }
    return page;
  }
}
