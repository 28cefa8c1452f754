// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { AgedLog, DAY_MS, signatureDraft } from '../../../test/fakes/audit/aged-log.ts';
import { draftOf, ORIGIN } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { FakeStorage } from '../../../test/fakes/audit/fake-storage.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { outstandingOf } from '../../keys/consumers/outstanding-ciphertexts.ts';
import { scanLastActivation } from '../../server/policy/activations.ts';
import { StateDifferences } from '../../server/recovery/differences.ts';
import { replayState } from '../../server/recovery/state-replay.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { FreezeRows } from '../../state/tables/freeze-rows.ts';
import type { EntryDraft } from '../entry/entry.ts';
import { fsck } from '../fsck/fsck.ts';
import type { Sequencer } from '../sequencer.ts';
import { parseVerifierKey } from '../tlog/note.ts';
import { parseTlogProof, verifyTlogProof } from '../tlog/tlog-proof.ts';
import { verifyLog } from '../tlog/verify/verify-log.ts';
import { EvidenceStore } from '../write/evidence-store.ts';
import { filesIn } from '../write/storage.ts';
import { Archive } from './archive.ts';
import { restoreArchived } from './restore.ts';

const FIRST = '0000000000000000/tile/entries/000';
const renamed = (bytes: Buffer) => Buffer.from(bytes.toString('latin1').replace('/old', '/odd'), 'latin1');

let aged: AgedLog;
beforeEach(() => {
  aged = new AgedLog();
});
afterEach(() => aged.close());

const verify = () => verifyLog({ ...filesIn(aged.storage), verifierKeys: [aged.firstSigner.verifierKey] });

async function pruned(...early: EntryDraft[]): Promise<Sequencer> {
  const log = await aged.begin(...early);
  await log.retention.run();
  expect([log.retention.obstacle?.reason, log.reader.prunedBefore]).toEqual([undefined, 256]);
  return log;
}

/** Reopens the log with an empty archive. The in-memory index is lost too. */
async function withoutArchive(log: Sequencer): Promise<Sequencer> {
  await log.close();
  aged.archive = new FakeStorage();
  return await aged.reopen();
}

describe('a pruned log', () => {
  it("no longer contains the pruned entries, and still passes verification with the log's original public key", async () => {
    const log = await withoutArchive(await pruned(draftOf('a', { peer: '192.0.2.77:1' })));
    await log.append(signatureDraft('old', 'again'));
    await log.heads.commit();
    await log.publish();
    expect(
      [...aged.storage.files()].filter(([, bytes]) => bytes.includes('192.0.2.77')).map(([path]) => path),
    ).toEqual([]);
    expect(await verify()).toMatchObject({ verdict: 'sound', prunedBefore: 256, commitments: { count: 1 } });
  });

  it('leaves no copy of a pruned audit entry in any file, including the write-ahead log of an idle broker', async () => {
    await pruned(draftOf('a', { peer: '192.0.2.77:1' }));
    expect([...aged.storage.files().values()].some((bytes) => bytes.includes('192.0.2.77'))).toBe(false);
  });

  it('reads an entry from the archive, and without it still proves that the entry existed', async () => {
    let log = await pruned();
    const entry = (await log.reader.getEntry(7))!;
    aged.archive.tamper(FIRST, renamed);
    await expect(log.reader.getEntry(7)).rejects.toThrow(/of the archive does not hold/);
    log = await withoutArchive(log);
    await expect(log.reader.getEntry(7)).rejects.toMatchObject({ reason: 'CONFLICT' });
    const receipt = parseTlogProof((await log.reader.getReceipt(7))!);
    expect(() => verifyTlogProof(receipt, entry, [parseVerifierKey(aged.signer.verifierKey)])).not.toThrow();
  });

  it("keeps the list of log signing keys, the active policy's hash and the key use counts after being pruned twice", async () => {
    let log = await pruned({
      kind: 'policy',
      subject: 'lastmile',
      operation: 'activate',
      decision: 'allow',
      detail: { after: 'sha256:1' },
    });
    await aged.age(log);
    const uses = await log.reader.versionUses('payments/jwt');
    await log.retention.run();
    log = await withoutArchive(log);
    expect(await log.reader.versionUses('payments/jwt')).toEqual(uses);
    expect(await log.reader.loadKeyLists()).toHaveLength(1);
    expect(await scanLastActivation(log.reader)).toMatchObject({ hash: 'sha256:1' });
    expect(await log.reader.queries().count({ kind: 'key-use' }, [])).toMatchObject({
      total: 1,
      prunedBefore: 512,
    });
  });

  it('keeps the audit entry that records a witness contradicting the log', async () => {
    const rejectionReason = { kind: 'log', operation: 'log.witnesses', decision: 'deny' } as const;
    const log = await pruned({ ...rejectionReason, subject: 'lastmile' });
    expect(await log.reader.query(rejectionReason)).toHaveLength(1);
  });

  it('counts ciphertexts whose audit entries were pruned as still depending on their key version until they are re-encrypted', async () => {
    const ciphertext = (sha256: string) => ({ kind: 'ciphertext', bytes: 9, sha256 }) as const;
    const made = (digest: string) =>
      draftOf('a', { operation: 'encrypt', version: 1, output: ciphertext(digest) });
    const log = await pruned(made('AAAAAAAA'), made('BBBBBBBB'), made('CCCCCCCC'));
    await log.append(made('DDDDDDDD'));
    for (const digest of ['AAAAAAAA', 'AAAAAAAA', 'DDDDDDDD'])
      await log.append({
        ...made('EEEEEEEE'),
        operation: 're-encrypt',
        version: 2,
        input: ciphertext(digest),
        inputs: { pinned: 1 },
      });
    const version = {
      name: 'payments/jwt',
      version: 1,
      purpose: 'encrypt',
      spec: { type: 'aes', bytes: 32 },
    } as const;
    const { signal } = new AbortController();
    expect((await outstandingOf(log.reader, { ...version, provenance: 'generated' }, signal)).total).toBe(2);
    expect((await outstandingOf(log.reader, { ...version, provenance: 'imported' }, signal)).total).toBe(3);
  });

  it('verification reports the audit log as incomplete if no signed checkpoint covers the entry that records the pruning', async () => {
    const log = await aged.begin();
    const checkpoint = aged.storage.files().get('checkpoint');
    await log.retention.run();
    aged.storage.tamper('checkpoint', () => checkpoint);
    expect(await verify()).toMatchObject({ verdict: 'incomplete', prunedBefore: 0 });
  });

  it('fails to open if the saved key use counts of the pruned entries were tampered with', async () => {
    await (await pruned()).close();
    aged.storage.tamper('pruned', (bytes) => Buffer.from(String(bytes).replace('"uses":254', '"uses":1')));
    expect((await aged.reopen()).failure?.message).toMatch(/not the one that entry 257 records/);
  });
});

describe('state recovery and pruning', () => {
  const freeze: EntryDraft = {
    kind: 'freeze',
    subject: 'spiffe://example.org/admin',
    operation: 'Admin.Freeze',
    decision: 'allow',
    performed: 'yes',
    detail: { what: 'key', whom: 'payments/jwt', why: 'stolen' },
  };
  async function replay(audit: Sequencer, store = new StateStore(':memory:')) {
    const differences = new StateDifferences();
    await replayState({ store, audit, differences, labels: new Map() });
    return { store, differences, freezes: new FreezeRows(store).all().length };
  }

  it('replays pruned freezes from the archive into an older state database, and fails if the archive is missing', async () => {
    const log = await pruned(freeze);
    expect((await replay(log)).freezes).toBe(1);
    await expect(replay(await withoutArchive(log))).rejects.toThrow(
      /restrictions in them cannot be recovered/,
    );
  });

  it('replays the whole audit log if the state database was built from a different log of the same length', async () => {
    const other = await new AgedLog().begin();
    const { store } = await replay(other);
    expect((await replay(other, store)).differences.hasDivergedFromLog).toBe(false);
    expect(await replay(await aged.begin(freeze), store)).toMatchObject({
      freezes: 1,
      differences: { hasDivergedFromLog: true },
    });
  });

  it('replays archived entries if the state database was built from a different log, and warns if the archive is missing', async () => {
    const other = await new AgedLog().begin();
    const log = await pruned(freeze);
    expect((await replay(log, (await replay(other)).store)).freezes).toBe(1);
    const { differences } = await replay(await withoutArchive(log), (await replay(other)).store);
    expect(warningsOf(differences.alarms()).join()).toContain('entries before 256');
    await expectAlarm('state-replay-incomplete', differences.alarms());
  });
});

it.each<[string, (log: Sequencer) => unknown, RegExp]>([
  ['are too recent', () => aged.clock.jump(-3 * DAY_MS), /^$/],
  ['are dated a little ahead', () => aged.clock.jump(-13 * DAY_MS), /^$/],
  ['are dated far ahead', () => aged.clock.jump(-30 * DAY_MS), /entry 0 is dated .* blocks archiving/],
  [
    'are old only through unseen time',
    (log) =>
      log.retention.start(
        async () => ({}),
        () => aged.clock.now() - 3 * DAY_MS,
      ),
    /^$/,
  ],
  ['are dated far in the future', () => aged.clock.jump(-400 * DAY_MS), /entry 0 is dated/],
  [
    'a sink still needs',
    (log) => log.retention.start(async () => ({ 'a sink': 255 })),
    /a sink needs the entries from 255 on/,
  ],
  ['were tampered with', () => aged.storage.tamper('tile/entries/000', renamed), /does not hold the entries/],
  ['no signed pruning record can cover', (log) => log.setSigner(undefined), /not signed/],
  [
    "would be archived in another log's archive",
    () => new Archive(aged.archive).claim('other', () => undefined),
    /belongs to other/,
  ],
  [
    'would be archived in the log directory itself',
    (log) => log.retention.configure({ keepMs: 0, archive: aged.storage }),
    /directory of a log/,
  ],
  [
    'would replace other archived entries',
    async () => {
      const archive = new Archive(aged.archive);
      await archive.claim(ORIGIN, () => undefined);
      await archive.put(FIRST, Buffer.from('of a history that was lost'));
    },
    /differs from the log's/,
  ],
])('does not prune entries that %s', async (_, prepare, obstacle) => {
  const log = await aged.begin();
  await prepare(log);
  await log.retention.run();
  expect(log.retention.obstacle?.reason ?? '').toMatch(obstacle);
  expect([log.reader.prunedBefore, aged.storage.files().has('tile/entries/000')]).toEqual([0, true]);
});

it.each([
  ['warns if a later entry is due', [-10, 2, -10], /entry \d+ is dated .* blocks archiving/],
  ['is silent if only earlier entries are due', [-10, 2, 0], /^$/],
  ['is silent if misdated entries end the bundle', [-10, 2, 2], /^$/],
])('with an entry dated two days ahead, %s', async (_, daysFromNow, obstacle) => {
  const now = aged.clock.now() + 10 * DAY_MS;
  const setClock = (days: number) => aged.clock.jump(now + days * DAY_MS - aged.clock.now());
  const log = await aged.reopen();
  for (const days of daysFromNow) {
    setClock(days);
    await Promise.all(Array.from({ length: 100 }, () => log.append(draftOf('app'))));
  }
  setClock(0);
  await log.publish();
  await log.retention.run();
  expect(log.retention.obstacle?.reason ?? '').toMatch(obstacle);
  expect(log.reader.prunedBefore).toBe(0);
});

it('stops pruning if a previously used archive directory is empty, because its volume may not be mounted', async () => {
  const log = await withoutArchive(await pruned());
  await aged.age(log);
  await log.retention.run();
  expect([log.reader.prunedBefore, aged.archive.files().size]).toEqual([256, 0]);
  expect(log.retention.obstacle?.reason).toContain('mounted');
});

it('archives attestation evidence with its audit entry, and stores it again if it is presented on a later day', async () => {
  onTestFinished(() => void vi.useRealTimers());
  const log = await aged.begin();
  const evidence = new EvidenceStore(aged.storage, log);
  const show = () => {
    vi.setSystemTime(aged.clock.now());
    return evidence.keep('spiffe://example.org/a', 'oidc', Buffer.from('{"email":"erika@example.org"}'));
  };
  const days = async (storage: FakeStorage) =>
    (await storage.list('evidence')).map((name) => name.slice(5, 10));
  await show();
  aged.clock.jump(10 * DAY_MS);
  await log.retention.run();
  expect(await days(aged.storage)).toEqual(['03-11']);
  await aged.age(log);
  await show();
  await log.retention.run();
  expect([await days(aged.archive), await days(aged.storage)]).toEqual([['03-11'], ['03-31']]);
  expect((await fsck(aged.storage)).verdict).toBe('sound');
});

describe('restoreArchived', () => {
  beforeEach(async () => {
    const log = await pruned();
    await aged.age(log);
    await log.retention.run();
    await log.close();
  });
  const restore = (since?: string) => restoreArchived(aged.storage, new Archive(aged.archive), since);

  it('restores back to the requested date and leaves a valid log', async () => {
    expect(await restore('2026-03-05')).toEqual({ entries: 256, prunedBefore: 256, isComplete: true });
    expect(await verify()).toMatchObject({ verdict: 'sound', prunedBefore: 256 });
    await restore();
    expect(await verify()).toMatchObject({ verdict: 'sound', prunedBefore: 0 });
  });

  it('restores all archived audit entries a second time after the log was pruned again', async () => {
    await restore();
    const log = await aged.reopen();
    await aged.age(log);
    await log.retention.run();
    await log.close();
    expect(await restore()).toEqual({ entries: 768, prunedBefore: 0, isComplete: true });
  });

  it.each(['pruned', 'heads/256'])(
    'fsck reports an archive segment without %s as incomplete',
    async (name) => {
      const verdict = async () => (await fsck(aged.storage, new Archive(aged.archive))).verdict;
      expect(await verdict()).toBe('sound');
      aged.archive.tamper(`0000000000000256/${name}`, () => undefined);
      expect(await verdict()).toBe('incomplete');
    },
  );

  it('reports the restore of archived audit entries as incomplete if a segment of the archive lacks its `seal` file', async () => {
    aged.archive.tamper('0000000000000000/seal', () => undefined);
    expect(await restore()).toEqual({ entries: 256, prunedBefore: 256, isComplete: false });
  });

  it('rejects archived entries that do not match the Merkle tree', async () => {
    aged.archive.tamper(FIRST, renamed);
    await expect(restore()).rejects.toThrow(FIRST);
    expect((await verify()).verdict).toBe('sound');
  });
});
