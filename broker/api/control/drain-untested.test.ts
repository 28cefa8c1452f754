import { afterEach, beforeEach, expect, it } from 'vitest';
import { callFor, failureOf, KeyUseFixture, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import {
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../test/fakes/key-use/operator-services.ts';
import type { FakeToken } from '../../../test/fakes/tokens/fake-token.ts';

let fixture: KeyUseFixture;
let two: FakeToken;

beforeEach(async () => {
  fixture = new KeyUseFixture();
  fixture.policy = policyOf(OPERATORS_POLICY);
  two = fixture.tokens[1]!;
  for (const key of ['app/a', 'app/b', 'app/c']) await fixture.create(key, 'ES256');
  two.login();
  await fixture.keys.stopBackground();
});
afterEach(() => fixture.close());

function admin(method: string, request: object, call = callFor()) {
  const drainToken = async (_name: string, check: () => void) => {
    check();
    fixture.token.drain();
    return 0;
  };
  return callAdmin(operatorServicesOf(fixture, { drainToken }), method, request, { call });
}
const drain = (call = callFor()) => admin('DrainToken', { token: 'one', reason: 'firmware' }, call);

it('counts an untested replica as a substitute only after testing it', async () => {
  expect(await admin('ListTokens', {})).toMatchObject({
    tokens: [{ soleKeys: ['app/b#1', 'app/c#1'] }, { untestedKeys: 2, unusableKeys: [] }],
  });
  expect(await admin('ListTokens', { beforeDrain: 'one' })).toMatchObject({
    tokens: [{ soleKeys: [] }, { untestedKeys: 0, passedSelfTests: 6 }],
  });
});

it('drains a token once the untested replicas of its keys have passed', async () => {
  await drain();
  expect(fixture.token.state).toBe('draining');
  expect(fixture.keys.report(two).proven).toHaveLength(3);
});

it('refuses the drain if an untested replica turns out to be missing', async () => {
  two.remove(fixture.catalog.find('app/c', 0)!.objects[1]!.ckaId);
  expect((await failureOf(drain())).message).toContain('1 key has no other token in service: app/c#1');
});

it('does not drain the token later if the tests outlast the call', async () => {
  const gate = two.hold('bind');
  const failure = await failureOf(drain(callFor(10)));
  gate.release();
  await fixture.keys.settled();
  expect(failure).toMatchObject({ reason: 'DEADLINE_EXCEEDED', performed: 'no' });
  expect(fixture.token.state).toBe('ready');
});
