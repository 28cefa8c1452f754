import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  everyUse,
  failureOf,
  KEYS,
  KeyUseFixture,
  POLICY,
  policyOf,
  USES,
} from '../../test/fakes/key-use/key-use-fixture.ts';

let fixture: KeyUseFixture;
let uses: Awaited<ReturnType<typeof everyUse>>;
beforeEach(async () => {
  fixture = new KeyUseFixture(['one']);
  uses = await everyUse(fixture);
});
afterEach(() => fixture.close());

const freeze = (subject: string) =>
  fixture.freezes.put({ kind: 'rule', subject, reason: 'a test', by: '', since: '' });

it('a frozen rule allows nothing until the freeze is lifted', async () => {
  await Promise.all(['app-keys', 'app-random'].map(freeze));
  for (const name of USES) expect((await failureOf(uses[name]())).reason, name).toBe('POLICY_DENIED');
  for (const row of fixture.freezes.list()) await fixture.freezes.lift(row);
  for (const name of USES) await uses[name]();
});

it('freezing a rule stops an allowed request that has not yet used the key', async () => {
  const { reached, release } = fixture.token.hold('random');
  const refused = failureOf(uses['data-key']());
  await reached;
  await freeze('app-keys');
  release();
  expect((await refused).reason).toBe('POLICY_DENIED');
  expect(fixture.token.count('encrypt')).toBe(0);
});

it('falls back to another allow rule, and still enforces a frozen deny rule', async () => {
  fixture.policy = policyOf(
    `${POLICY}  - { id: spare, workloads: ["${API}"], keys: [${KEYS.sign}, app/closed], operations: [sign] }`,
  );
  await fixture.create('app/closed', 'ES256');
  await Promise.all(['app-keys', 'closed'].map(freeze));
  await uses.sign();
  expect(fixture.log.entries).toMatchObject([{ rule: 'spare' }]);
  expect((await failureOf(uses.sign(callerOf(), callFor(), 'app/closed'))).reason).toBe('POLICY_DENIED');
});
