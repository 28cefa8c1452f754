/** Members of one cluster in this process, each with a state of its own, over a database in memory. */

import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Member, type MemberOptions } from '../../../broker/state/cluster/member/member.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { type Line, MemoryDatabase } from './memory-journal.ts';

export interface MemoryMember {
  readonly store: StateStore;
  readonly cluster: Member;
  readonly line: Line;
  /** Messages in its operational log. */
  readonly logged: readonly string[];
}

export class MemoryCluster {
  readonly database = new MemoryDatabase();
  readonly members = new Map<string, KeyObject>();
  readonly privateKeys = new Map<string, KeyObject>();
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-cluster-'));
  readonly #running = new Set<Member>();
  readonly #stores = new Set<StateStore>();

  constructor(origins: readonly string[] = ['a', 'b', 'c']) {
    for (const origin of origins) {
      const { publicKey, privateKey } = generateKeyPairSync('ed25519');
      this.members.set(origin, publicKey);
      this.privateKeys.set(origin, privateKey);
    }
  }

  /** The first origin creates the cluster from its store. To restart a stopped member, pass its `store`. */
  async start(origin: string, more: Partial<MemberOptions> & { journal?: Line } = {}): Promise<MemoryMember> {
    const { store = new StateStore(':memory:'), journal: line = this.database.connect() } = more;
    this.#stores.add(store);
    const logged: string[] = [];
    const cluster = await Member.open({
      name: 'test',
      origin,
      privateKey: this.privateKeys.get(origin)!,
      members: () => this.members,
      reviewMembershipChange: async () => undefined,
      reviewGapAcceptance: async () => undefined,
      acceptsLoss: () => false,
      scratchFile: join(this.#directory, `${this.#stores.size}-${encodeURIComponent(origin)}.db`),
      pollIntervalMs: 20,
      log: (_, message) => logged.push(message),
      ...more,
      store,
      journal: line,
    });
    this.#running.add(cluster);
    return { store, cluster, line, logged };
  }

  /** Starts all members in order and waits until they have discovered each other. */
  async startAll(more: Partial<Omit<MemberOptions, 'journal'>> = {}): Promise<MemoryMember[]> {
    const all: MemoryMember[] = [];
    for (const origin of this.members.keys()) all.push(await this.start(origin, more));
    for (const { cluster } of all) await cluster.catchUp();
    return all;
  }

  /** Leaves its store open. To simulate a crash, cut its line first. */
  async stop({ cluster }: MemoryMember): Promise<void> {
    if (this.#running.delete(cluster)) await cluster.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const cluster of this.#running) await cluster.close();
    for (const store of this.#stores) store.close();
    rmSync(this.#directory, { recursive: true });
  }
}

/** Resolves after the first database poll at which `holds` returns true. */
export async function once({ cluster }: Pick<MemoryMember, 'cluster'>, holds: () => boolean): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  using _ = cluster.watch(() => holds() && resolve());
  if (!holds()) await promise;
}
