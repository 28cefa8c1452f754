// @module-tag heavy

/** Snapshots that are large, replaced, tampered with or signed by a removed member. */

import { randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { MemoryCluster, type MemoryMember, once } from '../../../../test/fakes/cluster/memory-cluster.ts';
import { publicKeyText } from '../../../server/cluster/member-key.ts';
import { portOf } from '../../sqlite/port.ts';
import { ActivationRows } from '../../tables/activation-rows.ts';
import { FreezeRows } from '../../tables/freeze-rows.ts';
import { MemberRows } from '../../tables/member-rows.ts';
import type { Position, Signed } from '../journal.ts';
import { Replica } from '../replica.ts';
import { Statements } from './statements.ts';

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;

beforeEach(async () => {
  all = new MemoryCluster(['a', 'b', 'c', 'd']);
  a = await all.start('a');
  b = await all.start('b');
  await portOf(FreezeRows, a.store).put({
    kind: 'key',
    subject: 'k',
    reason: 'drill',
    by: 'alice',
    since: 'now',
  });
});
afterEach(() => all[Symbol.asyncDispose]());

const stored = () => all.database.content.snapshot!;
const freezesOf = ({ store }: MemoryMember) => new FreezeRows(store).all();

/** A broker that becomes the leader publishes a snapshot. */
async function publish(): Promise<void> {
  const before = stored();
  // `b` leads meanwhile, and its snapshot could arrive last.
  b.line.putSnapshot = async () => undefined;
  await all.stop(a);
  a = await all.start('a', { store: a.store });
  await once(a, () => stored() !== before && stored().statement.origin === 'a');
}

function signedBy(origin: string, position: Position, time = Date.now()) {
  const statements = new Statements(origin, all.privateKeys.get(origin)!, () => all.members);
  const cluster = all.database.content.cluster!;
  const statement = statements.sign('snapshot', { cluster, position, sha256: '', time });
  return { version: position.version, statement, content: new Uint8Array() };
}

test('a snapshot holds neither the content nor the pages of deleted rows', async () => {
  const packed = randomBytes(2 ** 21);
  const texts = portOf(ActivationRows, a.store);
  await texts.propose({ hash: 'evicted', packed });
  for (let i = 0; i < 16; i++) await texts.propose({ hash: `p${i}`, packed: randomBytes(8) });
  await publish();
  const file = gunzipSync(stored().content);
  expect(file.includes(packed.subarray(-64))).toBe(false);
  expect(file.length).toBeLessThan(packed.length);
  expect(freezesOf(await all.start('c'))).toHaveLength(1);
});

describe('a joining broker', () => {
  test('reads the new snapshot if the one that it verified was replaced', async () => {
    const journal = all.database.connect();
    const { readSnapshot } = journal;
    let downloads = 0;
    journal.readSnapshot = async function* (statement: Signed) {
      if (++downloads === 1) await publish();
      yield* readSnapshot(statement);
    };
    expect(freezesOf(await all.start('c', { journal }))).toHaveLength(1);
    expect(downloads).toBeGreaterThan(1);
  });

  test('reads the new snapshot if the journal was pruned during the download', async () => {
    const journal = all.database.connect();
    const { readSnapshot } = journal;
    const { version } = stored();
    journal.readSnapshot = async function* (statement: Signed) {
      yield* readSnapshot(statement);
      if (all.database.content.base.version > version) return;
      await publish();
      await once(a, () => all.database.content.base.version > version);
    };
    expect(freezesOf(await all.start('c', { journal }))).toHaveLength(1);
  });

  test('stops reading after the signed length, and leaves no file', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'lastmile-snapshot-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const journal = all.database.connect();
    let pieces = 0;
    journal.readSnapshot = async function* () {
      while (++pieces < 100) yield stored().content;
    };
    const joining = all.start('c', { journal, scratchFile: join(directory, 'snapshot') });
    await expect(joining).rejects.toThrow('does not match the hash that a signed');
    expect([pieces, readdirSync(directory)]).toEqual([2, []]);
  });

  test('waits for as long as the leader is publishing a snapshot', async () => {
    const { putSnapshot } = a.line;
    const waited = Promise.withResolvers<void>();
    onTestFinished(() => waited.resolve());
    a.line.putSnapshot = async (upload) => {
      a.cluster.report('isUploading', () => true);
      await waited.promise;
      await putSnapshot(upload);
    };
    all.database.content.snapshot = undefined;
    await once(b, () => b.cluster.peers()[0]?.reports['isUploading'] === true);
    const journal = all.database.connect();
    const { poll } = journal;
    let polls = 0;
    journal.poll = (from) => {
      if (++polls === 4) waited.resolve();
      return poll(from);
    };
    const joining = all.start('c', { journal, snapshotWaitMs: 0 }).finally(waited.resolve);
    expect(freezesOf(await joining)).toHaveLength(1);
  });
});

test.each([
  ['claims a version that was not signed', () => ({ ...stored(), version: 2 ** 40 })],
  ['belongs to another history', () => signedBy('b', { version: 2 ** 40, root: '' })],
])('the leader replaces a snapshot that %s', async (_, forge) => {
  all.database.content.snapshot = forge();
  await once(a, () => stored().version <= all.database.head.version);
  expect(freezesOf(await all.start('c'))).toHaveLength(1);
});

test('the leader replaces a snapshot that is older than the journal', async () => {
  const old = stored();
  await publish();
  await once(a, () => all.database.content.base.version > old.version);
  all.database.content.snapshot = old;
  await once(a, () => stored().version >= all.database.content.base.version);
  expect(freezesOf(await all.start('c'))).toHaveLength(1);
});

describe("a removed member's snapshot", () => {
  const HOUR_AGO = Date.now() - 3_600_000;

  async function removeD(): Promise<void> {
    const listed = (origin: string) => ({ origin, publicKey: publicKeyText(all.privateKeys.get(origin)!) });
    const firstList = [...all.members.keys()].map(listed);
    const change = {
      action: 'remove',
      firstList,
      broker: 'a',
      by: 'alice',
      why: 'test',
      at: HOUR_AGO,
    } as const;
    await portOf(MemberRows, a.store).change({ ...change, ...listed('d') });
    const { version } = a.cluster;
    await once(a, () => stored().statement.origin === 'a' && stored().version >= version);
    await b.cluster.catchUp();
  }

  test('is reported and replaced, although it claims a higher version and an earlier time', async () => {
    await removeD();
    all.database.content.snapshot = signedBy('d', { version: 2 ** 40, root: '' }, 0);
    await once(a, () => stored().statement.origin === 'a');
    expect([...a.cluster.removedWriters.keys()]).toEqual(['d']);
  });

  test('raises no alert if it is from before the removal', async () => {
    all.database.content.snapshot = signedBy('d', all.database.head, HOUR_AGO - 1);
    for (const one of [a, b]) await one.cluster.catchUp();
    await removeD();
    expect([a.cluster.removedWriters.size, b.cluster.removedWriters.size]).toEqual([0, 0]);
  });

  test('lets nobody prune, and is refused by a joining broker whose list still names the signer', async () => {
    await removeD();
    for (const one of [a, b]) one.line.putSnapshot = async () => undefined;
    await portOf(ActivationRows, a.store).propose({ hash: 'later', packed: randomBytes(8) });
    const { head } = all.database;
    all.database.content.snapshot = signedBy('d', head);
    for (const one of [a, b]) {
      await once(one, () => one.cluster.peers().some(({ version }) => version === head.version));
      await one.cluster.catchUp();
      expect(new Replica(one.store).base.version).toBeLessThan(head.version);
    }
    const joining = all.start('c', { snapshotWaitMs: 0 });
    await expect(joining).rejects.toThrow('is from d, which a does not count as a member');
  });
});
