/**
 * Keeps old policy texts out of the shared state, and so out of the snapshot.
 *
 * Each broker copies the shared texts into its own history, and reports in its heartbeat up to which change it has done
 * so. The leader drops the texts that every member has passed. A broker that lacks one later, because it is new or runs
 * on an older copy of its disk, asks for it in its heartbeat, and a peer shares it again.
 */

import { z } from 'zod';
import type { Log } from '../../../common/telemetry/log.ts';
import type { Cluster, Peer } from '../../../state/cluster/cluster.ts';
import { StateError } from '../../../state/sqlite/database.ts';
import type { ActivationStore } from '../../../state/tables/activation-rows.ts';
import type { PolicyHistoryStore } from '../history.ts';
import { compressPolicy, sharedText } from './policy-compression.ts';

export interface PolicyTextsOptions {
  readonly cluster: Cluster;
  readonly store: ActivationStore;
  readonly history: Pick<PolicyHistoryStore, 'keep' | 'read'>;
  readonly log: Log;
}

const REPORT = 'policyTexts';
const REPORT_SCHEMA = z.object({
  /** The broker enforces this change or a later one, and its history has the texts up to it. */
  passed: z.int().nonnegative(),
  /** Hashes of the texts that it asks for. */
  wants: z.array(z.string()),
  /** Hashes that peers ask for, and that its history lacks. */
  lacks: z.array(z.string()).readonly(),
});
type Report = z.infer<typeof REPORT_SCHEMA>;

const NO_REPORT: Report = { passed: 0, wants: [], lacks: [] };
/** Limits the size of a heartbeat. Further requests wait for their turn. */
const MAX_WANTED = 8;
/** Limits the time for which one record holds up the event loop. */
const DROP_BATCH_SIZE = 128;
const ANSWER_MS = 10_000;
const RETRY_MS = 5000;

export class PolicyTexts implements AsyncDisposable {
  readonly #options: PolicyTextsOptions;
  readonly #watching: Disposable;
  /** The last change that this broker has verified and applied. */
  #enforced = 0;
  #passed = 0;
  /** The shared texts that are known to be in the history. */
  #stored: ReadonlySet<string> = new Set();
  /** The requests in progress, by hash. */
  readonly #requests = new Map<string, Promise<Uint8Array | undefined>>();
  #lacks: readonly string[] = [];
  /** The change before which this broker last dropped the texts. */
  #droppedBefore = 0;
  #work: Promise<void> | undefined;
  #notBefore = 0;
  #isClosed = false;

  constructor(options: PolicyTextsOptions) {
    this.#options = options;
    // The report outlives this object, so that the last heartbeat of a stopped broker has it.
    options.cluster.report(
      REPORT,
      (): Report => ({ passed: this.#passed, wants: this.#wants(), lacks: this.#lacks }),
    );
    this.#watching = options.cluster.watch(() => this.#tick());
  }

  /** Call it once this broker has verified and applied the changes up to `number`. */
  noteEnforced(number: number): void {
    this.#enforced = number;
  }

  /** Reads a policy that was activated or proposed at any broker. Returns undefined if no running broker has it. */
  async find(hash: string): Promise<Uint8Array | undefined> {
    const { cluster, store, history } = this.#options;
    // Read the shared text first: it is in the history before it is dropped.
    const bytes = (await sharedText(store, hash)) ?? (await history.read(hash));
    if (bytes !== undefined) return bytes;
    if (!(await store.wasActivated(hash))) return undefined;
    const request = this.#requests.get(hash) ?? this.#askPeers(hash).finally(() => this.#endRequest(hash));
    this.#requests.set(hash, request);
    cluster.announce();
    return request;
  }

  /** @throws StateError if no running broker has the text */
  async activated(hash: string): Promise<Uint8Array> {
    const bytes = await this.find(hash);
    if (bytes !== undefined) return bytes;
    throw new StateError(
      `the cluster has activated ${hash}, and no running broker has its text: start a member that has it, or copy it from a backup into the policies directory of this broker's state`,
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    this.#watching[Symbol.dispose]();
    await this.#work;
  }

  #wants(): string[] {
    return [...this.#requests.keys()].slice(0, MAX_WANTED);
  }

  #endRequest(hash: string): void {
    this.#requests.delete(hash);
    this.#options.cluster.announce();
  }

  async #askPeers(hash: string): Promise<Uint8Array | undefined> {
    const { cluster, store, history } = this.#options;
    const until = performance.now() + ANSWER_MS;
    while (performance.now() < until && !this.#isClosed && this.#mayBeAnswered(hash)) {
      await nextPoll(cluster);
      const bytes = await sharedText(store, hash);
      if (bytes === undefined) continue;
      await history.keep(bytes);
      return bytes;
    }
    return undefined;
  }

  #mayBeAnswered(hash: string): boolean {
    return this.#options.cluster.peers().some((peer) => peer.isLive && !reportOf(peer).lacks.includes(hash));
  }

  #tick(): void {
    const { log } = this.#options;
    if (this.#work !== undefined || performance.now() < this.#notBefore) return;
    this.#work = this.#maintain()
      .catch((error) => {
        this.#notBefore = performance.now() + RETRY_MS;
        log('warn', 'old policy texts cannot be stored, shared or dropped yet', { error: String(error) });
      })
      .finally(() => {
        this.#work = undefined;
      });
  }

  async #maintain(): Promise<void> {
    const { cluster } = this.#options;
    const asked = cluster.peers().flatMap((peer) => (peer.isLive ? reportOf(peer).wants : []));
    await this.#answer(new Set(asked));
    await this.#storeInHistory();
    // A text that is shared again stays until nobody asks for any.
    if (asked.length > 0 || this.#requests.size > 0) this.#droppedBefore = 0;
    else if (cluster.isLeader) await this.#drop();
  }

  async #answer(asked: ReadonlySet<string>): Promise<void> {
    const { cluster, store, history } = this.#options;
    const lacks: string[] = [];
    for (const hash of asked) {
      if ((await sharedText(store, hash)) !== undefined) continue;
      const bytes = await history.read(hash);
      if (bytes === undefined) lacks.push(hash);
      else await store.putText(await compressPolicy(bytes));
    }
    if (lacks.some((hash) => !this.#lacks.includes(hash))) cluster.announce();
    this.#lacks = lacks;
  }

  /** Includes the texts that this broker never enforced: those that it skipped, and stages at other brokers. */
  async #storeInHistory(): Promise<void> {
    const { store, history } = this.#options;
    const enforced = this.#enforced;
    if (enforced === this.#passed) return;
    const hashes = await store.activatedTexts();
    for (const hash of hashes.filter((one) => !this.#stored.has(one))) {
      if (this.#isClosed) return;
      const bytes = await sharedText(store, hash);
      if (bytes !== undefined) await history.keep(bytes);
    }
    this.#stored = new Set(hashes);
    this.#passed = enforced;
  }

  async #drop(): Promise<void> {
    const { cluster, store } = this.#options;
    const passed = Math.min(this.#passed, ...cluster.peers().map((peer) => reportOf(peer).passed));
    if (passed === 0 || passed === this.#droppedBefore) return;
    const hashes = await store.textsBefore(passed);
    for (let at = 0; at < hashes.length && !this.#isClosed; at += DROP_BATCH_SIZE) {
      await store.dropTexts(hashes.slice(at, at + DROP_BATCH_SIZE), passed);
    }
    this.#droppedBefore = passed;
  }
}

function reportOf({ reports }: Peer): Report {
  return REPORT_SCHEMA.safeParse(reports[REPORT]).data ?? NO_REPORT;
}

/** Also resolves after a second, because a cluster that has closed polls no more. */
async function nextPoll(cluster: Cluster): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  using waiting = new DisposableStack();
  waiting.adopt(setTimeout(resolve, 1000), clearTimeout);
  waiting.use(cluster.watch(resolve));
  await promise;
}
