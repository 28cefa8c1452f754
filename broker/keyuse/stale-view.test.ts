import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  everyUse,
  failureOf,
  KEYS,
  KeyUseFixture,
  OTHER,
  POLICY,
  policyOf,
  USES,
} from '../../test/fakes/key-use/key-use-fixture.ts';

const STRICT = POLICY.replaceAll(/- id: app-\w+/g, '$&\n    freshness: 2s');
const STALE = { reason: 'STATE_UNAVAILABLE', performed: 'no' };

let fixture: KeyUseFixture;
let uses: Awaited<ReturnType<typeof everyUse>>;
beforeEach(async () => {
  fixture = new KeyUseFixture(['one']);
  uses = await everyUse(fixture);
});
afterEach(() => fixture.close());

it.each([
  ['a rule with `freshness`', STRICT, 2000],
  ['a rule without `freshness`', POLICY, 3_600_000],
  ['a rule whose `freshness` exceeds cluster.grace', STRICT.replaceAll('2s', '8h'), 3_600_000],
])(
  '%s allows requests only while the local database replica is recent enough',
  async (_, policy, limitMs) => {
    fixture.policy = policyOf(policy);
    fixture.viewAgeMs = limitMs;
    for (const name of USES) await uses[name]();
    fixture.forgetWhatWas();
    for (const ageMs of [limitMs + 1, Number.POSITIVE_INFINITY]) {
      fixture.viewAgeMs = ageMs;
      for (const name of USES) expect(await failureOf(uses[name]()), name).toMatchObject(STALE);
    }
    expect(fixture.token.calls).toEqual([]);
    expect(fixture.log.refusals[0]).toMatchObject(STALE);
  },
);

it.each([
  ["the rule's freshness", STRICT, 2001],
  ['the grace period', POLICY, 3_600_001],
])(
  "fails an in-flight request once the broker's copy of the cluster state is older than %s",
  async (_, policy, ageMs) => {
    fixture.policy = policyOf(policy);
    const { reached, release } = fixture.token.hold('random');
    const refused = failureOf(uses['data-key']());
    await reached;
    fixture.viewAgeMs = ageMs;
    release();
    expect((await refused).reason).toBe('STATE_UNAVAILABLE');
    expect(fixture.token.count('encrypt')).toBe(0);
  },
);

it('a broker whose copy of the cluster state is stale returns the same error for an existing key and a missing key', async () => {
  fixture.policy = policyOf(STRICT);
  fixture.viewAgeMs = 3000;
  const told = async (id: string, key: string) => {
    const { reason, message, metadata } = await failureOf(uses.sign(callerOf(id), callFor(), key));
    return { reason, message, metadata };
  };
  expect(await told(API, 'app/none')).toEqual(await told(API, KEYS.sign));
  expect((await told(API, 'app/closed')).reason).toBe('POLICY_DENIED');
  expect((await told(OTHER, KEYS.sign)).reason).toBe('POLICY_DENIED');
  fixture.viewAgeMs = 3_600_001;
  expect(await told(OTHER, 'app/none')).toEqual(await told(API, KEYS.sign));
});

it('if the local database replica is too stale for one rule, allows the request under another rule that has no staleness limit', async () => {
  fixture.policy = policyOf(
    `${STRICT}  - { id: spare, workloads: ["${API}"], keys: [${KEYS.sign}], operations: [sign] }`,
  );
  await uses.sign();
  fixture.viewAgeMs = 3000;
  await uses.sign();
  expect(fixture.log.entries).toMatchObject([{ rule: 'app-keys' }, { rule: 'spare' }]);
});

it("`policy explain` reports cluster state older than a rule's `freshness` limit, and changing that limit invalidates approvals", () => {
  const query = {
    spiffeId: API,
    operation: 'sign',
    key: KEYS.sign,
    algorithm: '',
    viewAgeMs: 2001,
  } as const;
  expect(policyOf(STRICT).explain(query).considered[0]!.missing).toEqual([
    "the broker's local replica is older than freshness: 2s",
  ]);
  const authorities = [POLICY, STRICT, STRICT.replaceAll('2s', '3s')].map((text) =>
    policyOf(text).authorityOf('app-keys', API, KEYS.sign),
  );
  expect(new Set(authorities).size).toBe(3);
});

it.each([
  [STRICT.replaceAll('2s', '999ms'), '`freshness` is too short'],
  [POLICY.replace('effect: deny', '$&\n    freshness: 2s'), 'a deny rule cannot have `freshness`'],
])(
  'rejects a policy whose limit on local replica staleness is too short or is set on a deny rule (case %#)',
  (text, why) => {
    expect(() => policyOf(text)).toThrow(why);
  },
);
