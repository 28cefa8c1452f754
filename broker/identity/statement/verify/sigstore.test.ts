import { Verifier } from '@sigstore/verify';
import { expect, test, vi } from 'vitest';
import { SLSA } from '../../../../test/fakes/identity/statements.ts';
import { createSigstore } from '../../../../test/fakes/releases/sigstore.ts';
import { appraiseStatement } from './appraise-statement.ts';
import { verifyBundle } from './sigstore.ts';

const WORKFLOW = 'https://ci.example.org/release.yml';
const sigstore = {
  issuer: 'https://ci.example.org',
  identity: `${WORKFLOW}@refs/tags/v1`,
  repositoryId: '7',
};
const EARLY = '2026-05-01T00:00:00Z';
const LATE = '2026-06-01T00:00:00Z';
const { trustedRoot, log, bundle } = await createSigstore(sigstore);
const source = {
  name: 'build',
  signer: 's',
  predicateType: SLSA,
  record: {},
  publicKeys: [],
  trustedRoot,
  sigstore,
};
const good = bundle([LATE]);
const appraise = (json, settings = {}) =>
  appraiseStatement({ content: btoa(JSON.stringify(json)), now: Date.parse(LATE) }, [
    { ...source, ...settings },
  ]);
const untrusted = (why: RegExp) =>
  expect.objectContaining({ reason: 'EVIDENCE_UNTRUSTED', message: expect.stringMatching(why) });

test('an instance without logs needs a signed timestamp, and nothing more', () => {
  expect(appraise(good).issuedAt).toBe(Date.parse(LATE));
  expect(() => appraise(bundle([]))).toThrow(untrusted(/expected 1 timestamps, got 0/));
});

test.each([
  ['tlogs', /expected 1 tlog/],
  ['ctlogs', /expected 1 SCTs/],
])('rejects a timestamped bundle that is in no log, if the trusted root has `%s`', (name, why) => {
  expect(() => appraise(good, { trustedRoot: { ...trustedRoot, [name]: [log] } })).toThrow(untrusted(why));
});

test('a later timestamp, or a later time in the predicate, does not make a statement younger', () => {
  expect(appraise(bundle([LATE, EARLY])).issuedAt).toBe(Date.parse(EARLY));
  expect(appraise(bundle([EARLY], { at: LATE }), { issuedAt: '/at' }).issuedAt).toBe(Date.parse(EARLY));
});

test("ignores a log entry's time if no inclusion promise signs it", () => {
  const { verify } = Verifier.prototype;
  // The instance has no log, so add the entry after the library has verified the bundle.
  using _spy = vi.spyOn(Verifier.prototype, 'verify').mockImplementation(function (entity) {
    const signer = verify.call(this, entity);
    entity.timestamps.push({ $case: 'transparency-log', tlogEntry: { integratedTime: '1' } });
    return signer;
  });
  expect(appraise(good).issuedAt).toBe(Date.parse(LATE));
});

test("the predicate cannot replace the certificate's claims", () => {
  const record = { source_ref: '/ref', source_sha: '/ref' };
  expect(appraise(bundle([LATE], { ref: 'main' }), { record }).claims).toEqual({
    source_ref: 'refs/tags/v1',
    source_sha: '',
  });
});

test.each([
  [{ issuer: 'https://other.example.org' }, /another issuer/],
  [{ identity: `${WORKFLOW}@refs/tags/v2` }, /another identity/],
  [{ identity: `${WORKFLOW}.old@refs/tags/*` }, /another identity/],
  [{ repositoryId: '8' }, /another repository_id, 7$/],
])('rejects a bundle if the source expects %j', (change, why) => {
  expect(() => appraise(good, { sigstore: { ...sigstore, ...change } })).toThrow(untrusted(why));
});

test('rejects a bare envelope, and a bundle without a certificate', () => {
  expect(() => appraise(good.dsseEnvelope)).toThrow(untrusted(/not a bare envelope/));
  const verificationMaterial = { publicKey: { hint: 'k' } };
  expect(() => appraise({ ...good, verificationMaterial })).toThrow(untrusted(/has no certificate/));
});

test('rejects a bundle that signs something other than the statement', () => {
  const why = /does not sign the statement/;
  expect(() => verifyBundle(good, Buffer.from('{}'), source)).toThrow(why);
  const messageSignature = { messageDigest: { algorithm: 'SHA2_256', digest: 'AAAA' }, signature: 'AAAA' };
  expect(() => appraise({ ...good, messageSignature })).toThrow(untrusted(why));
});

test('one of several trusted roots must verify the whole bundle', async () => {
  const other = (await createSigstore(sigstore)).trustedRoot;
  expect(appraise(good, { trustedRoot: [{ ...other, tlogs: [log] }, trustedRoot] }).signer).toBe('s');
  const halves = [
    { ...trustedRoot, timestampAuthorities: other.timestampAuthorities },
    { ...other, timestampAuthorities: trustedRoot.timestampAuthorities },
  ];
  expect(() => appraise(good, { trustedRoot: halves })).toThrow(untrusted(/timestamp/));
});
