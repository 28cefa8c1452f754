// @module-tag heavy

/** Reverts the audit log of member `b`, and checks when the member notices. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { AgedLog } from '../../../test/fakes/audit/aged-log.ts';
import { draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { FakeStorage } from '../../../test/fakes/audit/fake-storage.ts';
import { ABSENCE } from '../../../test/fakes/cluster/absences.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { openAuditLog, type Sequencer } from '../../audit/sequencer.ts';
import { systemClock } from '../../audit/write/clock.ts';
import type { LogMark } from '../../common/log-mark.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { AbsenceRows } from '../../state/tables/absence-rows.ts';
import { MemberLog } from './member-log.ts';

const REVERTED = /data was reverted: .*`lastmile audit accept --reason '…'`/;
const HOUR_MS = 3_600_000;

let all: MemoryCluster;
let a: Host;
let b: Host;
let snapshot: FakeStorage;

class Host {
  readonly origin: string;
  readonly directory = mkdtempSync(join(tmpdir(), 'lastmile-member-log-'));
  readonly store = new StateStore(':memory:');
  aheadMs = 0;
  storage: FakeStorage;
  audit: Sequencer;
  log: MemberLog;
  member: MemoryMember;

  constructor(origin: string) {
    this.origin = origin;
  }

  async openLog(from: FakeStorage): Promise<void> {
    this.storage = from.copy();
    await this.audit?.close();
    const { storage, origin } = this;
    const clock = { ...systemClock, now: () => Date.now() + this.aheadMs };
    const limits = { publishIntervalMs: HOUR_MS };
    this.audit = await openAuditLog({ storage, origin, clock, limits, indexPath: ':memory:' });
    this.log = new MemberLog(this.audit, this.directory);
  }

  async start({ isCut = false } = {}): Promise<void> {
    const journal = Object.assign(all.database.connect(), { isCut });
    this.member = await all.start(this.origin, { store: this.store, ownLog: this.log, journal });
  }

  async use(count: number): Promise<void> {
    for (let i = 0; i < count; i++) await this.audit.append(draftOf('app'));
  }

  async revertTo(storage: FakeStorage): Promise<void> {
    await all.stop(this.member);
    await this.openLog(storage);
  }

  async accept(): Promise<void> {
    const detail = { ...(await this.log.openRevert()) };
    await this.audit.append({
      kind: 'log',
      subject: 'lastmile',
      operation: 'log.accept',
      decision: 'allow',
      detail,
    });
  }
}

const heartbeatOf = ({ origin }: Host) => all.database.content.heartbeats.get(origin);

async function poll({ member }: Host): Promise<void> {
  let count = 0;
  await once(member, () => ++count > 2);
}

async function tell(from: Host, to: Host): Promise<void> {
  const before = heartbeatOf(from);
  from.member.cluster.announce();
  await once(from.member, () => heartbeatOf(from) !== before);
  await poll(to);
}

beforeEach(async () => {
  all = new MemoryCluster(['a', 'b']);
  a = new Host('a');
  b = new Host('b');
  for (const host of [a, b]) {
    await host.openLog(new FakeStorage());
    await host.start();
  }
  await b.use(1);
  snapshot = b.storage.copy();
  await tell(b, a);
  await tell(a, b);
  await b.use(5);
  await tell(b, a);
});

afterEach(async () => {
  await all[Symbol.asyncDispose]();
  for (const { audit, directory } of [a, b]) {
    await audit.close();
    rmSync(directory, { recursive: true });
  }
});

describe('a reverted member', () => {
  test.each([
    ['is shorter', 0],
    ['has grown past the reported size', 9],
  ])('does not start if its log %s, even without the database afterwards', async (_, uses) => {
    await all.stop(a.member);
    all.database.content.heartbeats.delete('a');
    await b.revertTo(snapshot);
    await b.use(uses);
    await expect(b.start()).rejects.toThrow(REVERTED);
    await expect(b.start({ isCut: true })).rejects.toThrow(REVERTED);
    await expect(b.log.requireNoOpenRevert()).rejects.toThrow(REVERTED);
  });

  test('does not start if only a peer knows its heartbeat', async () => {
    await tell(a, b);
    await b.revertTo(snapshot);
    all.database.content.heartbeats.delete('b');
    await expect(b.start()).rejects.toThrow(REVERTED);
  });

  test('stops when the only peer that knows returns, although it has sent newer heartbeats', async () => {
    await portOf(AbsenceRows, a.store).age('', 0);
    await b.revertTo(snapshot);
    await all.stop(a.member);
    all.database.restore({ ...all.database.backup(), heartbeats: new Map() });
    await b.start();
    expect(b.member.cluster.isUncompared).toBe(true);
    await a.start();
    expect((await b.member.cluster.excluded).refusal.message).toMatch(REVERTED);
  });

  test('that starts cut off stops later, writes nothing, and dates the gap from the snapshot', async () => {
    await b.revertTo(snapshot);
    await portOf(AbsenceRows, a.store).begin(['b'], ABSENCE);
    const [{ entry: lastKept }] = await b.audit.reader.query({ kind: 'key-use', limit: 1 });
    const evidence = heartbeatOf(b);
    await b.start({ isCut: true });
    b.aheadMs = 1000;
    await b.use(9);
    b.member.line.isCut = false;
    expect((await b.member.cluster.excluded).refusal.message).toMatch(REVERTED);
    await all.stop(b.member);
    expect(b.member.cluster.viewAgeMs()).toBe(Number.POSITIVE_INFINITY);
    expect(heartbeatOf(b)).toBe(evidence);
    expect(b.member.cluster.unsentCount).toBe(0);
    await b.accept();
    expect(await b.audit.reader.history.gaps({})).toMatchObject([
      { cause: 'lost', interval: { since: lastKept.time } },
    ]);
  });

  test('rejoins as one that lost its state once the loss is accepted', async () => {
    await b.revertTo(snapshot);
    await portOf(AbsenceRows, a.store).begin(['b'], ABSENCE);
    await expect(b.start()).rejects.toThrow(REVERTED);
    b.aheadMs = 1000;
    await b.accept();
    await b.start({ isCut: true });
    expect(b.member.cluster.viewAgeMs()).toBe(Number.POSITIVE_INFINITY);
    b.member.line.isCut = false;
    await once(a.member, () => a.member.cluster.absences()[0].state !== 'open');
    expect(a.member.cluster.absences()).toMatchObject([{ state: 'lost' }]);
  });

  test.each([-HOUR_MS, HOUR_MS])(
    'notices a second revert after an acceptance dated %i ms off',
    async (aheadMs) => {
      await b.revertTo(snapshot);
      await expect(b.start()).rejects.toThrow(REVERTED);
      b.aheadMs = aheadMs;
      await b.accept();
      const accepted = b.storage.copy();
      await b.start();
      await b.use(3);
      await b.revertTo(accepted);
      await expect(b.start()).rejects.toThrow(REVERTED);
    },
  );

  test('starts once its complete log is back', async () => {
    const complete = b.storage.copy();
    await b.revertTo(snapshot);
    await expect(b.start()).rejects.toThrow(REVERTED);
    await b.openLog(complete);
    await b.start();
    expect(await b.log.openRevert()).toBeUndefined();
  });

  test('is noticed by a stored heartbeat without `durableRoot`, whose root omits the unpublished entries', async () => {
    const mark: LogMark = { beat: 1, time: Date.now(), log: { ...b.log.report(), durableRoot: undefined } };
    b.aheadMs = 1000;
    await b.revertTo(b.storage);
    expect(await b.log.refusalFor(mark)).toBeUndefined();
    expect((await b.log.refusalFor({ ...mark, log: { ...mark.log, root: 'another' } })).message).toMatch(
      REVERTED,
    );
    await b.openLog(snapshot);
    await b.use(9);
    expect((await b.log.refusalFor(mark)).message).toMatch(REVERTED);
  });
});

describe('an intact member', () => {
  test('is uncompared after a crash only until it reaches the database', async () => {
    b.member.line.isCut = true;
    await b.revertTo(b.storage);
    await b.start({ isCut: true });
    expect(b.member.cluster.isUncompared).toBe(true);
    b.member.line.isCut = false;
    await once(b.member, () => b.member.cluster.writeBlockedReason === undefined);
    expect(b.member.cluster.isUncompared).toBe(false);
  });

  test('ignores forged heartbeats of its own and of a peer', async () => {
    for (const host of [b, a]) {
      await all.stop(host.member);
      const signed = heartbeatOf(host);
      const body = Buffer.from(Buffer.from(signed.body).toString().replaceAll('"size":', '"size":9'));
      all.database.content.heartbeats.set(host.origin, { ...signed, body });
    }
    await b.start();
    expect(await b.log.openRevert()).toBeUndefined();
  });

  test('agrees with a heartbeat whose entries were pruned since', async () => {
    const aged = new AgedLog();
    const audit = await aged.begin();
    const root = await audit.reader.rootAt(7);
    await audit.retention.run();
    expect(audit.reader.prunedBefore).toBe(256);
    const mark = { beat: 1, time: 1, log: { size: 7, treeSize: 7, root, durableRoot: root } };
    expect(await new MemberLog(audit, b.directory).refusalFor(mark)).toBeUndefined();
    await aged.close();
  });

  test("ignores another cluster's saved marks, and names a damaged file", async () => {
    await b.log.saveMarks('other', new Map([['a', { beat: 1, time: 1, log: b.log.report() }]]));
    expect((await b.log.loadMarks('this')).size).toBe(0);
    writeFileSync(join(b.directory, 'log-marks.json'), '{');
    await expect(b.log.loadMarks('this')).rejects.toThrow('log-marks.json is damaged: delete it');
  });
});
