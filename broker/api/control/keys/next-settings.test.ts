import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  OTHER,
  policyOf,
} from '../../../../test/fakes/key-use/key-use-fixture.ts';
import {
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../../test/fakes/key-use/operator-services.ts';

const key = 'app/k';
let fixture: KeyUseFixture;
beforeEach(async () => {
  fixture = new KeyUseFixture(['one']);
  await fixture.create(key, 'ES256');
});
afterEach(() => fixture.close());

const fetching = (more: object) =>
  fixture.keyUse.lookup.publicKey(callerOf(), callFor(), { key, version: 0, all: false, ...more });
const watching = (more: object) =>
  fixture.keyUse.watch.news(callerOf(), callFor(), { cursor: '', keys: [], ...more });
const prepare = (more: object = {}, publish = '') => {
  const keys = publish && `keys:\n  - { id: a, keys: [${key}], publish: { as: app, ${publish} } }\n`;
  const services = operatorServicesOf(fixture, { policy: () => policyOf(OPERATORS_POLICY + keys) });
  return callAdmin(services, 'PrepareKeyVersion', { key, reason: 'x', algorithm: 'ES384', ...more });
};
const refusal = async (...asked: Parameters<typeof prepare>) => (await failureOf(prepare(...asked))).message;
const bank = (algorithm: string) => `verifiers: [{ audience: bank, algorithms: [${algorithm}] }]`;

it.each([
  ['GetPublicKey', fetching],
  ['WatchKeys', watching],
])(
  "refuses to rotate to an algorithm missing from a workload's `accepts` list in %s, unless an operator overrides it",
  async (_method, look) => {
    expect(await failureOf(look({ accepts: Array(33).fill('ES256') }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    await look({ accepts: ['EdDSA', 'ES256', 'XY999'] });
    const overruling = { verifiersChecked: 'it is retired', overruleWorkloads: true };
    expect(await refusal({ verifiersChecked: 'all fine' })).toContain(`${API} (ES256, Ed25519)`);
    expect(await refusal({ ...overruling, verifiersChecked: ' ' })).toContain('--verifiers-checked');
    expect(await refusal(overruling, bank('ES256'))).toContain('bank accepts ES256');
    await prepare(overruling);
    expect(fixture.log.of('method').at(-1)?.detail).toMatchObject(overruling);
  },
);

it('ignores the algorithms that workloads accept when the next key version keeps the current algorithm', async () => {
  await fetching({ accepts: ['RS256'] });
  expect(await prepare({ algorithm: 'ES256' })).toMatchObject({ version: { version: 2 } });
});

it("changes a key's algorithm without --verifiers-checked if every known verifier accepts the new one", async () => {
  await fetching({ accepts: ['ES256', 'ES384'] });
  expect(await refusal({}, 'maxAge: 5m')).toMatch(/published.*--verifiers-checked/);
  expect(await prepare({}, bank('ES384'))).toMatchObject({ version: { algorithms: ['ES384'] } });
});

it.each([API, OTHER])(
  "changing a key's algorithm needs --verifiers-checked if %s fetched the public key without listing the algorithms it accepts",
  async (silent) => {
    fixture.consumers.looked(silent, {}, key, 1, []);
    await fetching({ accepts: ['ES256', 'ES384'] });
    expect(await refusal({}, bank('ES384'))).toMatch(new RegExp(`${silent}.*--verifiers-checked`));
  },
);
