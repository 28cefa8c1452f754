// @module-tag heavy

/** Each try of a request is judged by its own address. */

import { randomBytes } from 'node:crypto';
import { afterEach, describe, expect, it } from 'vitest';
import { type Person, SETTLE } from '../../../test/fakes/approvals/approval-fixture.ts';
import { ANNA, actingFor, withCredential } from '../../../test/fakes/identity/attested.ts';
import { RepeatFixture } from '../../../test/fakes/key-use/idempotency-fixture.ts';
import { callerOf, failureOf, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import type { Caller } from '../../identity/caller.ts';

const KEY = 'treasury/key';
const HOME = '10.1.0.1';
const ZONE = '10.2.0.1';
const THIEF = '203.0.113.9';
const QUORUM = 'quorum: {approvals: 2, of: treasury, within: 15m}';
const BUDGET = 'limits: [{max: 1, per: life, by: key}]';
const DENIED = { reason: 'POLICY_DENIED' };
const requestId = randomBytes(16);
const REQUESTS = {
  Sign: { key: KEY, algorithm: 'ES256', message: Buffer.from('pay'), requestId },
  SignCertificate: { key: KEY, profile: 'self', publicKey: {}, requestId },
};

let broker: RepeatFixture;
let method: keyof typeof REQUESTS;
let policyText: (people: readonly Person[]) => string;

const only = (...addresses: string[]) => `networks: [${addresses.map((one) => `${one}/32`)}]`;
const at = (address: string): Caller => ({ ...callerOf(SETTLE), peer: `${address}:1` });
const send = (as: Caller) => broker.call(method, REQUESTS[method], { as });
const resultOf = async (as: Caller) => {
  const { signature, certificate } = await send(as);
  return signature ?? certificate;
};

function setRules(rules: Record<string, string>): void {
  const operations = method === 'Sign' ? '[sign]' : '[sign-certificate], certificate: {profiles: [self]}';
  const ruleOf = ([id, terms]) =>
    `  - {id: ${id}, workloads: ["${id === 'user' ? ANNA : SETTLE}"], keys: [${KEY}], operations: ${operations}, ${terms}}`;
  policyText = (people) => `
version: 1
approvers:
${people.map(({ id, key, spiffeId }) => `  - {id: ${id}, spiffeId: "${spiffeId}", keys: [{method: jws, publicKey: '${key.publicKey}'}]}`).join('\n')}
groups: {treasury: [alice, bob]}
certificateProfiles:
  - {id: self, issuer: self, subject: {CN: treasury}, names: {}, validity: {max: 1d}, keyUsage: [digitalSignature]}
rules:
${Object.entries(rules).map(ruleOf).join('\n')}
`;
}

async function start(rules: Record<string, string>, of: typeof method = 'Sign'): Promise<void> {
  method = of;
  setRules(rules);
  broker = await RepeatFixture.start(policyText);
  await broker.createKeys({ [KEY]: 'ES256' });
  // Forget the key's self-tests.
  broker.signed.length = 0;
}

async function restart(isShared = false): Promise<void> {
  const next = await broker.restartedAt(policyText, undefined, { isShared });
  await broker.close();
  broker = next;
}

async function approved(as: Caller): Promise<unknown> {
  await broker.approve((await failureOf(send(as))).metadata['approval']);
  return await resultOf(as);
}

afterEach(async () => {
  await broker.close();
  broker.remove();
});

describe('a cached result', () => {
  it.each([
    ['networks', { home: only(HOME) }],
    ['when', { home: `when: 'connection.peerAddress == "${HOME}"'` }],
    ['a deny rule', { any: BUDGET, blocked: `effect: deny, ${only(THIEF)}` }],
  ])('is withheld from an address that %s excludes, and stays available', async (_term, rules) => {
    await start(rules);
    const result = await resultOf(at(HOME));
    expect(await failureOf(send(at(THIEF)))).toMatchObject(DENIED);
    expect(broker.log.refusals.at(-1)).toMatchObject({ decision: 'deny', inputs: { peer: THIEF } });
    expect(await resultOf(at(HOME))).toEqual(result);
  });

  it.each([
    ['home', { home: `${only(HOME, ZONE)}, ${BUDGET}` }],
    ['zone', { home: `${only(HOME)}, ${BUDGET}`, zone: only(ZONE) }],
    [
      'zone',
      {
        home: only(HOME),
        zone: `${only(ZONE)}, ${BUDGET}, alternatives: [any]`,
        any: `${QUORUM}, alternatives: [home, zone]`,
      },
    ],
  ])('is repeated to another address under the rule %s, without a charge', async (rule, rules) => {
    await start(rules);
    const result = await resultOf(at(HOME));
    expect(await resultOf(at(ZONE))).toEqual(result);
    expect(broker.signed).toHaveLength(1);
    expect(broker.log.entries.at(-1)).toMatchObject({ rule, peer: `${ZONE}:1`, repeats: expect.any(Number) });
  });

  it('is withheld from an address that needs an approval', async () => {
    await start({ home: only(HOME), any: `${QUORUM}, alternatives: [home]` });
    await send(at(HOME));
    expect(await failureOf(send(at(THIEF)))).toMatchObject({
      ...DENIED,
      message: expect.stringContaining('needs an approval'),
    });
  });

  it('is repeated under the rule that it was approved for, but not under another with a quorum', async () => {
    await start({ zones: `${only(HOME, ZONE)}, ${QUORUM}`, remote: `${only(THIEF)}, ${QUORUM}` });
    const result = await approved(at(HOME));
    expect(await resultOf(at(ZONE))).toEqual(result);
    expect(await failureOf(send(at(THIEF)))).toMatchObject(DENIED);
  });

  it("is withheld from a weaker identity at another address, without naming the first caller's", async () => {
    await start({ home: `${only(HOME)}, proof: required`, zone: only(ZONE) });
    await send({ ...at(HOME), isProven: true });
    const failure = await failureOf(send(at(ZONE)));
    expect(failure).toMatchObject({ ...DENIED, metadata: { proof: 'required' } });
    expect(failure.message).not.toContain(HOME);
  });

  it('follows a policy that has moved the workload', async () => {
    await start({ home: only(HOME) });
    const result = await resultOf(at(HOME));
    setRules({ home: only(ZONE) });
    broker.policy = policyOf(policyText(broker.people), 'sha256:second');
    expect(await failureOf(send(at(HOME)))).toMatchObject(DENIED);
    expect(await resultOf(at(ZONE))).toEqual(result);
  });

  it("is judged by the actor's address under the subject's rule", async () => {
    await start({ agent: `subjects: ["${ANNA}"]`, user: only(HOME) });
    const agentAt = (address: string) => withCredential(at(address), actingFor(ANNA));
    await send(agentAt(HOME));
    expect(await failureOf(send(agentAt(THIEF)))).toMatchObject(DENIED);
  });
});

it('judges each try that joins a running request', async () => {
  await start({ zones: only(HOME, ZONE) });
  const [first, stolen, honest] = await Promise.all([
    resultOf(at(HOME)),
    failureOf(send(at(THIEF))),
    resultOf(at(ZONE)),
  ]);
  expect([stolen, honest]).toMatchObject([DENIED, first]);
  expect(broker.signed).toHaveLength(1);
});

describe.each([
  ['after a restart', false],
  ['at another member', true],
])('%s', (_where, isShared) => {
  it("gives an earlier try's budget only to an allowed address", async () => {
    await start({ zones: `${only(HOME, ZONE)}, ${BUDGET}` });
    await send(at(HOME));
    await restart(isShared);
    expect(await failureOf(send(at(THIEF)))).toMatchObject(DENIED);
    await send(at(ZONE));
  });

  it('returns a stored certificate only to an address that needs no further approval', async () => {
    await start(
      { home: only(HOME), zone: only(ZONE), remote: `${only(THIEF)}, ${QUORUM}` },
      'SignCertificate',
    );
    const certificate = await resultOf(at(HOME));
    await restart(isShared);
    expect(await failureOf(send(at('192.0.2.1')))).toMatchObject(DENIED);
    expect(await failureOf(send(at(THIEF)))).toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    expect(await resultOf(at(ZONE))).toEqual(certificate);
  });

  it('returns an approved certificate under the same rule without another approval', async () => {
    await start({ zones: `${only(HOME, ZONE)}, ${QUORUM}` }, 'SignCertificate');
    const certificate = await approved(at(HOME));
    await restart(isShared);
    expect(await resultOf(at(ZONE))).toEqual(certificate);
  });
});

it('reports and marks the denials of a valid caller that only its address caused', async () => {
  await start({ home: only(HOME) });
  await send(at(HOME));
  const markOf = async (as: Caller, more = {}) => {
    await failureOf(broker.call('Sign', { ...REQUESTS.Sign, ...more }, { as }));
    return broker.log.refusals.at(-1)?.detail?.['wrongNetwork'];
  };
  const fresh = { requestId: randomBytes(16) };
  const expired = { ...callerOf(SETTLE, 1), peer: `${THIEF}:1` };
  expect(await markOf(at(THIEF), { ...fresh, key: 'treasury/other' })).toBeUndefined();
  expect([await markOf(expired), await markOf(expired, fresh)]).toEqual([undefined, undefined]);
  expect(broker.wrongNetworks).toEqual([]);
  expect([await markOf(at(THIEF)), await markOf(at(THIEF), fresh)]).toEqual(['sole-cause', 'sole-cause']);
  expect(broker.wrongNetworks).toEqual([`sign ${THIEF}:1`, `sign ${THIEF}:1`]);
});

it('judges a retry in a stream', async () => {
  await start({ zones: only(HOME, ZONE) });
  const { signature } = await send(at(HOME));
  expect(await broker.signInStream(REQUESTS.Sign, at(THIEF))).toMatchObject({ error: { code: 7 } });
  expect(await broker.signInStream(REQUESTS.Sign, at(ZONE))).toMatchObject({ signed: { signature } });
});
