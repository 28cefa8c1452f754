import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { FakeClock } from '../../../test/fakes/audit/fake-clock.ts';
import { FakeStorage } from '../../../test/fakes/audit/fake-storage.ts';
import type { EntryDraft } from '../entry/entry.ts';
import type { AuditLimits } from '../options.ts';
import { openAuditLog, type Sequencer } from '../sequencer.ts';

const MALLORY = 'spiffe://example.org/mallory';
const refusal = (more: Partial<EntryDraft> = {}): EntryDraft => ({
  kind: 'key-use',
  subject: MALLORY,
  operation: 'sign',
  key: 'payments/jwt',
  decision: 'deny',
  reason: 'POLICY_DENIED',
  ...more,
});

let storage: FakeStorage;
let clock: FakeClock;
let log: Sequencer;

async function open(limits: Partial<AuditLimits> = {}): Promise<void> {
  log = await openAuditLog({ storage, clock, origin: 'log.example', indexPath: ':memory:', limits });
}

beforeEach(() => {
  storage = new FakeStorage();
  clock = new FakeClock();
});

afterEach(async () => {
  await log.close();
});

/** Closes the window and waits until its counts are durable. */
async function closeWindow(): Promise<void> {
  clock.advance(60_000);
  await log.append({ kind: 'log', subject: 'lastmile', operation: 'test', decision: 'allow' });
}

const counts = async () =>
  (await log.reader.query({ kind: 'refusals', limit: 1000 })).map(({ entry }) => entry);

describe("denials from outside a workload's networks", () => {
  const from = (address: string, more = {}) => log.appendRefusal(refusal({ peer: `${address}:1`, ...more }));
  beforeEach(async () => {
    await open({ quotaBytesPerHour: 4096 });
    log.worksFrom = (_workload, address) => address === '10.0.0.1';
  });

  it("are marked, and counted apart from the owner's and from another address's", async () => {
    for (const address of ['10.0.0.1', '192.0.2.1', '192.0.2.2']) {
      expect(await from(address)).toBeDefined();
      expect(await from(address)).toBeUndefined();
    }
    await closeWindow();
    const marks = (await counts()).map(({ subject, detail }) => `${subject} ${detail?.['wrongNetwork']}`);
    expect(marks.sort()).toEqual([`${MALLORY} outside`, `${MALLORY} outside`, `${MALLORY} undefined`]);
  });

  it.each(['Health.Check', 'Reflection.ServerReflectionInfo'])(
    "use none of the owner's quota with %s",
    async (operation) => {
      for (let i = 0; i < 50; i++) await from('192.0.2.1', { kind: 'method', operation, key: `key/${i}` });
      expect([log.isOverQuota(MALLORY), log.isOverQuota(MALLORY, '192.0.2.1:1')]).toEqual([false, true]);
    },
  );

  it("have their own quota, so that they cannot get the owner's connections closed", async () => {
    for (let i = 0; i < 50; i++) await from('192.0.2.1', { key: `key/${i}` });
    expect(log.size).toBeLessThan(25);
    expect(log.isOverQuota(MALLORY)).toBe(false);
    for (let i = 0; i < 50; i++) await from('10.0.0.1', { key: `key/${i}` });
    expect(log.isOverQuota(MALLORY)).toBe(true);
  });

  it('put only the addresses outside over the quota', async () => {
    const areOver = () => ['10.0.0.1:2', '192.0.2.1:2'].map((peer) => log.isOverQuota(MALLORY, peer));
    await from('192.0.2.1');
    expect(areOver()).toEqual([false, false]);
    for (let i = 0; i < 50; i++) await from('192.0.2.1', { key: `key/${i}` });
    expect(areOver()).toEqual([false, true]);
  });
});

describe('denial aggregation', () => {
  it('logs the first denial, counts repeats and logs the count when the window closes', async () => {
    await open();
    expect(await log.appendRefusal(refusal())).toEqual({ leafIndex: 1 });
    clock.advance(1000);
    for (let i = 0; i < 1000; i++) expect(await log.appendRefusal(refusal())).toBeUndefined();
    expect(log.size).toBe(2);
    expect(log.status.refusalsCounted).toBe(1000);
    await closeWindow();
    expect(await counts()).toMatchObject([
      {
        subject: MALLORY,
        operation: 'sign',
        key: 'payments/jwt',
        reason: 'POLICY_DENIED',
        decision: 'deny',
        detail: { count: 1000, first: 1, from: '2026-03-01T12:00:00.000Z', to: '2026-03-01T12:00:01.000Z' },
      },
    ]);
    expect(await log.appendRefusal(refusal())).toEqual({ leafIndex: log.size - 1 });
  });

  it.each([{ kindsPerSubject: 2 }, { quotaBytesPerHour: 1 }])(
    'audits one denied request for a canary (decoy) key per time window, even after the limit on denial entries %j is reached',
    async (limits) => {
      await open(limits);
      log.isCanary = (key) => key.startsWith('decoy/');
      for (const window of [1, 2]) {
        for (const key of ['a', 'b', 'c', 'd', `decoy/${window}`, 'decoy/more', `decoy/${window}`])
          await log.appendRefusal(refusal({ key }));
        await closeWindow();
      }
      const entries = (await log.reader.query({ workload: MALLORY, limit: 1000 })).map(({ entry }) => entry);
      expect(entries.map(({ key }) => key).filter((key) => key?.startsWith('decoy/'))).toEqual([
        'decoy/2',
        'decoy/1',
      ]);
      expect(entries.reduce((sum, { detail }) => sum + (detail?.count ?? 1), 0)).toBe(14);
    },
  );

  it.each(['plain', 'decoy'])(
    'once a caller has too many distinct denials, a new one is only counted and refers to no earlier audit entry (key: %s)',
    async (key) => {
      await open({ kindsPerSubject: 1 });
      log.isCanary = (name) => name === 'decoy';
      await log.appendRefusal(refusal());
      const counted: unknown[] = [];
      await log.appendRefusal(refusal({ key }), (first) => counted.push(first));
      expect(counted).toEqual([undefined]);
    },
  );

  it('aggregates separately by subject, key, operation and reason', async () => {
    await open();
    const kinds = [
      refusal(),
      refusal({ key: 'other' }),
      refusal({ operation: 'mac' }),
      refusal({ reason: 'RATE_LIMITED' }),
      refusal({ subject: 'spiffe://example.org/b' }),
    ];
    for (const kind of kinds) expect(await log.appendRefusal(kind)).toBeDefined();
  });

  it('logs and counts identical denials separately for each credential of a workload, so that a stolen one stays visible', async () => {
    await open();
    for (const credential of ['own', 'stolen', 'own', 'stolen'])
      await log.appendRefusal(refusal({ credential }));
    await closeWindow();
    for (const credential of ['own', 'stolen']) {
      const found = await log.reader.query({ credential });
      expect(found.map(({ entry }) => [entry.kind, entry.detail?.count])).toEqual([
        ['refusals', 1],
        ['key-use', undefined],
      ]);
    }
  });

  it("counts a caller's repeated denials separately for only a limited number of its credentials, and keeps the total exact", async () => {
    await open();
    for (let i = 0; i < 200; i++) {
      const credential = `certificate-${i % 100}`;
      for (const key of ['one', 'other']) await log.appendRefusal(refusal({ key, credential }));
    }
    expect(log.size).toBe(1 + 2 + 4);
    await closeWindow();
    const told = (await counts()).map(({ credential, detail }) => [credential, detail?.count]);
    expect(told.filter(([credential]) => credential !== undefined)).toHaveLength(4);
    expect(told.reduce((sum, [, count]) => sum + Number(count), 0)).toBe(400 - 2 - 4);
  });

  it('writes a separate audit entry for the first denial from each TPM, up to a limit per caller', async () => {
    await open();
    const deny = (ek: string, digest: string) =>
      log.appendRefusal(
        refusal({ attested: { evidence: [{ strength: 'hardware-signed', claims: { ek }, digest }] } }),
      );
    for (const digest of ['first quote', 'second quote']) for (const ek of ['a', 'b']) await deny(ek, digest);
    expect(log.size).toBe(1 + 2);
    for (let i = 0; i < 20; i++) await deny(`other-${i}`, 'quote');
    expect(log.size).toBe(1 + 1 + 4);
  });

  it("does not acknowledge a repeated denial until the first one's audit entry is durable", async () => {
    await open();
    const { reached, release } = storage.holdSyncs();
    const answered: string[] = [];
    const both = Promise.all([
      log.appendRefusal(refusal()).then(() => answered.push('first')),
      log.appendRefusal(refusal()).then(() => answered.push('repeat')),
    ]);
    await reached;
    expect(answered).toEqual([]);
    release();
    await both;
    expect(answered.sort()).toEqual(['first', 'repeat']);
  });

  it("limits the audit log space used by one caller's denials for thousands of key names, and still logs other callers' denials", async () => {
    await open({ quotaBytesPerHour: 20_000, kindsPerSubject: 1_000_000 });
    for (let i = 0; i < 2000; i++) await log.appendRefusal(refusal({ key: `guess-${i}` }));
    expect(log.isOverQuota(MALLORY)).toBe(true);
    expect(log.isOverQuota('spiffe://example.org/alice')).toBe(false);
    const logged = log.size - 1;
    expect(logged).toBeLessThan(100);
    expect(await log.appendRefusal(refusal({ subject: 'spiffe://example.org/alice' }))).toBeDefined();
    await closeWindow();
    const [{ operation, detail } = {}] = await counts();
    expect([operation, detail?.count]).toEqual(['*', 2000 - logged]);
    clock.advance(3_600_000);
    expect(log.isOverQuota(MALLORY)).toBe(false);
    expect(await log.appendRefusal(refusal({ key: 'later' }))).toBeDefined();
  });

  it("audits only a total count of a caller's further denials once that caller has caused too many different kinds of denial", async () => {
    await open({ kindsPerSubject: 10 });
    for (let i = 0; i < 50; i++) await log.appendRefusal(refusal({ key: `guess-${i}` }));
    // Ten kinds, plus the first denial of the catch-all.
    expect(log.size).toBe(1 + 11);
    await closeWindow();
    expect((await counts()).map(({ operation, detail }) => [operation, detail?.count])).toEqual([['*', 39]]);
  });

  it("returns AUDIT_UNAVAILABLE for a new caller's denial while too many callers are tracked, until their counts expire", async () => {
    await open({ maxSubjects: 2 });
    for (const name of ['a', 'b']) await log.appendRefusal(refusal({ subject: name }));
    await expect(log.appendRefusal(refusal({ subject: 'c' }))).rejects.toMatchObject({
      reason: 'AUDIT_UNAVAILABLE',
    });
    clock.advance(60_000);
    clock.advance(3_600_000);
    expect(await log.appendRefusal(refusal({ subject: 'c' }))).toBeDefined();
  });

  it('fails with AUDIT_UNAVAILABLE if a denial cannot be audited, and gives the next identical denial its own entry', async () => {
    await open({ writeTimeoutMs: 20 });
    storage.fault = ({ path }) => (path.startsWith('segments/') ? 'refuse' : undefined);
    const first = expect(log.appendRefusal(refusal())).rejects.toMatchObject({ reason: 'AUDIT_UNAVAILABLE' });
    for (let i = 0; i < 30; i++) {
      await new Promise((resolve) => setImmediate(resolve));
      clock.advance(1);
    }
    await first;
    storage.fault = () => undefined;
    while (log.failure !== undefined) {
      await new Promise((resolve) => setImmediate(resolve));
      clock.advance(1);
    }
    expect(await log.appendRefusal(refusal())).toBeDefined();
  });

  it('flushes pending counts on close and reports their loss after a crash', async () => {
    await open();
    for (let i = 0; i < 5; i++) await log.appendRefusal(refusal());
    await log.close();
    await open();
    expect((await counts())[0]?.detail?.count).toBe(4);
    for (let i = 0; i < 5; i++) await log.appendRefusal(refusal());
    storage = storage.afterCrash('promised');
    await open();
    const [newest] = await log.reader.query({ kind: 'log' });
    expect(newest?.entry.detail).toMatchObject({ previous: 'crashed', refusalCountsLost: true });
  });
});
