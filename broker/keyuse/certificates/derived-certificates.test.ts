// @module-tag heavy

import 'reflect-metadata';
import { X509Certificate } from 'node:crypto';
import { Extension } from '@peculiar/x509';
import { afterAll, afterEach, beforeEach, expect, test } from 'vitest';
import { claimSubject } from '../../../policy/names/claim-name.ts';
import { IssuingFixture, issuingPolicy } from '../../../test/fakes/certificates/issuing-fixture.ts';
import { ParentCa, webProfile } from '../../../test/fakes/certificates/parent-ca.ts';
import { API, callerOf, callFor, OTHER, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { typedSigner } from '../../../test/fakes/key-use/typed-signer.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { typedHandlers } from '../../api/workload/typed-handlers.ts';
import { valuesOf } from '../../audit/query/dimensions.ts';
import { callerFields } from '../../identity/caller-facts.ts';
import { CallerValidator } from '../../identity/caller-validator.ts';
import { Credentials } from '../../identity/credential/credentials.ts';
import { originText } from '../../identity/origin.ts';
import { ORIGIN_OID, UTF8_STRING } from '../../identity/x509/lineage.ts';
import { needsOrigin } from '../../identity/x509/needs-origin.ts';
import { trustBundleFromPem } from '../../identity/x509/trust-bundle.ts';
import { verifyX509Svid } from '../../identity/x509/x509-svid.ts';
import { codec } from '../../proto/codec.ts';
import { TrustedConnections } from '../../server/reload/trusted-connections.ts';
import { actorOf } from '../withdrawal.ts';
import { CertificateStatus } from './certificate-status.ts';
import { tagged } from './issuance/der.ts';

const SUBJECT = 'spiffe://partner.example/ann';
const TOKEN = { kind: 'oidc', issuer: 'sso', sub: 'u1', claims: { team: 'réd' }, digest: 'token' };
const onBehalfOf = {
  subject: SUBJECT,
  priorActors: [],
  evidence: { ...TOKEN, issuer: 'users', digest: 'user' },
};
const credential = {
  type: 'issued',
  sha256: 'credential',
  keySha256: 'key',
  aliases: ['alias'],
  notAfter: Infinity,
  attested: { evidence: [TOKEN] },
};
const requester = { ...callerOf(API), identity: { ...callerOf(API).identity, credential } };

const parent = await ParentCa.make();
const foreign = await createTestPki({ trustDomain: 'example.org' });
let ca: IssuingFixture;
beforeEach(async () => {
  ca = await new IssuingFixture(['one']).start(parent);
  ca.policy = policyOf(issuingPolicy({ ...webProfile(ca.issuers, 'http://a'), names: { uri: [OTHER] } }));
});
afterEach(() => ca.close());
afterAll(() => parent[Symbol.dispose]());

const bundle = () => trustBundleFromPem('example.org', [ca.issuers, foreign.rootPem]);
const isOwnKey = (digest: string) => ca.catalog.withKeyDigest(digest).length > 0;
const connected = (chain, isOwn = isOwnKey) => ({
  identity: verifyX509Svid(chain, bundle(), Date.now(), isOwn),
  peer: '',
  certificate: chain[0],
});
const validator = (certificateStatus = ca.certificates.status) =>
  new CallerValidator({
    freezes: ca.freezes,
    clock: Date,
    audit: ca.log,
    administrators: () => [OTHER],
    certificateStatus,
  });
const reasonFor = (caller, status?) => validator(status).rejectionReason(caller)?.reason;
const unfreezeAs = (caller) => validator().identify(caller, callFor(), 'Admin.Unfreeze');
const freeze = (kind, subject) => ca.freezes.put({ kind, subject, reason: 'stolen', by: '', since: '' });
const revoke = (caller) => ca.revoke({ serials: [caller.identity.credential.serialNumber.toLowerCase()] });

async function derive(caller = requester, hasOrigin = true) {
  let der: Uint8Array | undefined;
  const typedSigning = {
    mayRequest: () => true,
    sign: async (...request) => {
      const done = await ca.keyUse.typedSigning.sign(...request);
      der = done.result;
      return done;
    },
  };
  const { SignCertificate } = typedHandlers(
    { ...ca.keyUse, typedSigning, needsOrigin: () => hasOrigin },
    { profileOf: (id) => ca.policy.certificateProfile(id), notBeforeOf: () => 'none', now: Date.now },
    () => ({}),
  );
  const request = {
    key: 'ca',
    profile: 'web',
    publicKey: { spki: typedSigner('ES256').key.publicKey, uris: [OTHER] },
  };
  await SignCertificate(caller, callFor(), codec('lastmile.v1.SignCertificateRequest').encode(request));
  return connected([der]);
}

async function foreignChain(origin: string) {
  const extension = new Extension(
    ORIGIN_OID,
    false,
    new Uint8Array(tagged(UTF8_STRING, Buffer.from(origin))),
  );
  return (await foreign.issue({ spiffeId: OTHER, extraExtensions: [extension] })).chain;
}

test.each([
  ['issuer', 'sso'],
  ['workload', API],
  ['claim', claimSubject('sso', 'team', 'réd')],
  ['credential', 'token'],
  ['credential', 'credential'],
  ['credential', 'alias'],
  ['credential', 'key'],
])('a freeze of the %s %s ends all that derives from it', async (kind, subject) => {
  const login = await derive();
  const second = await derive(login);
  const { lineage } = second.identity.credential;
  const attested = new Credentials({}).issue({
    spiffeId: OTHER,
    attested: { evidence: [] },
    aliases: [],
    bindings: [],
    signers: [],
    notAfter: Infinity,
    lineage,
  });
  const all = [login, second, attested];
  for (const caller of all) expect(reasonFor(caller)).toBeUndefined();
  await freeze(kind, subject);
  for (const caller of all) expect(reasonFor(caller)).toBe('CREDENTIAL_FROZEN');
});

test.each([
  ['subject', SUBJECT],
  ['trust-domain', 'partner.example'],
  ['issuer', 'users'],
])('a freeze of the delegating %s ends the certificate', async (kind, subject) => {
  const delegated = {
    ...requester.identity,
    credential: { ...credential, attested: { evidence: [], onBehalfOf } },
  };
  const caller = connected(await foreignChain(originText(delegated)), () => true);
  await freeze(kind, subject);
  expect(reasonFor(caller)).toBe('CREDENTIAL_FROZEN');
});

test('a detector’s freeze of the requester ends no certificate until an operator repeats it', async () => {
  const login = await derive();
  await ca.freezes.put({
    kind: 'workload',
    subject: API,
    reason: 'anomaly finding 1',
    by: 'lastmile',
    since: '',
  });
  expect(reasonFor(login)).toBeUndefined();
  await freeze('workload', API);
  expect(reasonFor(login)).toBe('CREDENTIAL_FROZEN');
});

test('an administrator can lift freezes unless the origin is frozen', async () => {
  const login = await derive();
  await freeze('trust-domain', 'example.org');
  await unfreezeAs(login);
  await freeze('issuer', 'sso');
  await expect(unfreezeAs(login)).rejects.toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
});

test('a revocation ends the certificate and its descendants, also after a restart', async () => {
  const login = await derive();
  const all = [login, await derive(login), await derive()];
  await revoke(login);
  const expected = ['SVID_UNTRUSTED', 'SVID_UNTRUSTED', undefined];
  expect(all.map((one) => reasonFor(one))).toEqual(expected);
  await ca.restart();
  expect(all.map((one) => reasonFor(one))).toEqual(expected);
});

test("a peer's revocation applies, and so does one that is pending replication", async () => {
  const login = await derive();
  const [{ authorityKeyId, serial }] = login.identity.credential.lineage.certificates;
  const calls = [{ method: 'revoke', parameters: [{ serials: { [authorityKeyId]: [serial] } }] }];
  const listeners = [];
  const member = (unsent) =>
    new CertificateStatus({
      ...ca,
      cluster: { unsent: () => unsent, follow: (_, one) => listeners.push(one) },
    });
  const status = member([]);
  expect(reasonFor(login, status)).toBeUndefined();
  listeners[0](calls);
  expect(reasonFor(login, status)).toBe('SVID_UNTRUSTED');
  expect(reasonFor(login, member(calls))).toBe('SVID_UNTRUSTED');
});

test('a login without an origin works until its CA version is compromised', async () => {
  const old = await derive(requester, false);
  await freeze('issuer', 'sso');
  await ca.bring(1, 'deactivated');
  expect(reasonFor(old)).toBeUndefined();
  await ca.bring(1, 'compromised');
  expect(reasonFor(old)).toBe('SVID_UNTRUSTED');
});

test('a connection that opened during startup or an upgrade gets its origin', async () => {
  const connections = new TrustedConnections(bundle);
  const caller = connections.opened(1, { chain: [(await derive()).certificate], peer: '' });
  connections.recogniseOwnKeys(isOwnKey);
  connections.revalidateAll();
  await freeze('issuer', 'sso');
  expect(reasonFor(caller)).toBe('CREDENTIAL_FROZEN');
});

test('endless renewal keeps the first origin and the latest certificate', async () => {
  let previous = await derive();
  for (let i = 0; i < 10; i++) previous = await derive(previous);
  const latest = await derive(previous);
  await freeze('issuer', 'sso');
  expect(reasonFor(latest)).toBe('CREDENTIAL_FROZEN');
  await revoke(previous);
  expect(reasonFor(latest)).toBe('SVID_UNTRUSTED');
});

test('refuses to derive a certificate instead of forgetting an identity', () => {
  const origin = Array.from({ length: 8 }, (_, i) => ({ id: `${API}${i}` }));
  expect(() =>
    originText({ ...requester.identity, credential: { ...credential, lineage: { origin } } }),
  ).toThrow('too many others');
});

test('entries and votes are indexed under the origin', async () => {
  const login = await derive();
  for (const entry of [callerFields(login), actorOf(login)]) {
    expect(valuesOf(entry, 'issuer')).toContain('sso');
    expect(valuesOf(entry, 'evidence')).toEqual(['credential', 'token']);
  }
});

test('another CA cannot name an origin', async () => {
  const caller = connected(await foreignChain(originText(requester.identity)));
  expect(callerFields(caller).attested).toBeUndefined();
});

test.each(['{', '[null]', '[{"id":"a","digests":["a"],"evidence":[{}],"certificates":[]}]'])(
  'rejects the malformed origin %s',
  async (text) => {
    const chain = await foreignChain(text);
    expect(() => connected(chain, () => true)).toThrow('origin extension cannot be read');
  },
);

test('only a certificate that can authenticate to the broker needs an origin', () => {
  const issuer = new X509Certificate(foreign.rootPem);
  const svid = { issuer, uris: [OTHER], isCa: false };
  const empty = { trustDomain: 'example.org', roots: [] };
  expect(needsOrigin(svid, [bundle()])).toBe(true);
  expect(needsOrigin(svid, [empty])).toBe(false);
  expect(needsOrigin(svid, [empty], 'spiffe://example.org/ns')).toBe(true);
  expect(needsOrigin({ ...svid, uris: [] }, [bundle()])).toBe(false);
  expect(needsOrigin({ ...svid, uris: [SUBJECT] }, [bundle()])).toBe(false);
  expect(needsOrigin({ ...svid, isCa: true }, [bundle()])).toBe(false);
  expect(needsOrigin({ ...svid, isCa: true }, [{ ...empty, people: { roots: [issuer] } }])).toBe(true);
});
