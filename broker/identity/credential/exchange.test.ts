// @module-tag heavy

// This file is long because the attestation, credential and attack tests share one router.

import { hash, randomBytes } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { AttestingFixture, type Party } from '../../../test/fakes/identity/attesting-fixture.ts';
import { API, isSettled, OTHER, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { ALICE, OPERATORS_POLICY } from '../../../test/fakes/key-use/operator-services.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { METHODS } from '../../base/methods.ts';
import { BearerReplay } from '../../server/recovery/bearer-tokens.ts';
import { StateDifferences } from '../../server/recovery/differences.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { BearerRows } from '../../state/tables/bearer-rows.ts';
import { asUnauthenticatedPeer, clientCertificateOf } from './holder.ts';

const [ANN, BOB, EVE] = ['ann', 'bob', 'eve'].map((name) => `spiffe://example.org/people/${name}`);
const rules = (more = '') =>
  policyOf(`${OPERATORS_POLICY}rules:
  - { id: app, workloads: ["${API}"], keys: [app/k], operations: [sign] ${more} }
  - { id: people, workloads: ["${ANN}", "${BOB}"], keys: [app/k], operations: [sign] }`);
const SIGN = { key: 'app/k', algorithm: 'ES256', message: Buffer.from('pay') };
const POD = { rebind: { podUid: 'pod-1', maxPerHour: 2 } };

let broker: AttestingFixture;
let job: Party;
let thief: Party;

beforeEach(async () => {
  broker = new AttestingFixture(['one']).start();
  broker.policy = rules();
  await broker.create('app/k', 'ES256');
  [job, thief] = [await broker.connect(), await broker.connect()];
});

afterEach(async () => {
  vi.useRealTimers();
  await broker.close();
});

const sign = async (party: Party, shown: Parameters<typeof broker.call>[3] = {}, more = {}) =>
  (await broker.call(party, 'Sign', { ...SIGN, ...more }, shown)).reason;
const attest = async (...all: Parameters<typeof broker.attest>) => (await broker.attest(...all)).reason;
const provenBy = ({ key }: Party, { credential }: { credential: string }) => ({
  credential,
  provenWith: key,
});

it('after the clock is set back, attests only tokens that had not expired', async () => {
  broker.expiredUntil = Date.now() + 60_000;
  expect(await attest(job, [broker.mint()])).toBe('OK');
  broker.expiredUntil = Date.now() + 3_600_000;
  expect(await attest(job, [broker.mint()])).toBe('EVIDENCE_EXPIRED');
});

describe('a self-signed connection', () => {
  it('can call only GetChallenge and Attest without a credential', async () => {
    // RenewCertificate takes no credential, and refuses a self-signed certificate itself.
    const exempt = ['GetChallenge', 'Attest', 'RenewCertificate'];
    for (const { name } of METHODS.filter(({ name }) => !exempt.includes(name)))
      expect([name, (await broker.call(job, name)).reason]).toEqual([name, 'CREDENTIAL_MISSING']);
    expect(await sign(job, { provenWith: job.key })).toBe('CREDENTIAL_MISSING');
    expect(await attest(job, [])).toBe('EVIDENCE_INVALID');
    expect(await attest(job, [{ ...broker.mint(), kind: 'statement' }])).toBe('EVIDENCE_INVALID');
    expect(await attest(job, [], { subjectToken: broker.mint(ANN) })).toBe('EVIDENCE_INVALID');
    expect(new Set(broker.log.refusals.map(({ subject }) => subject))).toEqual(new Set(['unauthenticated']));
  });

  it('can sign only if the request carries its credential, and the audit log contains neither the credential nor the bearer token', async () => {
    broker.log.overQuota.add('unauthenticated');
    const token = broker.mint();
    const got = await broker.attest(job, [token]);
    expect([await sign(job, got), await sign(job)]).toEqual(['OK', 'CREDENTIAL_MISSING']);
    expect(broker.told).toEqual([`${job.connection} is ${API}`]);
    const credential = got.identity.credentialSha256;
    const attested = { evidence: [{ issuer: 'github', claims: { run_id: '4711' }, isBearer: true }] };
    expect(broker.log.entries).toMatchObject([
      { operation: 'Attestation.Attest', subject: API, credential, attested },
      { operation: 'evidence', subject: API, credential: token.digest },
      { operation: 'sign', subject: API, credential, attested },
    ]);
    expect(JSON.stringify(broker.log.entries)).not.toMatch(/the-signature|lmc1/);
    expect(await broker.call(job, 'GetIdentity', {}, got)).toMatchObject({
      identity: {
        spiffeId: API,
        credentialSha256: credential,
        evidence: [{ bearer: true, digest: token.digest }],
      },
      rules: [{ id: 'app' }],
    });
  });

  it('can neither use its credential nor attest again once the `self_signed` setting is turned off', async () => {
    const got = await broker.attest(job, [broker.mint()]);
    broker.settings.selfSigned = false;
    expect([await sign(job, got), await attest(job, [broker.mint()])]).toEqual([
      'CREDENTIAL_REVOKED',
      'SVID_UNTRUSTED',
    ]);
  });

  it('is rejected unless the client presents exactly one well-formed, self-issued certificate', async () => {
    const [own, svid] = [job, await broker.connect({ spiffeId: API })].map(
      ({ connected }) => connected.certificate!,
    );
    for (const chain of [[], [Buffer.of()], [randomBytes(300)], [own!, own!], [svid!]])
      expect(asUnauthenticatedPeer({ chain, peer: '' })).toBeUndefined();
  });
});

describe('Attest', () => {
  it('accepts a challenge once, and only on the connection it was issued to', async () => {
    const { challenge } = await broker.call(job, 'GetChallenge');
    const by = (party: Party) => attest(party, [broker.mint()], { challenge });
    expect([await by(thief), await by(job), await by(job)]).toEqual([
      'EVIDENCE_CHALLENGE_INVALID',
      'OK',
      'EVIDENCE_CHALLENGE_INVALID',
    ]);
  });

  it('rejects a bearer token presented with inconsistent or invalid evidence, and still lets its owner exchange it afterwards', async () => {
    const token = broker.mint();
    expect(await attest(thief, [token, broker.mint(OTHER)])).toBe('EVIDENCE_WRONG_HOLDER');
    expect(await attest(await broker.connect({ spiffeId: OTHER }), [token])).toBe('EVIDENCE_WRONG_HOLDER');
    expect(await attest(thief, [token, token])).toBe('EVIDENCE_INVALID');
    expect(await attest(thief, [token, ...[1, 2, 3, 4].map(() => broker.mint())])).toBe('EVIDENCE_INVALID');
    expect(await attest(thief, [token, { ...token, content: Buffer.alloc(100_000) }])).toBe(
      'EVIDENCE_INVALID',
    );
    expect(await attest(thief, [token, broker.mint(API, { issuer: 'x'.repeat(4000) })])).toBe(
      'EVIDENCE_INVALID',
    );
    expect(await attest(thief, [token, { ...token, content: Buffer.of(1) }])).toBe('EVIDENCE_UNTRUSTED');
    expect(broker.log.refusals.map(({ kind }) => kind)).toEqual(Array(7).fill('attestation'));
    expect(await attest(job, [token])).toBe('OK');
  });

  it('never grants operator access, even if the workload later gets a role', async () => {
    expect(await attest(job, [broker.mint(ALICE)])).toBe('EVIDENCE_WRONG_HOLDER');
    const got = await broker.attest(job, [broker.mint()]);
    broker.policy = policyOf(OPERATORS_POLICY.replace(ALICE, API));
    expect((await broker.call(job, 'ListFreezes', {}, got)).reason).toBe('CREDENTIAL_MISSING');
  });

  it('responds once its audit entry is durable, and fails if state or evidence cannot be stored', async () => {
    const { reached, release } = broker.log.hold();
    const waiting = attest(job, [broker.mint()]);
    await reached;
    expect(await isSettled(waiting)).toBe(false);
    release();
    expect(await waiting).toBe('OK');
    broker.storage.fault = () => 'no-space';
    expect(await attest(job, [broker.mint()])).toBe('AUDIT_UNAVAILABLE');
    broker.storage.fault = () => undefined;
    broker.store.makeReadOnly();
    expect(await attest(job, [broker.mint()])).toBe('AUDIT_UNAVAILABLE');
    expect(await attest(job, [broker.mint(API, { isBearer: false })])).toBe('OK');
  });

  it('rate-limits workloads that no rule names, so they cannot fill the audit log', async () => {
    vi.useFakeTimers({ toFake: ['performance'] });
    const [named, unnamed] = [broker.mint(), broker.mint(OTHER)];
    for (let i = 0; i < 101; i++)
      expect([await attest(job, [named]), await attest(thief, [unnamed])]).toEqual(['OK', 'OK']);
    expect([await attest(job, [named]), await attest(thief, [unnamed])]).toEqual(['OK', 'RATE_LIMITED']);
    vi.advanceTimersByTime(6_000);
    expect(await attest(thief, [unnamed])).toBe('OK');
  });
});

describe('a credential', () => {
  it('stays valid until its exact expiry time even after the workload has obtained a newer credential', async () => {
    const start = Date.now();
    vi.setSystemTime(start);
    const token = broker.mint();
    const first = await broker.attest(job, [token]);
    vi.setSystemTime(start + 1_000);
    const second = await broker.attest(job, [token]);
    vi.setSystemTime(start + 599_999);
    expect(await sign(job, first)).toBe('OK');
    const { identity } = broker.attesting.credentials.open(first.credential, job.connected);
    vi.setSystemTime(start + 600_000);
    expect([await sign(job, first), await sign(job, second)]).toEqual(['CREDENTIAL_EXPIRED', 'OK']);
    expect(broker.keyUse.callerValidator.rejectionReason({ identity, peer: '' })?.reason).toBe(
      'CREDENTIAL_EXPIRED',
    );
  });

  it('expires no later than its X.509-SVID or subject token', async () => {
    const now = Math.floor(Date.now() / 1000) * 1000;
    vi.setSystemTime(now);
    const svid = await broker.connect({ spiffeId: API, notAfter: new Date(now + 50_000) });
    expect((await broker.attest(svid, [])).expiresInMs).toBe(50_000);
    const subjectToken = broker.mint(ANN, { expiresAt: now + 20_000 });
    expect((await broker.attest(svid, [], { subjectToken })).expiresInMs).toBe(20_000);
  });

  it('is rejected if any character is changed, added or removed', async () => {
    const { credential } = await broker.attest(job, [broker.mint()]);
    const { credentials } = broker.attesting;
    for (let at = 0; at <= credential.length; at++)
      for (const other of ['', '=', 'é', String.fromCharCode(credential.charCodeAt(at) + 1)]) {
        const text = credential.slice(0, at) + other + credential.slice(at + 1);
        if (text !== credential) expect(() => credentials.open(text, job.connected)).toThrow('corrupt');
      }
    expect(await sign(await broker.connect({ spiffeId: API }), { credential: '' })).toBe(
      'CREDENTIAL_INVALID',
    );
  });

  it.each(['github', 'people'])('is revoked when the issuer %s is removed', async (issuer) => {
    const got = await broker.attest(job, [broker.mint()], {
      subjectToken: broker.mint(ANN, { issuer: 'people' }),
    });
    expect(await sign(job, got)).toBe('OK');
    broker.removed.add(issuer);
    expect(await sign(job, got)).toBe('CREDENTIAL_REVOKED');
  });

  it('is rejected on any connection once the CA of its X.509-SVID is removed', async () => {
    const svid = await broker.connect({ spiffeId: API });
    const ofCertificate = await broker.attest(svid, []);
    const ofKey = provenBy(svid, await broker.attest(svid, [], { bindToKey: true }));
    expect([await sign(svid, ofCertificate), await sign(job, ofKey)]).toEqual(['OK', 'OK']);
    broker.tls.bundles = [];
    svid.connected.isDistrusted = true;
    const asStranger = { peer: '', certificate: svid.connected.certificate };
    expect(() => broker.attesting.credentials.open(ofCertificate.credential, asStranger)).toThrow(
      'no longer accepted',
    );
    expect([await sign(svid, ofCertificate), await sign(job, ofKey)]).toEqual([
      'SVID_UNTRUSTED',
      'CREDENTIAL_REVOKED',
    ]);
  });

  it('is blocked by a freeze of its issuer, subject, token or certificate, as is re-attestation', async () => {
    const operator = await broker.connect({ spiffeId: ALICE });
    const freeze = async (kind: string, subject: unknown, method = 'Freeze') =>
      (await broker.call(operator, method, { kind, subject, reason: 'INC-1' })).reason;
    const [token, subjectToken] = [broker.mint(), broker.mint(ANN, { issuer: 'example.org' })];
    const got = await broker.attest(job, [token], { subjectToken });
    const bystander = await broker.connect({ spiffeId: API });
    const others = await broker.attest(bystander, []);
    for (const [kind, name] of [
      ['issuer', 'github'],
      ['issuer', 'example.org'],
      ['subject', ANN],
      ['workload', ANN],
      ['credential', token.digest],
      ['credential', subjectToken.digest],
      ['credential', clientCertificateOf(job.connected).sha256],
    ] as const) {
      expect([await sign(job, got), await freeze(kind, name), await sign(bystander, others)]).toEqual([
        'OK',
        'OK',
        'OK',
      ]);
      expect([await sign(job, got), await attest(job, [token], { subjectToken })], kind).toEqual(
        Array(2).fill('CREDENTIAL_FROZEN'),
      );
      await freeze(kind, name, 'Unfreeze');
    }
    await freeze('credential', hash('sha256', got.credential));
    expect(await sign(job, got)).toBe('CREDENTIAL_FROZEN');
    expect([await freeze('issuer', 'githbu'), await freeze('subject', 'ann')]).toEqual(
      Array(2).fill('REQUEST_INVALID'),
    );
  });

  it('stays valid, or stays revoked, across a live broker upgrade, but becomes invalid after a restart', async () => {
    const token = broker.mint(API, POD);
    const [former, latter] = [await broker.attest(thief, [token]), await broker.attest(job, [token])];
    const handed = JSON.stringify(broker.attesting.credentials.handOver());
    broker.start();
    expect(await sign(job, latter)).toBe('CREDENTIAL_INVALID');
    broker.attesting.credentials.takeOver(JSON.parse(handed));
    expect([await sign(job, latter), await sign(thief, former)]).toEqual(['OK', 'CREDENTIAL_REVOKED']);
  });

  it('public key fetches with and without a credential on one connection are tracked as coming from the same client', async () => {
    const got = await broker.attest(job, [broker.mint()]);
    await broker.call(job, 'GetPublicKey', { key: 'app/k' }, got);
    broker.consumers.looked(API, job.connected, 'app/k', 2);
    expect(broker.consumers.of('app/k').consumers).toMatchObject([{ knownVersion: 2 }]);
  });
});

it('`rebind: same-pod` lets a pod reuse its bearer token with a new key, which revokes the old credential and is rate-limited', async () => {
  const token = broker.mint(API, POD);
  const restarted = await broker.connect();
  const [first, second] = [await broker.attest(job, [token]), await broker.attest(restarted, [token])];
  expect([await sign(job, first), await sign(restarted, second)]).toEqual(['CREDENTIAL_REVOKED', 'OK']);
  const third = await broker.attest(job, [token]);
  expect(await attest(thief, [token])).toBe('EVIDENCE_REPLAYED');
  expect([await sign(job, first), await sign(restarted, second), await sign(job, third)]).toEqual([
    'CREDENTIAL_REVOKED',
    'CREDENTIAL_REVOKED',
    'OK',
  ]);
  expect(broker.log.entries.filter(({ operation }) => operation === 'rebind')).toMatchObject(
    Array(2).fill({ subject: API, detail: { evidence: token.digest } }),
  );
});

describe('attacks', () => {
  it("a JWT that its owner exchanges for a credential is rejected for a thief's key, even concurrently or after database loss", async () => {
    const token = broker.mint();
    expect(await Promise.all([attest(job, [token]), attest(thief, [token])])).toEqual([
      'OK',
      'EVIDENCE_REPLAYED',
    ]);
    expect(broker.log.refusals).toMatchObject([
      { subject: 'unauthenticated', detail: { workload: API, evidence: token.digest } },
    ]);
    expect(await sign(thief, { credential: String(token.content) })).toBe('CREDENTIAL_INVALID');
    const replayedInto = (store: StateStore, at = Date.now()): boolean => {
      const [replay, differences] = [new BearerReplay(new BearerRows(store)), new StateDifferences()];
      for (const draft of broker.log.entries)
        replay.replayEntry({ ...draft, leaf: 0, time: new Date(at).toISOString() } as Entry);
      replay.settle(differences);
      return !differences.isEmpty;
    };
    const empty = new StateStore(':memory:');
    expect([
      replayedInto(broker.store),
      replayedInto(empty, Date.now() + 3_600_000),
      replayedInto(empty),
    ]).toEqual([false, false, true]);
    broker.start(empty);
    expect([await attest(thief, [token]), await attest(job, [token])]).toEqual(['EVIDENCE_REPLAYED', 'OK']);
  });

  it('a stolen credential is rejected without its private key, and the denials are not attributed to its owner', async () => {
    const got = await broker.attest(job, [broker.mint()]);
    const ofKey = await broker.attest(job, [broker.mint()], { bindToKey: true });
    expect([await sign(job, got), await sign(job, provenBy(job, ofKey))]).toEqual(['OK', 'OK']);
    broker.told.length = 0;
    for (const other of [thief, await broker.connect({ spiffeId: OTHER })]) {
      expect([await sign(other, got), await sign(other, provenBy(other, got))]).toEqual(
        Array(2).fill('CREDENTIAL_WRONG_HOLDER'),
      );
      expect([await sign(other, ofKey), await sign(other, provenBy(other, ofKey))]).toEqual([
        'PROOF_MISSING',
        'PROOF_INVALID',
      ]);
    }
    expect(new Set(broker.log.refusals.map(({ subject }) => subject))).toEqual(
      new Set(['unauthenticated', OTHER]),
    );
    expect(broker.told).toEqual([]);
  });

  it('a stolen X.509-SVID and key do not satisfy a rule that requires a second kind of evidence', async () => {
    broker.policy = rules(', evidence: { has: [x509-svid, oidc] }');
    const svid = await broker.connect({ spiffeId: API });
    expect([await sign(svid), await sign(svid, await broker.attest(svid, []))]).toEqual(
      Array(2).fill('POLICY_DENIED'),
    );
    expect(await sign(svid, await broker.attest(svid, [broker.mint()]))).toBe('OK');
  });

  it("a gateway cannot obtain a credential with a client's certificate but not its key, or alter a client's Attest request", async () => {
    const svid = await broker.connect({ spiffeId: API });
    expect(await attest({ ...svid, key: thief.key }, [])).toBe('PROOF_INVALID');
    for (const altered of [{ bindToKey: false }, { evidence: [] }, { subjectToken: broker.mint(BOB) }])
      expect(await attest(svid, [broker.mint()], { bindToKey: true }, altered)).toBe('PROOF_INVALID');
  });

  it("a workload acting for users cannot share permissions or cached responses between them, or reuse another workload's user token", async () => {
    const agent = await broker.connect({ spiffeId: API });
    const subjectToken = broker.mint(ANN);
    const forAnn = await broker.attest(agent, [], { subjectToken });
    const forBob = await broker.attest(agent, [], { subjectToken: broker.mint(BOB) });
    const forEve = await broker.attest(agent, [], { subjectToken: broker.mint(EVE) });
    const same = { requestId: randomBytes(16) };
    expect([await sign(agent, forAnn, same), await sign(agent, forEve)]).toEqual(['OK', 'POLICY_DENIED']);
    expect([await sign(agent, forBob, same), await sign(agent, {}, same)]).toEqual(
      Array(2).fill('REQUEST_INVALID'),
    );
    expect(await sign(agent, await broker.attest(agent, [], { subjectToken }), same)).toBe('OK');
    expect(broker.log.uses.filter(({ performed }) => performed === 'yes')).toHaveLength(1);
    expect(await attest(await broker.connect({ spiffeId: OTHER }), [], { subjectToken })).toBe(
      'EVIDENCE_REPLAYED',
    );
  });
});
