/** Measures how the policy text in a cluster's snapshot grows with the number of policy changes. */

import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { compressPolicy } from '../../broker/server/policy/cluster/policy-compression.ts';
import { PolicyTexts, type PolicyTextsOptions } from '../../broker/server/policy/cluster/policy-texts.ts';
import { policyHash } from '../../broker/server/policy/history.ts';
import { StateStore } from '../../broker/state/sqlite/database.ts';
import { portOf } from '../../broker/state/sqlite/port.ts';
import { ActivationRows } from '../../broker/state/tables/activation-rows.ts';
import { MemoryCluster, type MemoryMember, once } from '../../test/fakes/cluster/memory-cluster.ts';
import { OPERATOR, signing } from '../../test/fakes/cluster/policy-cluster.ts';
import type { Row } from '../targets.ts';

/** The snapshot is taken when the leader has only the active text left, or after this long. */
const SETTLE_MS = 300_000;
const BATCH_SIZE = 30;

/** Runs three members in this process, with the database and their histories in memory. They store the policies, but do not compile them. */
export async function policyHistoryRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-bench-'));
  stack.defer(() => rmSync(directory, { recursive: true }));
  const all = stack.use(new MemoryCluster());
  const members = await all.startAll();
  const [leader] = members;
  if (leader === undefined) throw new Error('the cluster has no member');
  for (const { cluster, store } of members) {
    const history = memoryHistory();
    const options = { cluster, store: portOf(ActivationRows, store), history, log: () => undefined };
    const texts = stack.use(new PolicyTexts(options));
    stack.use(cluster.watch(() => texts.noteEnforced(new ActivationRows(store).number())));
  }
  const snapshotAfter = async (changes: number) => {
    const rows = new ActivationRows(leader.store);
    while (rows.number() < changes) {
      signal.throwIfAborted();
      await activateBatch(leader, rows.number() + 1);
    }
    const until = performance.now() + SETTLE_MS;
    await once(leader, () => rows.activatedTexts().length === 1 || performance.now() > until);
    // The leader replaces a missing snapshot at once.
    all.database.content.snapshot = undefined;
    await once(leader, () => all.database.content.snapshot !== undefined);
    return sizesOf(all, join(directory, `snapshot-${changes}.db`));
  };
  const few = await snapshotAfter(30);
  const many = await snapshotAfter(3000);
  return [
    { measure: 'snapshot_policy_bytes_30', value: few.textBytes, unit: 'bytes' },
    { measure: 'snapshot_policy_bytes_3000', value: many.textBytes, unit: 'bytes' },
    { measure: 'snapshot_policy_3000_vs_30', value: many.textBytes / few.textBytes, unit: '1' },
    { measure: 'snapshot_bytes_30', value: few.bytes, unit: 'bytes' },
    { measure: 'snapshot_bytes_3000', value: many.bytes, unit: 'bytes' },
  ];
}

function memoryHistory(): PolicyTextsOptions['history'] {
  const texts = new Map<string, Uint8Array>();
  return {
    read: async (hash) => texts.get(hash),
    keep: async (bytes) => {
      const hash = policyHash(bytes);
      texts.set(hash, bytes);
      return hash;
    },
  };
}

async function activateBatch({ cluster, store }: MemoryMember, first: number): Promise<void> {
  const policies = Array.from({ length: BATCH_SIZE }, (_, i) => Buffer.from(signing([`key-${first + i}`])));
  const texts = await Promise.all(policies.map(compressPolicy));
  const told = { by: OPERATOR, why: '', origin: cluster.origin, differences: [], furtherDifferences: 0 };
  const changes = texts.map((text, i) => {
    const inForce = { ...told, id: randomUUID(), hash: text.hash, before: '', way: 'at-once' } as const;
    return portOf(ActivationRows, store).change({ number: first + i, inForce }, text);
  });
  if ((await Promise.all(changes)).includes(false)) throw new Error('a policy change was refused');
}

function sizesOf({ database }: MemoryCluster, file: string): { textBytes: number; bytes: number } {
  const content = database.content.snapshot?.content ?? new Uint8Array();
  writeFileSync(file, gunzipSync(content));
  const snapshot = new StateStore(file);
  const row = snapshot.sql('SELECT sum(length(packed)) AS bytes FROM policy_text').get();
  snapshot.close();
  return { textBytes: Number(row?.['bytes']), bytes: content.length };
}
