// @module-tag heavy

/** A workload gets a credential only at an address where its rules allow something. */

import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AttestingFixture } from '../../../test/fakes/identity/attesting-fixture.ts';
import { API, OTHER, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { IssuanceRateLimiter } from './rate-limiter.ts';

const ANN = 'spiffe://example.org/people/ann';
const HOME = '10.0.8.7:1';
const AWAY = '203.0.113.9:1';
const SIGNS = 'keys: [app/k], operations: [sign]';

let broker: AttestingFixture;
beforeEach(() => {
  broker = new AttestingFixture(['one']).start();
  broker.policy = policyOf(`version: 1
rules:
  - { id: tied, workloads: ["${API}"], ${SIGNS}, networks: [10.0.8.0/24] }
  - { id: ann, workloads: ["${ANN}"], ${SIGNS}, networks: [10.0.8.0/24] }
  - { id: free, workloads: ["${OTHER}"], ${SIGNS} }`);
});
afterEach(async () => {
  vi.restoreAllMocks();
  await broker.close();
});

const attestAt = async (peer: string, token, more = {}) =>
  (await broker.attest(await broker.connect({}, peer), [token], more)).reason;

it("refuses a copied certificate outside the networks, reports it, and spares the original's allowance", async () => {
  const count = vi.spyOn(IssuanceRateLimiter.prototype, 'count');
  const copy = await broker.connect({ spiffeId: API }, AWAY);
  expect((await broker.attest(copy, [])).reason).toBe('POLICY_DENIED');
  expect(broker.log.refusals).toMatchObject([
    { kind: 'attestation', operation: 'Attestation.Attest', subject: API, peer: AWAY, decision: 'deny' },
  ]);
  expect(JSON.stringify(broker.log.refusals)).not.toContain('10.0.8');
  expect(broker.wrongNetworks).toEqual([`Attestation.Attest ${API} ${AWAY}`]);
  expect(count).not.toHaveBeenCalled();
  expect((await broker.attest(await broker.connect({ spiffeId: API }, HOME), [])).reason).toBe('OK');
});

it('leaves a bearer token that was presented outside the networks to its owner', async () => {
  const token = broker.mint();
  expect([await attestAt(AWAY, token), await attestAt(HOME, token)]).toEqual(['POLICY_DENIED', 'OK']);
  expect(broker.wrongNetworks).toEqual([`Attestation.Attest ${API} ${AWAY}`]);
});

it("judges a delegation by the actor's rules and address", async () => {
  const forAnn = (peer: string, actor: string) =>
    attestAt(peer, broker.mint(actor), { subjectToken: broker.mint(ANN) });
  expect(await forAnn(AWAY, API)).toBe('POLICY_DENIED');
  expect([await forAnn(HOME, API), await forAnn(AWAY, OTHER)]).toEqual(['OK', 'OK']);
});

it.each([
  ['whose rules have no networks', OTHER],
  ['without allow rules', 'spiffe://example.org/login/u1'],
])('attests an ID %s from anywhere', async (_what, id) => {
  expect(await attestAt(AWAY, broker.mint(id))).toBe('OK');
  expect(broker.wrongNetworks).toEqual([]);
});
