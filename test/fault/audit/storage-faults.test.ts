import { describe, expect, it } from 'vitest';
import { encodeBatch } from '../../../broker/audit/write/segment.ts';
import { FakeStorage } from '../../fakes/audit/fake-storage.ts';
import { Trial } from './harness.ts';

const isSegment = (path: string): boolean => path.startsWith('segments/');

describe('durability', () => {
  it('acknowledges appends only after the sync that covers them', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const log = await trial.open(storage);
    const { reached, release } = storage.holdSyncs();
    const answered: number[] = [];
    const appends = [1, 2, 3].map((i) => trial.append(log).then(() => answered.push(i)));
    await reached;
    // An append during the sync waits for the next sync.
    appends.push(trial.append(log).then(() => answered.push(4)));
    for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve));
    expect(answered).toEqual([]);
    expect(log.size).toBe(1);
    release();
    await Promise.all(appends);
    expect(answered).toEqual([1, 2, 3, 4]);
    await log.close();
    await trial.expectWhole(storage);
  });

  it('batches concurrent appends into one write and one sync', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const log = await trial.open(storage);
    const before = storage.steps.length;
    await trial.appendMany(log, 500);
    expect(storage.steps.slice(before).map(({ kind }) => kind)).toEqual(['append', 'sync']);
    await log.close();
  });

  it('stops writing to an audit log file whose fsync failed, and rewrites its entries to a new file', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const log = await trial.open(storage);
    let failed: string | undefined;
    storage.fault = ({ kind, path }) => {
      if (kind !== 'sync' || failed !== undefined) return undefined;
      failed = path;
      return 'refuse';
    };
    await trial.elapse(trial.appendMany(log, 5));
    expect(trial.acknowledged.size).toBe(5);
    const at = storage.steps.findLastIndex(({ kind, path }) => kind === 'sync' && path === failed);
    expect(
      storage.steps
        .slice(at + 1)
        .filter(({ path }) => path === failed)
        .map(({ kind }) => kind),
    ).toEqual(['close']);
    const after = storage.afterCrash('promised');
    const reopened = await trial.open(after);
    await reopened.publish();
    await trial.expectWhole(after);
  });

  it('rejects pending and new appends while writes keep failing, then recovers', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const log = await trial.open(storage);
    storage.fault = ({ path }) => (isSegment(path) ? 'refuse' : undefined);
    const started = trial.clock.now();
    await trial.elapse(trial.appendMany(log, 3));
    expect(trial.rejected).toEqual(['AUDIT_UNAVAILABLE', 'AUDIT_UNAVAILABLE', 'AUDIT_UNAVAILABLE']);
    expect(trial.clock.now() - started).toBeGreaterThanOrEqual(5000);
    expect(log.failure).toMatchObject({ reason: 'AUDIT_UNAVAILABLE' });
    await trial.append(log);
    expect(trial.rejected).toHaveLength(4);

    storage.fault = () => undefined;
    await trial.elapse(until(() => log.failure === undefined));
    await trial.append(log);
    expect(trial.acknowledged.size).toBe(1);
    await log.close();
    // The three unacknowledged entries are logged too: the log may over-report releases, but never under-report.
    expect(await trial.expectWhole(storage)).toHaveLength(6);
  });

  it('rejects pending appends when storage hangs', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const log = await trial.open(storage);
    const { release } = storage.holdSyncs();
    await trial.elapse(trial.append(log));
    expect(trial.rejected).toEqual(['AUDIT_UNAVAILABLE']);
    expect(log.failure?.message).toContain('its storage is not responding');
    release();
    await trial.elapse(until(() => log.failure === undefined));
    await log.close();
    await trial.expectWhole(storage);
  });

  it('stops on a full disk and resumes when space is freed', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const log = await trial.open(storage);
    await trial.appendMany(log, 20);
    await log.publish();
    storage.capacity = [...storage.files().values()].reduce((sum, bytes) => sum + bytes.length, 0) + 2000;
    while (trial.rejected.length === 0) await trial.elapse(trial.append(log));
    expect(log.failure).toMatchObject({ reason: 'AUDIT_UNAVAILABLE' });
    expect(trial.acknowledged.size).toBeGreaterThan(20);
    storage.capacity = Number.POSITIVE_INFINITY;
    await trial.elapse(until(() => log.failure === undefined));
    await trial.appendMany(log, 5);
    await log.close();
    await trial.expectWhole(storage);
  });

  it('opens on a full disk, reports AUDIT_UNAVAILABLE and loses no entry', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    await trial.appendMany(await trial.open(storage), 5);
    const full = storage.afterCrash('promised');
    full.capacity = 0;
    const log = await trial.elapse(trial.open(full));
    expect(log.failure).toMatchObject({ reason: 'AUDIT_UNAVAILABLE' });
    full.capacity = Number.POSITIVE_INFINITY;
    await trial.elapse(until(() => log.failure === undefined));
    await trial.append(log);
    await log.close();
    await trial.expectWhole(full);
  });

  it('on a nearly full disk, stops logging denied requests but still logs allowed operations', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    storage.capacity = 100_000;
    const log = await trial.open(storage, { reservedBytes: 200_000 });
    const refusal = trial.draft({ decision: 'deny', reason: 'POLICY_DENIED' });
    await expect(log.appendRefusal(refusal)).rejects.toMatchObject({ reason: 'AUDIT_UNAVAILABLE' });
    await trial.append(log);
    expect(trial.acknowledged.size).toBe(1);
    storage.capacity = 1_000_000;
    await log.publish();
    expect(await log.appendRefusal(refusal)).toEqual({ leafIndex: 2 });
    await log.close();
  });

  it('rejects appends once too many entries wait to be written to Merkle tiles, and recovers when those writes succeed', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const log = await trial.open(storage, { maxUnpublishedBytes: 2000 });
    storage.fault = ({ path }) => (path.startsWith('incoming/') ? 'refuse' : undefined);
    for (let i = 0; trial.rejected.length === 0 && i < 100; i++) await trial.elapse(trial.append(log));
    expect(trial.rejected).toEqual(['AUDIT_UNAVAILABLE']);
    expect(log.failure?.message).toContain('publishing fails');
    storage.fault = () => undefined;
    await trial.elapse(until(() => log.failure === undefined));
    await trial.elapse(trial.appendMany(log, 20));
    expect(trial.acknowledged.size).toBeGreaterThan(20);
    await trial.elapse(log.close());
    await trial.expectWhole(storage);
  });
});

describe('write-ahead segments of the audit log', () => {
  it('does not delete segments whose entries were appended while a checkpoint was being published', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    // Every batch begins a segment of its own.
    const log = await trial.open(storage, { segmentBytes: 1 });
    await trial.append(log);
    const publishing = log.publish();
    await trial.append(log);
    await trial.append(log);
    await trial.append(log);
    await publishing;
    expect(log.status).toMatchObject({ size: 5, treeSize: 2 });
    const crashed = storage.afterCrash('all');
    expect([...crashed.files().keys()].filter(isSegment)).toHaveLength(3);
    const again = await trial.open(crashed);
    await again.close();
    await trial.expectWhole(crashed);
  });
});

describe('a log without a signing key', () => {
  it('published entries survive a power loss after their write-ahead segments have been deleted', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const log = await trial.open(storage, { segmentBytes: 100 });
    log.setSigner(undefined);
    await trial.append(log);
    await trial.appendMany(log, 300);
    await trial.append(log);
    await log.publish();
    const crashed = storage.afterCrash('all');
    expect([...crashed.files().keys()].filter(isSegment)).toHaveLength(1);
    expect(crashed.files().has('checkpoint')).toBe(false);
    const again = await trial.open(crashed);
    expect(again.failure).toBeUndefined();
    await again.close();
    await trial.expectWhole(crashed);
  });
});

describe('consistency checks on open', () => {
  async function closedLog(trial: Trial, entries = 300): Promise<FakeStorage> {
    const storage = new FakeStorage();
    const log = await trial.open(storage);
    await trial.appendMany(log, entries);
    await log.close();
    return storage;
  }

  it.each([
    ['tree head', 'treehead'],
    ['last tile', 'tile/0/001.p/46'],
    ['last entry bundle', 'tile/entries/001.p/46'],
    ['upper tile', 'tile/1/000.p/1'],
  ])('recovers a missing %s if possible, and otherwise halts and names the file', async (_, path) => {
    const trial = new Trial();
    const storage = await closedLog(trial);
    const isRecoverable = path === 'treehead';
    storage.tamper(path, () => undefined);
    const log = await trial.open(storage);
    if (isRecoverable) {
      // The checkpoint is a signed copy of the tree head.
      expect(log.failure).toBeUndefined();
      await log.close();
      return;
    }
    expect(log.failure).toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
    await expect(log.append(trial.draft())).rejects.toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
    await expect(log.appendRefusal(trial.draft())).rejects.toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
    await expect(log.publish()).rejects.toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
    expect(log.status.failure).toContain(`${path} is missing`);
    const files = new Map(storage.files());
    await log.close();
    expect(storage.files()).toEqual(files);
  });

  it('a log shorter than its last signed checkpoint is inconsistent', async () => {
    const trial = new Trial();
    const storage = await closedLog(trial);
    const checkpoint = Buffer.from(storage.files().get('checkpoint')!);
    const short = new FakeStorage();
    const log = await trial.open(short);
    await log.append(trial.draft());
    await log.close();
    short.tamper('checkpoint', () => checkpoint);
    const reopened = await trial.open(short);
    expect(reopened.failure).toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
    expect(reopened.failure?.message).toContain('the log has 3 entries, but its last checkpoint covers 302');
  });

  it('a log that has forked from its checkpoint is inconsistent', async () => {
    const trial = new Trial();
    const signed = await closedLog(trial, 3);
    const checkpoint = Buffer.from(signed.files().get('checkpoint')!);
    // The same calls produce a different history, because the salts differ.
    const forked = await closedLog(new Trial(), 300);
    forked.tamper('checkpoint', () => checkpoint);
    expect((await trial.open(forked)).failure?.message).toContain(
      'is not consistent with its last checkpoint',
    );
  });

  it.each([
    ['checkpoint with another root', 'checkpoint', /^[A-Za-z0-9+/]{43}=$/m, `${'A'.repeat(43)}=`],
    ['checkpoint of another log', 'checkpoint', /^log\.example\.org\/fault$/m, 'log.example.org/other'],
    ['tree head of another tree', 'treehead', /^[A-Za-z0-9+/]{43}=$/m, `${'A'.repeat(43)}=`],
  ])('reports AUDIT_INCONSISTENT if the log directory holds a %s', async (_, path, found, put) => {
    const trial = new Trial();
    const storage = await closedLog(trial, 3);
    storage.tamper(path, (bytes) => Buffer.from(bytes.toString().replace(found, put)));
    expect((await trial.open(storage)).failure).toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
  });

  it('detects an altered entry in the newest entry bundle', async () => {
    const trial = new Trial();
    const storage = await closedLog(trial, 3);
    storage.tamper('tile/entries/000.p/5', (bytes) =>
      Buffer.from(bytes.toString('latin1').replace('mark-1', 'mark-9'), 'latin1'),
    );
    expect((await trial.open(storage)).failure?.message).toContain('is not the one that was logged');
  });

  it.each([1, 24, 60, 200])(
    'discards %d bytes of a partly written, unacknowledged batch after a crash, and records that in the audit log',
    async (length) => {
      const trial = new Trial();
      const storage = new FakeStorage();
      await trial.appendMany(await trial.open(storage), 5);
      const crashed = storage.afterCrash('promised');
      const [path] = [...crashed.files().keys()].filter(isSegment);
      const batch = encodeBatch(6, 1, [Buffer.alloc(300, 1)]).subarray(0, length);
      crashed.tamper(path!, (bytes) => Buffer.concat([bytes, batch]));
      const log = await trial.open(crashed);
      expect(log.failure).toBeUndefined();
      await trial.append(log);
      await log.close();
      const entries = await trial.expectWhole(crashed);
      expect(entries[6]).toMatchObject({
        operation: 'log.open',
        detail: { previous: 'crashed', tornBytes: length, recoveredEntries: 6, refusalCountsLost: true },
      });
    },
  );

  it('survives a second power loss while recovery is rewriting entries', async () => {
    for (const survival of ['torn', 'scattered'] as const) {
      const trial = new Trial();
      const first = new FakeStorage();
      const log = await trial.open(first);
      for (let batch = 0; batch < 4; batch++) await trial.appendMany(log, 2);
      const second = first.afterCrash('promised');
      second.fault = ({ kind }) => (kind === 'sync' ? 'crash-before' : undefined);
      await Promise.race([trial.open(second), second.crashed]);
      const third = second.afterCrash(survival);
      const again = await trial.open(third);
      expect(again.failure).toBeUndefined();
      await trial.append(again);
      await again.close();
      await trial.expectWhole(third);
    }
  });

  it('reports the audit log as damaged, instead of truncating it, if committed entries follow a corrupt byte', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const first = await trial.open(storage);
    await trial.append(first);
    await trial.append(first);
    const crashed = storage.afterCrash('promised');
    const [path] = [...crashed.files().keys()].filter(isSegment);
    crashed.tamper(path!, (bytes) => bytes.fill(0x20, 100, 101));
    expect((await trial.open(crashed)).failure?.message).toContain('damaged');
  });

  it('reports missing entries if a write-ahead segment is gone but a later one exists', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const log = await trial.open(storage, { segmentBytes: 100 });
    await trial.append(log);
    await trial.append(log);
    const crashed = storage.afterCrash('promised');
    const segments = [...crashed.files().keys()].filter(isSegment).sort();
    expect(segments.length).toBeGreaterThan(1);
    crashed.tamper(segments[0]!, () => undefined);
    expect((await trial.open(crashed)).failure?.message).toContain('are missing');
  });

  it('recovers a valid log after a crash between writing the Merkle tiles and updating the tree head', async () => {
    const trial = new Trial();
    const storage = new FakeStorage();
    const log = await trial.open(storage);
    await trial.appendMany(log, 300);
    storage.fault = ({ kind, path }) =>
      kind === 'rename' && path === 'treehead' ? 'crash-before' : undefined;
    await Promise.race([log.publish(), storage.crashed]);
    const crashed = storage.afterCrash('all');
    expect(crashed.files().has('tile/0/000')).toBe(true);
    expect(crashed.files().has('treehead')).toBe(false);
    const again = await trial.open(crashed);
    await again.close();
    await trial.expectWhole(crashed);
  });
});

async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await new Promise((resolve) => setImmediate(resolve));
}
