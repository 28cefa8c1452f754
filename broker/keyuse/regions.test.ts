/** A broker in `eu` with two tokens there, one in `us` and one in `ap`. */

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { diffPolicies } from '../../policy/diff/diff.ts';
import { API, callerOf, callFor, KeyUseFixture, policyOf } from '../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../test/fakes/monitoring/alarms.ts';
import type { FakeToken } from '../../test/fakes/tokens/fake-token.ts';
import { warningsOf } from '../common/alarms/alarm.ts';
import { Regions } from '../keys/regions/regions.ts';
import { tokenLossImpact } from '../keys/tokens/token-loss-impact.ts';
import { residencyAlarms } from '../server/status/residency.ts';

let fixture: KeyUseFixture;
let [eu1, eu2, us, ap] = [] as unknown as [FakeToken, FakeToken, FakeToken, FakeToken];

const text = (others = '', residency = '') => `
version: 1
${residency && `keys: [{ id: pinned, keys: ["app/*"], residency: ${residency} }]`}
rules:
  - { id: app, workloads: ["${API}"], keys: ["app/*"], operations: [sign]${others && `, other-regions: ${others}`} }
`;
const inForce = (others = '', residency = '') => {
  fixture.policy = policyOf(text(others, residency), `sha256:${others}${residency}`);
};
const sign = () =>
  fixture.keyUse.signing.sign(callerOf(), callFor(60_000), {
    key: 'app/k',
    version: 0,
    algorithm: 'ES256',
    content: { kind: 'message', bytes: Buffer.from('m') },
    der: false,
  });
/** Runs twenty concurrent signatures, and returns the regions in their audit entries. */
async function regionsUsed(): Promise<(string | undefined)[]> {
  fixture.forgetWhatWas();
  await Promise.all(Array.from({ length: 20 }, sign));
  return [...new Set(fixture.log.uses.map(({ attempts }) => attempts!.at(-1)!.region))].sort();
}
const holders = ({ objects }: { readonly objects: readonly { readonly tokenSerial: string }[] }) =>
  objects.map(({ tokenSerial }) => fixture.tokenOf(tokenSerial).name);
const unreachable = (words: string) => ({
  reason: 'TOKEN_UNREACHABLE',
  performed: 'no',
  message: expect.stringContaining(words),
});

beforeEach(() => {
  fixture = new KeyUseFixture(['eu1', 'eu2', 'us', 'ap']);
  [eu1, eu2, us, ap] = fixture.tokens as [FakeToken, FakeToken, FakeToken, FakeToken];
  for (const token of fixture.tokens) token.region = token.name.slice(0, 2);
  fixture.keys.regions = new Regions('eu', fixture.keys.regions.residencyOf);
});
afterEach(() => fixture.close());

describe('a key replicated to all regions', () => {
  beforeEach(async () => {
    await fixture.create('app/k', 'ES256');
  });

  test("prefers the local region even when busy, and falls back to the rule's other-regions", async () => {
    inForce('[us]');
    eu1.drain();
    eu2.capacity = 1;
    expect(await regionsUsed()).toEqual(['eu']);
    eu2.drain();
    expect(await regionsUsed()).toEqual(['us']);
    us.drain();
    await expect(sign()).rejects.toMatchObject(unreachable('no token'));
    inForce('["*"]');
    expect(await regionsUsed()).toEqual(['ap']);
    eu1.undrain();
    expect(await regionsUsed()).toEqual(['eu']);
  });

  test('retries a failed request on a token in another region only if the policy rule allows that region', async () => {
    eu2.drain();
    eu1.fault = () => ({ reason: 'SESSION_LOST', performed: 'no' });
    inForce('[us]');
    await sign();
    expect(fixture.log.uses[0]!.attempts!.map(({ region }) => region)).toEqual(['eu', 'us']);
    inForce();
    fixture.forgetWhatWas();
    await expect(sign()).rejects.toMatchObject({ performed: 'no' });
    expect([us.calls, ap.calls]).toEqual([[], []]);
  });

  test('is used only in its `residency` region even if a rule allows all regions, and replicas elsewhere cause a warning', async () => {
    inForce('["*"]', 'us');
    expect(await regionsUsed()).toEqual(['us']);
    us.drain();
    await expect(sign()).rejects.toMatchObject(unreachable('no token'));
    inForce('', 'us');
    await expect(sign()).rejects.toMatchObject(unreachable('other-regions'));
    inForce('["*"]', 'mars');
    await expect(sign()).rejects.toMatchObject(unreachable('pinned to region mars'));
    inForce('', 'eu');
    expect(
      warningsOf(residencyAlarms(fixture.catalog, fixture.keys)).map((line) => line.slice(0, 48)),
    ).toEqual([
      'token us holds app/k#1 outside the allowed resid',
      'token ap holds app/k#1 outside the allowed resid',
    ]);
    await expectAlarm('key-outside-residency', residencyAlarms(fixture.catalog, fixture.keys));
  });

  test("does not count a token outside the key's required region (`residency`) as a fallback", () => {
    const sources = { ...fixture, fitness: fixture.pool.fitness, tokenLoad: () => ({ serviceMs: 1 }) };
    expect(tokenLossImpact(sources).get(us)!.soleKeys).toEqual([]);
    inForce('', 'us');
    expect(tokenLossImpact(sources).get(us)!.soleKeys).toEqual(['app/k#1']);
  });

  test('creates the next key version only on tokens in the region to which the key is now restricted', async () => {
    inForce('', 'eu');
    expect(holders(await fixture.administration.prepareNext('app/k', []))).toEqual(['eu1', 'eu2']);
  });
});

test('creates and imports a key with `residency` only on tokens in that region, ignoring outages elsewhere', async () => {
  inForce('', 'eu');
  ap.drain();
  expect(holders(await fixture.create('app/k', 'ES256'))).toEqual(['eu1', 'eu2']);
  const refusal = {
    reason: 'CONFLICT',
    message: expect.stringContaining('`residency: eu`, and token us is in us'),
  };
  await expect(fixture.create('app/l', 'ES256', { tokens: ['eu1', 'us'] })).rejects.toMatchObject(refusal);
  await expect(fixture.administration.prepareNext('app/k', ['us'])).rejects.toMatchObject(refusal);
  const imported = {
    key: 'app/m',
    purpose: '',
    algorithms: ['ES256'],
    verify: '',
    token: 'us',
    source: { ckaId: '01' },
  };
  await expect(fixture.administration.importKey(imported)).rejects.toMatchObject(refusal);
  expect(us.calls).toEqual([]);
});

test('refuses to create or use a key with `residency` if lastmile.yaml defines no regions', async () => {
  for (const token of fixture.tokens) token.region = undefined;
  fixture.keys.regions = new Regions(undefined, fixture.keys.regions.residencyOf);
  await fixture.create('app/k', 'ES256');
  inForce('[us]');
  expect(await regionsUsed()).toEqual([undefined]);
  inForce('["*"]', 'eu');
  await expect(sign()).rejects.toMatchObject(unreachable('pinned to region eu'));
  await expect(fixture.create('app/l', 'ES256')).rejects.toThrow('token eu1 has no `region`');
});

test("a rule's fallback regions (`other-regions`) are validated, shown in policy diffs and covered by its approvals", () => {
  expect(() => policyOf(text('[US]'))).toThrow('a-z, 0-9 and dash');
  expect(() => policyOf(text('[us], effect: deny'))).toThrow('a deny rule cannot have `other-regions`');
  const result = diffPolicies(Buffer.from(text()), Buffer.from(text('[us]', 'eu')));
  const fields = result.ok ? result.diff.parts.flatMap((part) => part.fields.map(({ field }) => field)) : [];
  expect(fields).toEqual(expect.arrayContaining(['other-regions', 'residency']));
  const authority = (others: string) => policyOf(text(others)).authorityOf('app', API, 'app/k');
  expect(authority('[us, ap]')).toBe(authority('[ap, us]'));
  expect(authority('[us]')).not.toBe(authority(''));
});
