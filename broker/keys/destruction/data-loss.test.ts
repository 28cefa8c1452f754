// @module-tag heavy

import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { ABSENCE } from '../../../test/fakes/cluster/absences.ts';
import { type KeysBroker, KeysCluster } from '../../../test/fakes/cluster/keys-cluster.ts';
import { once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { destructionAlarms } from '../../server/status/destructions.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { AbsenceRows } from '../../state/tables/absence-rows.ts';
import { checkDataLoss } from './data-loss.ts';

const asked = { key: 'k', version: 1, abandoned: 0, by: 'alice', reason: 'old' };
const { signal } = new AbortController();

let all: KeysCluster;
/** The leader. */
let a: KeysBroker;
let b: KeysBroker;

beforeEach(async () => {
  all = new KeysCluster();
  [a, b] = await all.two();
  await a.create('k', 'A256GCM');
  await a.lifecycle.change('deactivate', 'k', 1);
  await b.cluster.catchUp();
});
afterEach(() => all[Symbol.asyncDispose]());

const bytes = (text: string) =>
  ({ kind: 'ciphertext', bytes: 1, sha256: hash('sha256', text, 'base64url') }) as const;
const entry = { subject: 'api', time: '2030-01-01T00:00:00.000Z' };
const made = ({ ownLog }: KeysBroker, text: string) =>
  ownLog.entries.push({ ...entry, operation: 'encrypt', version: 1, output: bytes(text) });
const moved = ({ ownLog }: KeysBroker, text: string) =>
  ownLog.entries.push({
    ...entry,
    operation: 're-encrypt',
    version: 2,
    inputs: { pinned: 1 },
    input: bytes(text),
    output: bytes(`${text} anew`),
  });

it('counts outstanding ciphertexts and re-encryptions across all brokers', async () => {
  made(a, 'x');
  made(b, 'y');
  await expect(a.destructions.check(asked, signal)).rejects.toThrow('2 ciphertexts would be lost with k@1:');
  moved(b, 'x');
  await expect(a.destructions.check(asked, signal)).rejects.toThrow('1 ciphertexts would be lost with k@1:');
  moved(a, 'y');
  await a.destructions.check(asked, signal);
});

it('counts the data keys that another broker only rewrapped', async () => {
  b.ownLog.entries.push({ ...entry, operation: 'generate-data-key', version: 1, output: bytes('x') });
  moved(b, 'x');
  expect(await a.sharedUses.exposedAtPeers({ name: 'k', version: 1, isRsa: false }, signal)).toBe(1);
});

it('refuses to destroy a key version that one ciphertext still needs, even if two brokers both re-encrypted another ciphertext', async () => {
  made(a, 'x');
  made(a, 'y');
  moved(a, 'x');
  moved(b, 'x');
  await expect(b.destructions.check(asked, signal)).rejects.toThrow('1 ciphertexts would be lost');
});

it('refuses to destroy a key version while another broker is down or has signed a JWT with it that is still valid', async () => {
  const expiresAt = all.clock.now() + 60_000;
  const use = { operation: 'sign-jwt', generation: 0, token: '', uses: 1, unexpiring: 0, pinnedAt: '' };
  b.ownLog.uses.push({ ...use, key: 'k', version: 1, expiresAt });
  await expect(a.destructions.check(asked, signal)).rejects.toThrow('is valid until');
  await all.stop(b);
  await expect(a.destructions.check(asked, signal)).rejects.toThrow('it is not running; start it');
});

it('counts no JWT as expired by an outvoted clock', async () => {
  const use = { operation: 'sign-jwt', generation: 0, token: '', uses: 1, unexpiring: 0, pinnedAt: '' };
  b.ownLog.uses.push({ ...use, key: 'k', version: 1, expiresAt: all.clock.now() + 60_000 });
  const clock = { now: () => all.clock.now() + 3_600_000, outvotedByMs: () => 3_600_000 };
  const sources = { ...a, reader: { versionUses: async () => [] }, clock };
  await expect(checkDataLoss(a.catalog.find('k', 1), asked, sources, signal)).rejects.toThrow(
    'is valid until',
  );
});

it('the leader runs a destruction scheduled at any broker, even after a restart', async () => {
  await b.destructions.begin(asked);
  await once(a, () => a.destructions.list()[0]?.by === 'alice');
  await all.stop(a);
  all.clock.jump(8 * 86_400_000);
  a = await all.start('a', { store: a.store });
  await once(b, () => b.states('k')[0] === 'destroyed' && b.destructions.list().length === 0);
  expect([all.token.objects, b.keys.bindings('k#1')]).toEqual([[], []]);
});

it('a due destruction waits for an absent member without an audit entry, and then resumes', async () => {
  await b.destructions.begin(asked);
  await portOf(AbsenceRows, b.store).begin(['gone'], ABSENCE);
  await all.stop(a);
  all.clock.jump(8 * 86_400_000);
  a = await all.start('a', { store: a.store });
  await once(a, () => /absent since a database failover/.test(a.destructions.list()[0]!.problem));
  await expectAlarm('key-change-awaits-cluster', destructionAlarms(a.destructions, Date.now()));
  expect([all.token.objects.length, a.audit.of('method')]).toEqual([1, []]);
  await portOf(AbsenceRows, b.store).end('gone', [ABSENCE.epoch]);
  await all.stop(a);
  a = await all.start('a', { store: a.store });
  await once(b, () => b.states('k')[0] === 'destroyed');
});

it('a non-leader broker shows why the leader cannot carry out a scheduled key destruction', async () => {
  await b.destructions.begin(asked);
  made(b, 'late');
  await all.stop(a);
  all.clock.jump(8 * 86_400_000);
  a = await all.start('a', { store: a.store });
  await once(
    b,
    () => !b.cluster.isLeader && /1 ciphertexts would be lost/.test(b.destructions.list()[0]!.problem),
  );
  const alarm = await expectAlarm('destruction-loses-data', destructionAlarms(b.destructions, Date.now()));
  expect(commandsOf(alarm).map((words) => words.join(' '))).toEqual([
    'keys resume k@1 --reason advised',
    'keys destroy k@1 --abandon 1 --reason advised',
  ]);
  expect(all.token.objects).toHaveLength(1);
});

it("refuses to destroy a key version if another broker's log has lost entries", async () => {
  b.ownLog.gaps.push({ cause: 'lost', interval: { until: '2030' } });
  await expect(a.destructions.check(asked, signal)).rejects.toThrow('the audit log b has lost entries');
});

/** Restarts the leader after the waiting period, and waits until it reports the problem. */
async function expectHeld(problem: RegExp): Promise<void> {
  await all.stop(a);
  all.clock.jump(8 * 86_400_000);
  a = await all.start('a', { store: a.store });
  await once(a, () => problem.test(a.destructions.list()[0]?.problem));
  expect(all.token.objects).toHaveLength(1);
}

const refusal = { ...entry, operation: 'decrypt', key: 'k', reason: 'KEY_UNUSABLE', inputs: { pinned: 1 } };

it('shows at every broker that one of them has refused a decryption', async () => {
  await b.destructions.begin(asked);
  b.refusedDecryptions.notice(refusal);
  await once(a, () => a.destructions.list()[0]?.isStillRead);
  await expectHeld(/api was refused a decryption/);
});

it('asks for the refusals that another broker has not stored yet', async () => {
  await b.destructions.begin(asked);
  await b.destructions.close();
  b.refusedDecryptions.notice(refusal);
  await expectHeld(/api was refused a decryption/);
});

it("waits if another broker's log loses entries during the waiting period", async () => {
  await b.destructions.begin(asked);
  b.ownLog.gaps.push({ cause: 'lost', interval: { until: '2030' } });
  await expectHeld(/the audit log b has lost entries/);
  const alarm = await expectAlarm('destruction-has-gaps', destructionAlarms(a.destructions, Date.now()));
  expect(commandsOf(alarm)[1]).toContain('--despite-gaps');
  expect(a.destructions.list()[0].problem).toMatch(/with `lastmile keys destroy --despite-gaps`$/);
});

describe('data that no audit log counts', () => {
  const macs = {
    operation: 'mac',
    generation: 0,
    token: '',
    uses: 1,
    unexpiring: 1,
    expiresAt: 0,
    pinnedAt: '',
  };
  const other = { ...asked, key: 'other' };

  /** Adds a version with that origin. Only a created one has an object. */
  async function deactivated(algorithm: string, provenance = 'created'): Promise<void> {
    const isCreated = provenance === 'created';
    const made = await a.create(isCreated ? other.key : 'model', algorithm);
    if (!isCreated) await a.catalog.add({ ...made, name: other.key, id: 'other#1', provenance, objects: [] });
    await a.lifecycle.change('deactivate', other.key, 1);
    await b.cluster.catchUp();
  }

  it.each([
    ['RSA-OAEP-256', 'created', 'anyone with the public key'],
    ['A256GCM', 'imported', 'used elsewhere'],
    ['HS256', 'imported', 'used elsewhere'],
    ['A256GCM', 'bound', 'other applications'],
    ['ES256', 'bound', 'other applications'],
    ['ES256', 'adopted', 'was adopted'],
  ])(
    'stops the destruction of a version for %s that was %s, unless the gap is accepted',
    async (algorithm, provenance, reason) => {
      await deactivated(algorithm, provenance);
      await expect(a.destructions.check(other, signal)).rejects.toThrow(
        new RegExp(`${reason}.*keys destroy other@1 --despite-gaps`),
      );
      expect((await a.destructions.check({ ...other, despiteGaps: true }, signal)).gaps).toHaveLength(1);
    },
  );

  it.each([
    ['ES256', 'created'],
    ['ES256', 'imported'],
    ['HS256', 'created'],
  ])('does not include an unused version for %s that was %s', async (algorithm, provenance) => {
    await deactivated(algorithm, provenance);
    expect((await a.destructions.check(other, signal)).gaps).toEqual([]);
  });

  it('includes a MAC that another broker made, and an accepted gap does not hold the destruction', async () => {
    await deactivated('HS256');
    b.ownLog.uses.push({ ...macs, key: other.key, version: 1 });
    await expect(a.destructions.check(other, signal)).rejects.toThrow('has made MACs');
    const { gaps } = await a.destructions.check({ ...other, despiteGaps: true }, signal);
    await a.destructions.begin({ ...other, without: gaps.map(({ id }) => id) });
    await all.stop(a);
    all.clock.jump(8 * 86_400_000);
    a = await all.start('a', { store: a.store });
    await once(b, () => b.states(other.key)[0] === 'destroyed');
  });

  it('may include MACs if a log has lost entries', async () => {
    await deactivated('HS256');
    b.ownLog.gaps.push({ cause: 'lost', interval: { until: '2030' } });
    const { gaps } = await a.destructions.dependentsOf(a.catalog.find(other.key, 1), signal);
    expect(gaps).toMatchObject([{ reason: expect.stringContaining('the audit log b has lost entries') }]);
  });

  it('holds from the start a destruction that was scheduled without accepting it', async () => {
    await deactivated('RSA-OAEP-256');
    await b.destructions.begin(other);
    await once(a, () => a.destructions.list()[0]?.problem.includes('anyone with the public key'));
    const alarm = await expectAlarm('destruction-has-gaps', destructionAlarms(a.destructions, Date.now()));
    expect(commandsOf(alarm).map((words) => words.join(' '))).toEqual([
      'keys resume other@1 --reason advised',
      'keys destroy other@1 --despite-gaps --reason advised',
    ]);
  });

  it("holds a due destruction if another broker's log shows a MAC by then", async () => {
    await deactivated('HS256');
    await b.destructions.begin(other);
    b.ownLog.uses.push({ ...macs, key: other.key, version: 1 });
    await all.stop(a);
    all.clock.jump(8 * 86_400_000);
    a = await all.start('a', { store: a.store });
    await once(a, () => a.destructions.list()[0]?.problem.includes('has made MACs'));
    expect(a.states(other.key)).toEqual(['destroy-scheduled']);
  });
});
