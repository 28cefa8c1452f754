/** Checks what the holder of the renewal CA's key can make a listener accept. */

import { createPublicKey, sign, X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { keyDigest, newKeyPem, renewalRequest } from '../../../test/fakes/certificates/renewal-request.ts';
import { checkCutOffs } from '../../identity/cut-off-check.ts';
import { verifyX509Svid } from '../../identity/x509/x509-svid.ts';
import { signed } from '../certificates/issuance/der.ts';
import { subjectKey } from '../certificates/issuance/subject-key.ts';
import { encodeRenewal, renewalAnchors } from './renewal-ca.ts';
import { Renewals } from './renewals.ts';

const APP = 'spiffe://example.org/app';
const OTHER = 'spiffe://example.org/other';
const NOW = Date.UTC(2030, 0);
const spkiOf = (pem: string) => createPublicKey(pem).export({ type: 'spki', format: 'der' });
const caKey = newKeyPem();
const version = { state: 'active', objects: [{ publicKey: spkiOf(caKey) }], takenOff: [] };
const anchors = renewalAnchors({ versions: () => [version] });
const bundle = { trustDomain: 'example.org', roots: [], renewal: { ...anchors, workloads: new Set([APP]) } };

const signAsCa = (tbs: Uint8Array) => sign('sha256', tbs, { key: caKey, dsaEncoding: 'ieee-p1363' });

function forge(spiffeId: string, first: object, keyPem = newKeyPem()) {
  const line = { root: 'ab', issuedAt: 0, versions: [1] };
  const origin = JSON.stringify([
    { id: spiffeId, key: 'cd', digests: ['ef'], evidence: [], certificates: [], line, ...first },
  ]);
  const key = subjectKey(spkiOf(keyPem));
  const tbs = encodeRenewal(spkiOf(caKey), { spiffeId, key, origin, notBefore: NOW, notAfter: NOW + 1000 });
  return signed(tbs, 'ES256', signAsCa(tbs));
}

const identityOf = (der: Uint8Array, trusted = bundle) => verifyX509Svid([der], trusted, NOW, () => true);
const verify = (spiffeId: string, first: object = {}, trusted = bundle) =>
  identityOf(forge(spiffeId, first), trusted);

it("accepts an opted-in workload, and lists its line's root as an authority", () => {
  expect(verify(APP).credential).toMatchObject({
    isFromRenewalCa: true,
    authorityKeys: [expect.any(String), 'ab'],
  });
});

it.each([
  ['a workload that has not opted in', OTHER, {}, 'only for `renewal.workloads`'],
  ["another workload's line", APP, { id: OTHER }, 'same SPIFFE ID'],
  ['a certificate without a line', APP, { line: undefined }, 'same SPIFFE ID'],
  ['a malformed line', APP, { line: { root: 'ab' } }, 'cannot be read'],
])('refuses %s', (_, id, first, message) => {
  expect(() => verify(id, first)).toThrow(message);
});

it('refuses its key as a part of the ordinary trust bundle', () => {
  const roots = anchors.roots.map(({ raw }) => new X509Certificate(raw));
  expect(() => verify(APP, {}, { ...bundle, roots, renewal: { ...bundle.renewal, roots: [] } })).toThrow(
    'only on the workload listener',
  );
});

it('dates a line by its first certificate, so that a renewal at a stale member escapes no cut-off', () => {
  const cutOff = { workload: APP, time: new Date(NOW - 1000).toISOString(), admitted: [] };
  expect(checkCutOffs({ cutOffsOf: () => [cutOff] }, verify(APP))?.reason).toBe('CREDENTIAL_FROZEN');
});

const renewals = new Renewals({
  settings: () => ({ workloads: [APP], lifetimeMs: 60_000, moveFrom: 'ab', moveTo: 'cd' }),
  lines: { bootstrapRoots: () => [], isRootTrusted: () => true },
  successors: { historyOf: () => new Map(), bind: () => [] },
  callerValidator: { rejectionReason: () => undefined },
  freezes: { isFrozen: () => false, cutOffsOf: () => [] },
  catalog: {
    find: () => ({ ...version, version: 2 }),
    withKeyDigest: (digest) => (digest === keyDigest(caKey) ? [{ version: 1 }] : []),
  },
  signing: {
    signRenewal(_caller, _call, { build }) {
      const message = build(spkiOf(caKey));
      return { message, signature: signAsCa(message), recheck: () => undefined };
    },
  },
  audit: { append: () => undefined },
  tls: { chain: [] },
  hasAccess: () => true,
  stopsAtAddress: () => false,
  generation: () => '',
  now: () => NOW,
});

async function renewedLine(changes = {}) {
  const keyPem = newKeyPem();
  const der = forge(APP, { line: { root: 'ab', issuedAt: 0, versions: [] } }, keyPem);
  const { certificate } = await renewals.renew(
    { identity: identityOf(der), certificate: der, peer: '' },
    {
      ...renewalRequest({ certificatePem: String(new X509Certificate(der)), keyPem }, newKeyPem()),
      ...changes,
    },
  );
  const { lineage } = identityOf(new X509Certificate(certificate).raw).credential;
  return lineage.origin[0].line;
}

it('records the version that signed a certificate, even if its line omits that version', async () => {
  expect((await renewedLine()).versions).toEqual([1, 2]);
});

it("moves the line of a host without the new root, if the broker's certificate is from another CA", async () => {
  expect((await renewedLine({ trustedRoots: ['ef'] })).root).toBe('cd');
});

it('renews nothing for a self-signed connection', async () => {
  await expect(renewals.renew({ peer: '' }, {})).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
});
