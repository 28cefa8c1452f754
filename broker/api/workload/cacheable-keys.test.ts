import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { SETTLE } from '../../../test/fakes/approvals/approval-fixture.ts';
import { RepeatFixture } from '../../../test/fakes/key-use/idempotency-fixture.ts';
import { failureOf, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { TokenPool } from '../../keys/tokens/token-pool.ts';

const key = 'app/data';
const QUORUM = { approvals: 2, of: 'all', within: '15m', covers: 'rule', uses: 5 };
const limits = [{ max: 100, per: '1h', by: 'workload' }];
const APPROVERS_BEYOND_A_LIMIT = [
  { limits, alternatives: ['beyond'] },
  { id: 'beyond', quorum: QUORUM, alternatives: ['first'] },
];
const context = { reason: 'outage' };

const policyWith =
  (rules: object[], keys?: object[]) =>
  (people): string =>
    JSON.stringify({
      version: 1,
      approvers: people.map(({ id, spiffeId, key: { publicKey } }) => ({
        id,
        spiffeId,
        keys: [{ method: 'jws', publicKey }],
      })),
      groups: { all: ['alice', 'bob'] },
      keys,
      rules: rules.map((terms) => ({
        id: 'first',
        workloads: [SETTLE],
        keys: [key],
        operations: ['generate-data-key', 'decrypt'],
        ...terms,
      })),
    });

let broker: RepeatFixture;
let wrapped: unknown;
beforeEach(async () => {
  broker = await RepeatFixture.start(policyWith([{}]));
  await broker.createKeys({ [key]: 'A256GCM' });
  ({ wrapped } = await broker.call('GenerateDataKey', { key }));
});
afterEach(async () => {
  vi.restoreAllMocks();
  await broker.close();
});

function apply(rules: object[], keys?: object[]): void {
  broker.policy = policyOf(policyWith(rules, keys)(broker.people), 'sha256:second');
}

const generate = (more = {}) => broker.call('GenerateDataKey', { key, shared: true, context, ...more });
const unwrap = (more = {}) => broker.call('Decrypt', { key, ciphertext: wrapped, context, ...more });
const isAuditedAsShared = () => broker.log.entries.at(-1).detail?.shared === true;

async function approved(request: () => Promise<Record<string, unknown>>) {
  await broker.approve((await failureOf(request())).metadata.approval);
  return await request();
}

it.each([{}, { limits }])('lets a client cache data keys under the rule %j', async (terms) => {
  apply([terms]);
  expect(await generate()).toMatchObject({ cacheable: true, shared: true });
  expect(isAuditedAsShared()).toBe(true);
  expect(await generate({ shared: false })).toMatchObject({ cacheable: false, shared: false });
  expect(await unwrap()).toMatchObject({ cacheable: true });
});

it('shares no new key that a standing grant released', async () => {
  apply([{ quorum: QUORUM }]);
  expect(await approved(generate)).toMatchObject({ cacheable: false, shared: false });
  expect(isAuditedAsShared()).toBe(false);
});

it('forbids caching a key that a standing grant unwrapped, also in a retry', async () => {
  apply([{ quorum: QUORUM }]);
  const request = () => unwrap({ requestId: Buffer.alloc(16, 1) });
  expect(await approved(request)).toMatchObject({ cacheable: false });
  expect(await request()).toMatchObject({ cacheable: false });
  expect(broker.log.entries.at(-1).repeats).toBeDefined();
});

it.each([
  ['emergency access', [{ emergency: true, limits }], { emergency: true }],
  ['a limit beyond which approvers decide', APPROVERS_BEYOND_A_LIMIT, {}],
])('forbids caching under %s', async (_name, rules, more) => {
  apply(rules);
  expect(await generate(more)).toMatchObject({ cacheable: false, shared: false });
  expect(await unwrap(more)).toMatchObject({ cacheable: false });
});

it('forbids caching once `maxDecryptions` counts the unwrapping', async () => {
  apply([{ limits }], [{ id: 'counted', keys: [key], maxDecryptions: 3 }]);
  expect(await unwrap()).toMatchObject({ cacheable: false });
});

it('follows a policy that changes while the request waits for a token', async () => {
  const { choose } = TokenPool.prototype;
  vi.spyOn(TokenPool.prototype, 'choose').mockImplementationOnce(function (...all) {
    apply(APPROVERS_BEYOND_A_LIMIT);
    return choose.apply(this, all);
  });
  expect(await unwrap()).toMatchObject({ cacheable: false });
});
