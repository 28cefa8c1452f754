import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  callerOf,
  callFor,
  everyUse,
  failureOf,
  KeyUseFixture,
  POLICY,
  policyOf,
  USES,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import { SqliteWriter } from '../state/tables/writes.ts';
import { MemoryLimits } from './enforcement/rate-limits/memory-limits.ts';

let fixture: KeyUseFixture;
let uses: Awaited<ReturnType<typeof everyUse>>;
let asked: string[];
beforeEach(async () => {
  fixture = new KeyUseFixture(undefined, (store) => ({
    limits: new MemoryLimits({ state: new SqliteWriter(store), startedMs: 0 }),
  }));
  uses = await everyUse(fixture);
  asked = [];
  const fail = (what: string): never => {
    asked.push(what);
    throw new Error('the store is away');
  };
  fixture.store.sql = fail;
  fixture.store.transaction = () => fail('a transaction');
});
afterEach(() => fixture.close());

describe('rules without limits, guards or a quorum', () => {
  it.each(USES)('a request to %s does not query the state store', async (use) => {
    await uses[use]();
    expect(asked).toEqual([]);
  });

  it('a request retried with the same idempotency key signs once, without querying the state database', async () => {
    const request = { requestId: randomBytes(16) };
    const sign = () => {
      const [caller, call] = [callerOf(), callFor()];
      return fixture.keyUse.once('Sign')(caller, call, request, () => uses.sign(caller, call));
    };
    expect(await sign()).toEqual(await sign());
    expect(fixture.token.count('sign') + fixture.tokens[1]!.count('sign')).toBe(1);
    expect(asked).toEqual([]);
  });

  it('once a budget is added to the rule, requests need the state database and fail with BUSY while it is unavailable', async () => {
    const limits = '    limits: [{max: 1, per: life, by: key}]\n  - id: app-random';
    fixture.policy = policyOf(POLICY.replace('  - id: app-random', limits), 'sha256:limited');
    expect(await failureOf(uses.sign())).toMatchObject({ reason: 'BUSY', performed: 'no' });
    expect(asked).toEqual(['a transaction']);
  });
});
