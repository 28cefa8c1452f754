import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  OTHER,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { requireRotatable } from '../../keys/new-key-request.ts';
import { StateDifferences } from '../../server/recovery/differences.ts';
import { PoolClaimReplay } from '../../server/recovery/pool-claims.ts';
import { PoolClaimRows } from '../../state/tables/pool-claim-rows.ts';
import type { ClaimRequest } from './key-claims.ts';

const RULE = `  - { id: pool, workloads: ["${API}", "${OTHER}"], keys: ["dns/*"], operations: [claim-key, sign] }\n`;
const POLICY = `version: 1\nrules:\n${RULE}`;
const EMPTY = {
  pool: '',
  algorithm: '',
  rsaBits: 0,
  id: Buffer.of(),
  label: Buffer.of(),
  release: '',
  requestId: Buffer.of(),
};
const FIRST = 'dns/pool-es256-000001';
const SECOND = 'dns/pool-es256-000002';

let fixture: KeyUseFixture;
beforeEach(async () => {
  fixture = new KeyUseFixture(['one']);
  fixture.policy = policyOf(POLICY);
  for (const key of [FIRST, SECOND, 'dns/ordinary', 'dns/below/pool-es256-000001'])
    await fixture.create(key, 'ES256');
});
afterEach(() => fixture.close());

const serve = (request: Partial<ClaimRequest>, who = API) =>
  fixture.keyUse.claims.serve(callerOf(who), callFor(), { ...EMPTY, ...request });
const claim = (more: Partial<ClaimRequest> = {}, who = API) =>
  serve({ pool: 'dns', algorithm: 'ES256', ...more }, who);
const sign = (key: string, who = API) =>
  fixture.keyUse.signing.sign(callerOf(who), callFor(), {
    key,
    version: 0,
    algorithm: 'ES256',
    content: { kind: 'message', bytes: Buffer.of(1) },
    der: false,
  });
const reasonOf = async (promise: Promise<unknown>) => (await failureOf(promise)).reason;

async function claimAll(): Promise<string[]> {
  const outcomes = await Promise.allSettled([claim(), claim({}, OTHER), claim(), claim({}, OTHER)]);
  return outcomes.flatMap((one) => (one.status === 'fulfilled' ? one.value.key : [])).sort();
}

it('gives concurrent callers different keys, and only pool keys of that pool', async () => {
  expect(await claimAll()).toEqual([FIRST, SECOND]);
  expect(await failureOf(claim())).toMatchObject({
    reason: 'KEY_UNUSABLE',
    message: expect.stringContaining('keys pool fill'),
  });
});

it('gives a retry the same key, even from an empty pool, and rejects a different request with its id', async () => {
  const request = { requestId: Buffer.alloc(16, 1), id: Buffer.of(1) };
  const [first, retry] = await Promise.all([claim(request), claim(request)]);
  expect(retry.key).toBe(first.key);
  expect((await claim(request, OTHER)).key).not.toBe(first.key);
  expect((await claim(request)).key).toBe(first.key);
  expect(await reasonOf(claim({ ...request, id: Buffer.of(2) }))).toBe('REQUEST_INVALID');
});

it('lets only the claimant sign and release, and never hands a released key out again', async () => {
  expect(await reasonOf(sign(SECOND))).toBe('KEY_UNUSABLE');
  const { key } = await claim();
  await sign(key);
  expect(await reasonOf(sign(key, OTHER))).toBe('KEY_UNUSABLE');
  expect(await reasonOf(serve({ release: key }, OTHER))).toBe('KEY_UNUSABLE');
  await serve({ release: key });
  await serve({ release: key });
  expect(await reasonOf(sign(key))).toBe('KEY_UNUSABLE');
  expect(await claimAll()).toEqual([FIRST]);
});

it('lists a claimed key while it is suspended, so that its signer does not replace it', async () => {
  const { key } = await claim();
  fixture.store.sql("UPDATE key_version SET state = 'suspended'").run();
  await fixture.catalog.reload();
  const listed = await fixture.keyUse.lookup.usableKeys(callerOf(API), callFor());
  expect(listed.map(({ version, pool }) => [version.name, pool?.state])).toEqual([[key, 'claimed']]);
});

it.each([
  ['dns/pool-rsa4096-000001', 'RS256'],
  ['dns/pool-es384-000001', 'ES256'],
  ['dns/pool-es256-000009', 'A256GCM'],
])('does not create %s for %s', async (name, algorithm) => {
  await expect(fixture.create(name, algorithm)).rejects.toThrow('choose another name');
});

it("hides another workload's claim", async () => {
  const { key } = await claim({ id: Buffer.of(7) });
  const [listed] = await fixture.keyUse.lookup.usableKeys(callerOf(OTHER), callFor(), [key]);
  expect(listed?.pool).toEqual({ name: 'dns', state: 'spent' });
});

it.each([
  ['no rule for claiming', POLICY.replace('claim-key, ', '')],
  ['no rule for signing', POLICY.replace(', sign', '')],
])('denies a claim with %s, whether or not the pool exists', async (_, policy) => {
  fixture.policy = policyOf(policy);
  expect(await reasonOf(claim())).toBe('POLICY_DENIED');
  expect(await reasonOf(claim({ pool: 'absent' }))).toBe('POLICY_DENIED');
});

it.each(['sign', 'claim-key'])('skips a key on which a rule denies %s', async (operation) => {
  const deny = `  - { id: no, effect: deny, workloads: ["${API}"], keys: [${SECOND}], operations: [${operation}] }\n`;
  fixture.policy = policyOf(POLICY + deny);
  expect((await claim()).key).toBe(FIRST);
});

it('skips the keys that were lost with their device', async () => {
  fixture.token.initialiseAgain('serial-new');
  await fixture.token.accept('serial-new');
  await fixture.keys.settled();
  const { name } = await fixture.create('dns/pool-es256-000003', 'ES256');
  expect(await claimAll()).toEqual([name]);
});

it('skips a frozen key', async () => {
  vi.spyOn(fixture.freezes, 'isFrozen').mockImplementation((_kind, name) => name === SECOND);
  expect(await claimAll()).toEqual([FIRST]);
});

it.each(["state = 'suspended'", "state = 'compromised'", "provenance = 'adopted'", "provenance = 'bound'"])(
  'skips a key with %s',
  async (change) => {
    fixture.store.sql(`UPDATE key_version SET ${change} WHERE name = ?`).run(SECOND);
    await fixture.catalog.reload();
    expect(await claimAll()).toEqual([FIRST]);
  },
);

it('skips a key whose suspension has reached the state but not yet the catalog', async () => {
  fixture.store.sql("UPDATE key_version SET state = 'suspended' WHERE name = ?").run(SECOND);
  expect(await claimAll()).toEqual([FIRST]);
});

it.each([
  { id: Buffer.alloc(129) },
  { label: Buffer.alloc(256) },
  { requestId: Buffer.of(1) },
  { algorithm: 'HS256' },
  { algorithm: 'RS256' },
  { pool: '' },
  { pool: 'a b' },
  { release: FIRST },
])('rejects the malformed request %#', async (more) => {
  expect(await reasonOf(claim(more))).toBe('REQUEST_INVALID');
});

it('never rotates a pool key', () => {
  const policy = policyOf(`${POLICY}keys:\n  - { id: dns, keys: ["dns/*"], rotation: { every: 90d } }\n`);
  expect(policy.keyTerms('dns/ordinary')?.rotation.everyMs).toBeDefined();
  expect(policy.keyTerms(FIRST)?.rotation.everyMs).toBeUndefined();
  expect(() => requireRotatable(fixture.catalog, FIRST)).toThrow('never rotated');
});

it('restores claims and releases from the audit log, and spends a key whose claim has no outcome', async () => {
  await claim({ label: Buffer.from('zone') });
  await serve({ release: SECOND });
  await claim();
  const rows = new PoolClaimRows(fixture.store);
  const released = rows.find(SECOND);
  fixture.store.sql('DELETE FROM guard_value').run();
  const replay = new PoolClaimReplay(rows);
  for (const [leaf, entry] of fixture.log.entries.slice(0, -2).entries()) {
    replay.replayEntry({ ...entry, leaf, time: '' } as Entry);
  }
  replay.settle(new StateDifferences());
  expect([rows.find(SECOND), rows.find(FIRST)]).toEqual([released, { key: FIRST, state: 'spent' }]);
});
