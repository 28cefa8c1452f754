import { afterEach, beforeEach, expect, test } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  everyUse,
  KEYS,
  KeyUseFixture,
  policyOf,
  USES,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import { SqliteWriter } from '../state/tables/writes.ts';
import { decodeCharges } from './enforcement/rate-limits/charges.ts';
import { MemoryLimits } from './enforcement/rate-limits/memory-limits.ts';

/** The total charge reported to the hooks that persist usage across restarts. */
let remembered: number;
let fixture: KeyUseFixture;
beforeEach(() => {
  remembered = 0;
  const add = (charges: readonly { readonly amount: number }[]): void => {
    for (const { amount } of charges) remembered += amount;
  };
  fixture = new KeyUseFixture(undefined, (store) => ({
    limits: new MemoryLimits({ state: new SqliteWriter(store), startedMs: 0 }),
    now: () => 1,
    onUsed: (_leafIndex, _timeMs, { inputs, subject, key = '' }) =>
      add(decodeCharges(inputs?.['charges'] ?? [], subject, key)),
    onCounted: (_timeMs, charges) => add(charges),
  }));
  fixture.policy = policyOf(`version: 1
rules:
  - id: counted
    workloads: ["${API}"]
    keys: ["app/**"]
    operations: [sign, verify, encrypt, decrypt, re-encrypt, mac, verify-mac, generate-data-key]
    limits: [{ max: 1000, per: 1d, by: workload }]
  - { id: random, workloads: ["${API}"], operations: [random], limits: [{ max: 1000, per: 1d, by: workload }] }
`);
});
afterEach(() => fixture.close());

test('every kind of key operation, including a failed verification, records exactly one use for rate limiting', async () => {
  const uses = await everyUse(fixture);
  for (const name of USES) {
    remembered = 0;
    await uses[name]();
    expect(remembered, name).toBe(1);
  }
  remembered = 0;
  const content = { kind: 'message' as const, bytes: Buffer.from('x') };
  const asked = { key: KEYS.sign, version: 0, algorithm: 'ES256', content, der: false };
  const answer = await fixture.keyUse.verification.verify(callerOf(), callFor(), {
    ...asked,
    signature: Buffer.alloc(64, 1),
  });
  expect(answer.valid).toBe(false);
  expect(remembered, 'verify').toBe(1);
});
