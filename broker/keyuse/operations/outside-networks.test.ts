/** A caller outside its workload's networks can read public keys, but cannot affect a rotation. */

import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { RepeatFixture } from '../../../test/fakes/key-use/idempotency-fixture.ts';
import { API, callerOf, callFor, failureOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { KeyConsumers } from '../../keys/consumers/key-consumers.ts';

const key = 'app/k';
const HOME = { ...callerOf(), peer: '10.0.8.7:1' };
const AWAY = { ...callerOf(), peer: '203.0.113.9:1' };
const POLICY = `version: 1
rules: [{ id: tied, workloads: ["${API}"], keys: ["app/*"], operations: [sign], networks: [10.0.8.0/24] }]
keys: [{ id: tls, keys: [app/tls], rotation: { needs: certificate, confirmedBy: ["${API}"] } }]`;

let broker: RepeatFixture;
beforeEach(async () => {
  broker = await RepeatFixture.start(() => POLICY);
  await broker.createKeys({ [key]: 'ES256' });
});
afterEach(async () => {
  vi.restoreAllMocks();
  await broker.close();
  broker.remove();
});

it('refuses, audits and reports a confirmation from outside', async () => {
  const confirmed = vi.spyOn(broker.confirmations, 'confirm');
  const confirm = (as) => broker.keyUse.confirmation.confirm(as, callFor(), { key: 'app/tls', version: 2 });
  expect(await failureOf(confirm(AWAY))).toMatchObject({ reason: 'POLICY_DENIED' });
  expect(confirmed).not.toHaveBeenCalled();
  expect(broker.log.refusals).toMatchObject([{ operation: 'confirm-key-version', peer: AWAY.peer }]);
  await confirm(HOME);
  expect(confirmed).toHaveBeenCalledOnce();
  expect(broker.wrongNetworks).toEqual([`confirm-key-version ${AWAY.peer}`]);
});

const lookUp = (more) => (as) => broker.keyUse.lookup.publicKey(as, callFor(), { key, version: 0, ...more });

it.each([
  ['a lookup', 'looked', lookUp({ accepts: ['ES256'] })],
  ['a hold', 'held', lookUp({ holder: 'agent' })],
  ['a lease', 'leased', lookUp({ holder: 'agent', passive: true })],
  ['a key set', 'looked', (as) => broker.keyUse.lookup.keySet(as, callFor(), { key, version: 0 })],
  ['a watch', 'looked', (as) => broker.keyUse.watch.news(as, callFor(), { cursor: '', keys: [] })],
] as const)('answers %s from outside, but notes no consumer', async (_what, method, ask) => {
  const noted = vi.spyOn(KeyConsumers.prototype, method);
  const answer = await ask(AWAY);
  expect(noted).not.toHaveBeenCalled();
  expect(await ask(HOME)).toEqual(answer);
  expect(noted).toHaveBeenCalled();
});
