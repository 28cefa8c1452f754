/** The key components of several brokers, sharing fake tokens and an in-memory database. */

import type { Entry } from '../../../broker/audit/entry/entry-format.ts';
import type { VersionUse } from '../../../broker/audit/entry/version-use.ts';
import type { LogQueries } from '../../../broker/audit/query/queries.ts';
import { SharedKeys } from '../../../broker/keys/cluster/shared-keys.ts';
import { SharedUses } from '../../../broker/keys/cluster/shared-uses.ts';
import { KeyConsumers } from '../../../broker/keys/consumers/key-consumers.ts';
import { Destructions } from '../../../broker/keys/destruction/destructions.ts';
import { EncryptionCounter } from '../../../broker/keys/gcm-limits.ts';
import { KeyAdministration } from '../../../broker/keys/key-administration.ts';
import { KeyCatalog } from '../../../broker/keys/key-catalog.ts';
import { KeyLifecycle } from '../../../broker/keys/lifecycle/key-lifecycle.ts';
import { MinDecryptVersions } from '../../../broker/keys/lifecycle/min-decrypt-versions.ts';
import { TokenKeys } from '../../../broker/keys/token-keys.ts';
import { FormerMembers } from '../../../broker/server/cluster/former-members.ts';
import { openRotationComponents } from '../../../broker/server/wiring/rotation.ts';
import type { StateStore } from '../../../broker/state/sqlite/database.ts';
import { portOf } from '../../../broker/state/sqlite/port.ts';
import { AcceptedReadRows } from '../../../broker/state/tables/accepted-read-rows.ts';
import { ConsumerRows } from '../../../broker/state/tables/consumer-rows.ts';
import { DestructionRows } from '../../../broker/state/tables/destruction-rows.ts';
import { EncryptionRows } from '../../../broker/state/tables/encryption-rows.ts';
import { KeyRows } from '../../../broker/state/tables/key-rows.ts';
import { MinDecryptRows } from '../../../broker/state/tables/min-decrypt-rows.ts';
import { FakeClock } from '../audit/fake-clock.ts';
import { FakeLog } from '../audit/fake-log.ts';
import { logEvidenceOf } from '../audit/log-evidence.ts';
import { policyOf } from '../key-use/key-use-fixture.ts';
import { scheduleClock } from '../key-use/schedule-clock.ts';
import { FakeToken } from '../tokens/fake-token.ts';
import { MemoryCluster, type MemoryMember, once } from './memory-cluster.ts';

export type KeysBroker = Awaited<ReturnType<typeof openKeys>>;

export class KeysCluster {
  readonly members: MemoryCluster;
  readonly token = new FakeToken('one');
  /** Shared by all brokers. Rotations and destructions use real timers. */
  readonly clock = new FakeClock(Date.now());
  readonly #running = new Set<KeysBroker>();

  constructor(origins: readonly string[] = ['a', 'b']) {
    this.members = new MemoryCluster(origins);
  }

  /** To restart a stopped broker, pass its `store`. */
  async start(origin: string, more: Parameters<MemoryCluster['start']>[1] = {}): Promise<KeysBroker> {
    const broker = await openKeys(await this.members.start(origin, more), this);
    this.#running.add(broker);
    return broker;
  }

  /** Starts two brokers and waits until they can query each other. The first is the leader. */
  async two(): Promise<readonly [KeysBroker, KeysBroker]> {
    const both = [await this.start('a'), await this.start('b')] as const;
    for (const one of both)
      await once(one, () => one.cluster.peers().some(({ reports }) => 'keyQuestions' in reports));
    return both;
  }

  async stop(broker: KeysBroker): Promise<void> {
    if (this.#running.delete(broker)) await broker.opened.disposeAsync();
    await this.members.stop(broker);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const broker of this.#running) await this.stop(broker);
    await this.members[Symbol.asyncDispose]();
  }
}

/** Resolves when the broker has noticed. */
export async function cutOff(broker: MemoryMember, isCut = true): Promise<void> {
  broker.line.isCut = isCut;
  await once(broker, () => (broker.cluster.writeBlockedReason !== undefined) === isCut);
}

async function openKeys(member: MemoryMember, all: Pick<KeysCluster, 'token' | 'clock'>) {
  const { cluster } = member;
  const store: StateStore = member.store;
  const opened = new AsyncDisposableStack();
  const token = all.token.seenByAnother();
  const audit = new FakeLog();
  const log = (): void => undefined;
  const clock = scheduleClock(() => all.clock.now());
  /** The contents of its audit log, oldest first. */
  const ownLog = {
    uses: [] as VersionUse[],
    entries: [] as Partial<Entry>[],
    manifests: [] as Partial<Entry>[],
    gaps: [],
  };
  const reader = {
    origin: cluster.origin,
    get size() {
      return ownLog.entries.length;
    },
    history: { start: async () => ({}), gaps: async () => ownLog.gaps },
    queries: () => ({ page: async () => ({ entries: [] }) }),
    versionUses: async () => ownLog.uses,
    queryPage: async ({ kind, reason }: { readonly kind?: string; readonly reason?: string }) => ({
      entries: (kind === 'key-use' ? ownLog.entries : [])
        .filter((entry) => entry.reason === reason)
        .map((entry) => ({ entry: entry as Entry, leafIndex: 0, bytes: Buffer.of() }))
        .reverse(),
      continueBefore: undefined,
    }),
  };
  const catalog = await KeyCatalog.open(portOf(KeyRows, store));
  await catalog.share(cluster);
  const encryptions = new EncryptionCounter(portOf(EncryptionRows, store), log);
  const base = { cluster, catalog, audit, encryptions, clock, reader, log };
  const keys = new TokenKeys({ ...base, tokens: [token], origin: cluster.origin, onChange: log });
  opened.defer(() => keys.settled());
  const sharedKeys = opened.use(
    new SharedKeys({
      ...base,
      store,
      keys,
      pendingReservations: undefined,
      onProven: log,
      isAutoReplaced: () => true,
    }),
  );
  const consumers = await KeyConsumers.open({
    ...base,
    store: portOf(ConsumerRows, store),
    now: clock.now,
    after: (milliseconds, run) => all.clock.after(milliseconds, run),
  });
  const policy = { current: policyOf('version: 1\nrules: []'), follow: log };
  const manifests = {
    page: async () => ({ entries: ownLog.manifests.map((entry) => ({ entry })).reverse() }),
  } as unknown as LogQueries;
  const formerMembers = opened.use(
    new FormerMembers({
      cluster,
      store,
      reader: { queries: () => manifests },
      generation: () => ownLog.manifests.length,
    }),
  );
  const parts = {
    formerMembers,
    ...base,
    ...logEvidenceOf({ ...base, peerQueries: sharedKeys.peerQueries }),
    keys,
    sharedKeys,
    consumers,
    freezes: { isFrozen: () => false, isWorkloadFrozen: () => false },
    sharedUses: new SharedUses(sharedKeys.peerQueries, consumers, reader, formerMembers),
    lifecycle: new KeyLifecycle(catalog, keys, undefined, sharedKeys),
    administration: new KeyAdministration(catalog, keys, encryptions, 'lastmile/log', undefined, sharedKeys),
  };
  const { rotations, plans } = opened.use(
    await openRotationComponents({ ...parts, store, policy, generation: () => 0, enqueueNotification: log }),
  );
  const destructions = await Destructions.open({
    ...parts,
    store: portOf(DestructionRows, store),
    acceptedReads: portOf(AcceptedReadRows, store),
    terms: () => ({ destroyAfterMs: 7 * 86_400_000 }),
  });
  opened.defer(() => destructions.close());
  await keys.settled();
  return {
    ...parts,
    ...member,
    opened,
    token,
    ownLog,
    policy,
    rotations,
    plans,
    destructions,
    minDecrypt: await MinDecryptVersions.open(portOf(MinDecryptRows, store), catalog, cluster),
    states: (key: string) => catalog.versions(key).map(({ state }) => state),
    create: (key: string, algorithm = 'ES256') =>
      parts.administration.create({
        key,
        purpose: '',
        algorithms: [algorithm],
        tokens: [],
        modulusBits: 0,
        verify: '',
      }),
  };
}
