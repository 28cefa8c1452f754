import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { AuditLogFixture } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { MemoryDatabase } from '../../../test/fakes/cluster/memory-journal.ts';
import { oldReplica } from '../../../test/fakes/cluster/old-journal.ts';
import { ensureMemberKey } from './member-key.ts';
import { openMembership, requireOwnKey } from './membership.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-member-'));
afterAll(() => rmSync(directory, { recursive: true }));

test('creates the key that identifies a broker to its cluster once, with owner-only access, and never overwrites an existing file', async () => {
  const file = join(directory, 'once.key');
  expect(await ensureMemberKey(file)).toBe(await ensureMemberKey(file));
  expect(statSync(file).mode & 0o077).toBe(0);
  writeFileSync(file, 'a PIN');
  await expect(ensureMemberKey(file)).rejects.toThrow('does not contain an Ed25519 private key');
  await expect(ensureMemberKey(join(directory, 'no/such.key'))).rejects.toThrow('cannot be written');
});

test("rejects a broker's private key if it does not match that broker's public key in the cluster's member list", async () => {
  const key = join(directory, 'own.key');
  const [own, other] = [await ensureMemberKey(key), await ensureMemberKey(join(directory, 'other.key'))];
  const members = [
    { origin: 'a', publicKey: own },
    { origin: 'b', publicKey: other },
  ];
  expect((await requireOwnKey({ key, members }, 'a')).type).toBe('private');
  await expect(requireOwnKey({ key, members }, 'b')).rejects.toThrow(`whose public_key is ${own}`);
});

test('audits that it switches an old journal over', async () => {
  const key = join(directory, 'member.key');
  const members = [{ origin: 'a', publicKey: await ensureMemberKey(key) }];
  const fixture = new AuditLogFixture();
  onTestFinished(() => fixture.close());
  const audit = await fixture.open();
  const store = oldReplica();
  const { member } = await openMembership({
    config: { state: directory, audit: { origin: 'a' } },
    cluster: { name: 'test', key, members },
    connectJournal: () => new MemoryDatabase().connect(),
    store,
    audit,
    seenVersion: 0,
    log: () => undefined,
  });
  await member.catchUp();
  await member.close();
  const { entries } = await audit.reader.queries().page({ operation: 'cluster.switch-over' }, { limit: 9 });
  expect([entries.length, store.isSwitchedOver]).toEqual([1, true]);
});
