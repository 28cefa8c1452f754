// @module-tag heavy

import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import type { Sequencer } from '../sequencer.ts';
import type { Commitment } from '../tlog/heads/commitment.ts';
import { verifyHeadProof } from '../tlog/heads/heads-map.ts';

let fixture: AuditLogFixture;
let log: Sequencer;
beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open();
});
afterEach(() => fixture.close());

const use = (count: number, subjects = 1) =>
  Promise.all(Array.from({ length: count }, (_, i) => log.append(draftOf(`w${i % subjects}`))));

async function provenSeq(commitment: Commitment, name = 'w0') {
  const { subject } = draftOf(name);
  return verifyHeadProof(commitment.root, subject, await log.heads.prove(commitment, subject))?.seq;
}

async function verified() {
  await log.publish();
  return await fixture.verify();
}

async function replace(path: string, bytes: Uint8Array) {
  await fixture.storage.remove(path);
  const file = await fixture.storage.create(path);
  await file.append(bytes);
  await file.close();
}

it("finds past audit log snapshots by time and proves a caller's latest entry in each, even after a restart", async () => {
  const made: Commitment[] = [];
  for (let i = 0; i < 6; i++) {
    await fixture.clock.advance(10);
    made.push(await log.heads.commit());
    await use(100);
  }
  for (let run = 0; run < 2; run++) {
    for (const [i, commitment] of made.entries()) {
      expect(await provenSeq(commitment)).toBe(i === 0 ? undefined : 100 * i - 1);
      expect(await log.heads.before(commitment.time)).toEqual(made[i - 1]);
      expect(await log.heads.atOrAfter(commitment.time)).toEqual(commitment);
    }
    expect(await log.heads.atOrAfter('2999-01-01T00:00:00.000Z')).toBeUndefined();
    await log.close();
    log = await fixture.open();
  }
});

it("the logged Merkle root over 2,000 callers' latest audit entries includes entries appended while it is being computed", async () => {
  await use(2000, 2000);
  const committed = Promise.all([log.heads.commit(), log.heads.commit()]);
  const uses: Promise<unknown>[] = [];
  while (log.heads.status.newest === undefined) {
    uses.push(use(200, 200));
    await nextTurn();
  }
  await Promise.all(uses);
  expect(await provenSeq((await committed)[0])).toBeGreaterThan(10);
  expect(await verified()).toMatchObject({ verdict: 'sound', commitments: { count: 1 } });
});

it("logs a Merkle root over each caller's latest audit entry periodically while idle, and promptly after the interval changes", async () => {
  log.heads.commitEvery(60_000);
  await fixture.clock.advance(60_000);
  await vi.waitFor(
    () => expect(log.heads.status.newest).toMatchObject({ leaf: 1, intervalMs: 60_000 }),
    30_000,
  );
  log.heads.commitEvery(600_000);
  await fixture.clock.advance(120_000);
  await vi.waitFor(
    () => expect(log.heads.status.newest).toMatchObject({ leaf: 2, intervalMs: 600_000 }),
    30_000,
  );
});

it("verification and proofs fail if a `log.heads` entry records an outdated Merkle root of callers' latest entries", async () => {
  await use(3);
  const { root, subjects, time } = await log.heads.commit();
  await use(1);
  const { leafIndex } = await log.append(
    draftOf('', { kind: 'log', subject: 'lastmile', operation: 'log.heads', detail: { root, subjects } }),
  );
  const report = await verified();
  expect([report.verdict, report.findings[0]]).toMatchObject(['changed', { kind: 'heads', leafIndex }]);
  await log.close();
  log = await fixture.open();
  await expect(
    provenSeq({ root, subjects, time, leaf: leafIndex, intervalMs: undefined }),
  ).rejects.toMatchObject({
    reason: 'AUDIT_INCONSISTENT',
  });
});

it.each(['damaged', 'different history'])(
  'ignores an invalid chain heads snapshot file at startup, with a warning (%s)',
  async (why) => {
    const other = new AuditLogFixture();
    await (await other.open()).append(draftOf('w0'));
    await other.close();
    await use(1);
    await log.close();
    const own = Buffer.from(await fixture.storage.read('heads/3')).toString();
    await replace(
      'heads/3',
      why === 'damaged' ? Buffer.from(own.replace('/w0', '/w1')) : await other.storage.read('heads/3'),
    );
    const warnings: string[] = [];
    log = await fixture.open({ onWarning: (_, error) => warnings.push(String(error)) });
    await use(1);
    expect(await provenSeq(await log.heads.commit())).toBe(1);
    expect(warnings).toEqual([expect.stringContaining(why)]);
    expect((await verified()).verdict).toBe('sound');
  },
);

it("saves each caller's latest audit entry to a snapshot file as the log grows, and recreates the file if none is left", async () => {
  await use(16_400);
  await log.publish();
  expect(await fixture.storage.list('heads')).toEqual(['16401']);
  await log.heads.history.removeBefore(20_000);
  await log.heads.history.headsAt(16_401);
  expect(await fixture.storage.list('heads')).toEqual(['16384']);
});

it("still proves which audit entry is a caller's latest after old entries are deleted, using a saved snapshot", async () => {
  await log.append(draftOf('early'));
  await use(300);
  const commitment = await log.heads.commit();
  await log.close();
  log = await fixture.open();
  await log.heads.history.saveSnapshotAt(256);
  await fixture.storage.remove('tile/entries/000');
  expect(await provenSeq(commitment, 'early')).toBe(0);
  expect((await verified()).commitments.count).toBe(1);
  await fixture.storage.remove('heads/256');
  expect((await verified()).findings).toContainEqual(expect.objectContaining({ kind: 'unchecked-heads' }));
});
