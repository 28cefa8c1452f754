// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { AuditLogFixture } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { type KeysBroker, KeysCluster } from '../../../test/fakes/cluster/keys-cluster.ts';
import { once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { formerReadGaps } from '../cluster/former-uses.ts';

const DAY = 86_400_000;
const asked = { key: 'k', version: 1, abandoned: 0, by: 'alice', reason: 'old' };
const { signal } = new AbortController();
const READ = { operation: 'decrypt', version: 1, inputs: { pinned: 1 } };
const REWRAP = { operation: 're-encrypt', version: 2, inputs: { pinned: 1 } };
const STILL_READ = /^k@1 is still read: api read it at .*keys destroy k@1 --accept-reads --reason/;
const GAP = /^k@1 may still be read, because .*keys destroy k@1 --despite-gaps --reason/;

let all: KeysCluster;
/** The leader. */
let a: Awaited<ReturnType<typeof withRealLog>>;
let b: typeof a;

async function withRealLog(broker: KeysBroker) {
  const logged = new AuditLogFixture();
  broker.opened.defer(() => logged.close());
  const log = await logged.open();
  broker.reader.queryPage = log.reader.queryPage.bind(log.reader);
  broker.reader.queries = log.reader.queries.bind(log.reader);
  /** Logs a success a second from now, by a clock that is `aheadMs` fast. */
  async function write(entry: object, aheadMs = 0): Promise<void> {
    all.clock.jump(1000);
    logged.clock.jump(all.clock.now() + aheadMs - logged.clock.now());
    await log.append({
      kind: 'key-use',
      subject: 'api',
      key: 'k',
      decision: 'allow',
      performed: 'yes',
      ...entry,
    });
  }
  return { ...broker, write };
}

async function change(transition: 'activate' | 'deactivate' | 'roll-back', version: number): Promise<void> {
  if (transition === 'activate') await a.administration.prepareNext('k', []);
  await a.lifecycle.change(transition, 'k', version);
  const operation = transition === 'activate' ? 'Admin.ActivateKeyVersion' : 'Admin.DeactivateKeyVersion';
  await a.write({ kind: 'method', operation, detail: { version } });
}

async function replace(): Promise<void> {
  await change('activate', 2);
  await change('deactivate', 1);
}

const check = (more = {}) => a.destructions.check({ ...asked, ...more }, signal);
const today = () => new Date(all.clock.now()).toISOString();
const pruneUntilNow = () => b.ownLog.gaps.push({ cause: 'pruned', interval: { until: today() } });

function passAndPoll(days: number): void {
  all.clock.jump(days * DAY);
  a.refusedDecryptions.onFirst();
}

beforeEach(async () => {
  all = new KeysCluster();
  [a, b] = await Promise.all((await all.two()).map(withRealLog));
  await a.create('k', 'A256GCM');
  all.clock.jump(DAY);
});
afterEach(() => all[Symbol.asyncDispose]());

describe('a read', () => {
  it.each(['decrypt', 'decrypt-raw'])(
    'at another member stops the command for 30 days: %s',
    async (operation) => {
      await replace();
      await a.write(REWRAP);
      await b.write({ ...READ, operation });
      all.clock.jump(30 * DAY - 1);
      await expect(check()).rejects.toThrow(STILL_READ);
      await expect(check({ despiteGaps: true, despiteReads: true })).rejects.toThrow(
        'k@1 --despite-gaps --despite-reads --accept-reads',
      );
      all.clock.jump(1);
      expect(await check()).toEqual({ gaps: [], reads: [], readWarning: '' });
    },
  );

  it('is only a warning before the replacement, even once the successor is replaced too', async () => {
    await b.write(READ);
    await replace();
    await change('activate', 3);
    await change('deactivate', 2);
    expect((await check()).readWarning).toMatch(/^api read k@1 at .*keys resume k@1/);
  });

  it('before the deactivation is excused only by a successful rewrap from that version', async () => {
    await change('activate', 2);
    await a.write(READ);
    await change('deactivate', 1);
    await b.write({ ...REWRAP, reason: 'CIPHERTEXT_REJECTED' });
    await b.write({ ...REWRAP, version: 1, inputs: { pinned: 2 } });
    await expect(check()).rejects.toThrow(STILL_READ);
    await b.write(REWRAP);
    await b.write({ ...READ, reason: 'CIPHERTEXT_REJECTED' });
    await b.write({ ...READ, version: 2, inputs: { pinned: 2 } });
    expect((await check()).readWarning).toContain('api read');
  });

  it('counts from a rollback for the version that was rolled back, and not for the one that returned', async () => {
    await change('activate', 2);
    await change('roll-back', 2);
    await b.write(READ);
    await b.write({ ...READ, version: 2, inputs: { pinned: 2 } });
    await change('activate', 3);
    await change('deactivate', 1);
    expect((await check()).reads).toEqual([]);
    await expect(check({ version: 2 })).rejects.toThrow('k@2 is still read');
  });

  it('of a MAC version is a check that matched', async () => {
    await a.create('m', 'HS256');
    await a.lifecycle.change('deactivate', 'm', 1);
    const verified = { key: 'm', operation: 'verify-mac', version: 1 };
    await b.write({ ...verified, detail: { valid: false } });
    expect((await check({ key: 'm' })).readWarning).toBe('');
    await b.write({ ...verified, detail: { valid: true } });
    await expect(check({ key: 'm' })).rejects.toThrow('m@1 is still read');
  });

  it('is searched for only near the end of a long log', async () => {
    await replace();
    a.reader.queries = () => ({ page: async () => ({ entries: [{ entry: { leaf: 9_000_000 } }] }) });
    const queries = vi.spyOn(a.reader, 'queryPage');
    await a.logEvidence.of(a.catalog.find('k', 1), signal);
    const uses = queries.mock.calls.map(([filter]) => filter).filter(({ kind }) => kind === 'key-use');
    expect(uses).toMatchObject([{ from: 8_000_000 }, { from: 8_000_000 }]);
  });
});

describe('accepted reads', () => {
  let reads: readonly { origin: string; leaf: number }[];
  beforeEach(async () => {
    await replace();
    await b.write(READ);
    ({ reads } = await check({ acceptReads: true }));
  });

  it("let the leader finish another member's destruction", async () => {
    await b.destructions.begin({ ...asked, reads });
    passAndPoll(8);
    await once(a, () => a.states('k')[0] === 'destroyed');
    expect(all.token.objects).toHaveLength(1);
  });

  it('do not cover a read in flight, which holds the destruction until it is 30 days old', async () => {
    await b.write(READ);
    await a.destructions.begin({ ...asked, reads });
    passAndPoll(8);
    await once(a, () => a.destructions.list()[0]?.problem !== '');
    expect(a.destructions.list()[0].problem).toMatch(/^it is still read: api .*--accept-reads/);
    passAndPoll(22);
    await once(a, () => a.states('k')[0] === 'destroyed');
  });

  it('end with the destruction that accepted them', async () => {
    await a.destructions.begin({ ...asked, reads });
    await a.lifecycle.change('resume', 'k', 1);
    await expect(check()).rejects.toThrow(STILL_READ);
  });
});

describe('a gap in the search for reads', () => {
  beforeEach(replace);

  it('comes from pruning, unless a rewrap or 30 days follow', async () => {
    pruneUntilNow();
    await expect(check()).rejects.toThrow(GAP);
    expect((await check({ despiteGaps: true })).gaps).toMatchObject([{ id: 'b pruned' }]);
    await a.write(REWRAP);
    expect((await check()).gaps).toEqual([]);
    pruneUntilNow();
    all.clock.jump(31 * DAY);
    expect((await check()).gaps).toEqual([]);
  });

  it('holds the destruction if it appears during the waiting period', async () => {
    await a.destructions.begin(asked);
    pruneUntilNow();
    passAndPoll(8);
    await once(a, () => a.destructions.list()[0]?.problem !== '');
    expect(a.destructions.list()[0].problem).toMatch(/^it may still be read.*pruned.*--despite-gaps/);
  });

  it('ends 30 days after the last possible read, although pruning goes on', async () => {
    const scheduled = { ...a.catalog.find('k', 1), state: 'destroy-scheduled', stateSince: today() };
    const gapsAfter = async (days: number) => {
      all.clock.jump(days * DAY);
      pruneUntilNow();
      return (await a.destructions.dependentsOf(scheduled, signal)).reads.gaps;
    };
    expect(await gapsAfter(36)).toMatchObject([{ id: 'b pruned' }]);
    expect(await gapsAfter(2)).toEqual([]);
  });

  it('does not come from pruning what was searched before the waiting period', async () => {
    pruneUntilNow();
    all.clock.jump(1000);
    const scheduled = { ...a.catalog.find('k', 1), state: 'destroy-scheduled', stateSince: today() };
    expect((await a.destructions.dependentsOf(scheduled, signal)).reads.gaps).toEqual([]);
  });

  it.each(['lost', 'restored'])(
    'stops a MAC version, which may have made MACs, if a log was %s',
    async (cause) => {
      await a.create('m', 'HS256');
      await a.lifecycle.change('deactivate', 'm', 1);
      const until = today();
      b.reader.history.start = async () => ({ restoredAt: until });
      b.ownLog.gaps.push({ cause, interval: { until } });
      all.clock.jump(31 * DAY);
      await expect(check({ key: 'm' })).rejects.toThrow('m@1 may still be needed');
      expect((await check({ key: 'm', despiteGaps: true })).gaps).toHaveLength(1);
    },
  );

  it('is an error if a member answers without its reads', async () => {
    b.sharedKeys.peerQueries.answer({ name: 'evidence', query: { parse: Object } }, () => ({ gaps: [] }));
    await expect(check()).rejects.toThrow('its response is from another version');
  });

  it('comes from time that the broker has not seen pass, but only if there is a read', async () => {
    const seenUntil = all.clock.now();
    a.clock.earliestNow = () => seenUntil;
    expect((await check()).gaps).toEqual([]);
    await a.write(READ);
    all.clock.jump(40 * DAY);
    await expect(check()).rejects.toThrow(GAP);
  });

  it('comes from a read that a slow clock dated', async () => {
    await a.write(READ, -40 * DAY);
    await a.write({ operation: 'random' });
    await expect(check()).rejects.toThrow(GAP);
    all.clock.jump(30 * DAY);
    expect((await check()).gaps).toEqual([]);
  });

  it('comes from a rewrap that a fast clock dated, unless the same log has the read', async () => {
    await b.write(REWRAP, DAY);
    await a.write(READ);
    await expect(check()).rejects.toThrow(GAP);
    await b.write({ operation: 'random' });
    all.clock.jump(2 * DAY);
    await expect(check()).rejects.toThrow(GAP);
    await a.write(REWRAP, DAY);
    await a.write(READ);
    await expect(check()).rejects.toThrow(STILL_READ);
  });

  it("comes from a member's uncertain clock", async () => {
    await b.write(READ);
    await a.write(REWRAP);
    b.clock.uncertaintyMs = () => Number.POSITIVE_INFINITY;
    await expect(check()).rejects.toThrow(GAP);
  });

  it.each([
    ['no final log', '', 'encrypt', '', true],
    ['no read', 'root', 'encrypt', '', false],
    ['an early decryption', 'root', 'decrypt', '2001', false],
    ['a late decryption', 'root', 'decrypt', '9001', true],
    ['a MAC check', 'root', 'verify-mac', '2001', true],
  ])('depends on the totals of a former member: %s', async (_, finalRoot, operation, pinnedAt, isGap) => {
    const uses = [{ version: 1, operation, pinnedAt, uses: 1, unexpiring: 1, expiresAt: 0 }];
    const outstanding = { byWorkload: [], digests: '0', moved: 0, movedDigests: '0' };
    const leftAt = today();
    const former = {
      list: async () => [{ origin: 'c', leftAt, finalRoot }],
      totals: () => [JSON.stringify({ uses, outstanding, exposed: 0 })],
    };
    a.sharedUses.readGaps = (version) => formerReadGaps(former, version);
    expect((await check({ despiteGaps: true })).gaps).toMatchObject(isGap ? [{ id: 'c' }] : []);
    all.clock.jump(38 * DAY);
    expect((await check()).gaps).toEqual([]);
  });
});
