/** Tests signing a digest from another hash function: the token input, the audit entry, and policy changes. */

import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  policyOf,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import { sha256Text } from '../keys/algorithms.ts';

const RULES = `version: 1\nrules: [{ id: a, workloads: ["${API}"], keys: [app/k], operations: [sign] }]\n`;
const DIGEST = Buffer.from(Array.from({ length: 64 }, (_, i) => i + 1));
let fixture: KeyUseFixture;

beforeEach(async () => {
  fixture = new KeyUseFixture(['one']);
  fixture.policy = policyOf(`${RULES}keys: [{ id: e, keys: [app/k], anyDigest: true }]`);
  await fixture.create('app/k', 'ES384');
});
afterEach(() => fixture.close());

function sign(bytes: Buffer, algorithm = 'ES384') {
  const request = { key: 'app/k', version: 0, algorithm, der: false };
  return fixture.keyUse.signing.sign(callerOf(), callFor(), {
    ...request,
    content: { kind: 'digest', bytes },
  });
}

it.each([
  [32, Buffer.concat([Buffer.alloc(16), DIGEST.subarray(0, 32)]), DIGEST.toString('base64url', 0, 32)],
  [64, DIGEST.subarray(0, 48), sha256Text(DIGEST)],
])(
  'with `anyDigest`, pads or truncates a %i-byte digest to 48 bytes for ES384, and audits the original',
  async (bytes, data, sha256) => {
    const spy = vi.spyOn(fixture.token, 'sign');
    await sign(DIGEST.subarray(0, bytes));
    expect(spy.mock.calls[0][0].data).toEqual(data);
    expect(fixture.log.entries.at(-1).input).toEqual({ kind: 'digest', bytes, sha256 });
  },
);

it('withholds a signature that does not verify', async () => {
  vi.spyOn(fixture.token, 'sign').mockResolvedValue(Buffer.alloc(96, 1));
  expect(await failureOf(sign(DIGEST))).toMatchObject({ performed: 'yes' });
});

it("denies a signing request in flight if a policy reload removes the key's `anyDigest` setting", async () => {
  const decide = fixture.policy.decide.bind(fixture.policy);
  vi.spyOn(fixture.policy, 'decide').mockImplementation((query) => {
    fixture.policy = policyOf(RULES, 'sha256:second');
    return decide(query);
  });
  expect(await failureOf(sign(DIGEST))).toMatchObject({ reason: 'POLICY_DENIED', performed: 'no' });
});

it.each([
  [64, 'POLICY_DENIED'],
  [48, 'signed'],
])('rechecks `anyDigest` for a %i-byte digest without an algorithm', async (length, outcome) => {
  const choose = fixture.pool.choose.bind(fixture.pool);
  vi.spyOn(fixture.pool, 'choose').mockImplementationOnce((...all) => {
    fixture.policy = policyOf(RULES, 'sha256:second');
    return choose(...all);
  });
  const signed = sign(DIGEST.subarray(0, length), '').then(() => 'signed');
  expect(await signed.catch(({ reason }) => reason)).toBe(outcome);
});
