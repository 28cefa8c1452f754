// @module-tag heavy

import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { afterAll, afterEach, beforeEach, expect, it, vi } from 'vitest';
import { ROOT, spkiOf } from '../../../test/fakes/certificates/certificate-fixture.ts';
import { ParentCa, webProfile } from '../../../test/fakes/certificates/parent-ca.ts';
import {
  API,
  failureOf,
  isSettled,
  KeyUseFixture,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { distinctPublicKeys } from '../../keys/public-keys.ts';
import { issuerAlarms, issuerWarnings } from '../../server/policy/issuer-validity.ts';
import { parseCsr } from './issuance/csr.ts';
import { issuerCsrs } from './issuer-csr.ts';

const KEY = 'app/ca';
const parent = await ParentCa.make();
let fixture: KeyUseFixture;
let issuer: string;
beforeEach(() => {
  fixture = new KeyUseFixture();
});
afterEach(() => fixture.close());
afterAll(() => parent[Symbol.dispose]());

async function prepare(algorithm = 'ES256', verify = '') {
  issuer = await parent.certifyKey((await fixture.create(KEY, algorithm, { verify })).objects[0]!.publicKey);
  const next = await fixture.administration.prepareNext(KEY, []);
  fixture.forgetWhatWas();
  return next;
}
const ask = (version = 0, key = KEY) =>
  issuerCsrs(fixture.keyUse.ownSigning, [ROOT, { ...ROOT, issuer }], fixture.catalog.versions(key), version);
const signatures = (): number => fixture.tokens.reduce((sum, token) => sum + token.count('sign'), 0);

it.each(['ES256', 'ES512', 'RS256', 'PS256', 'Ed25519'])(
  "creates a CSR that OpenSSL verifies and issues a certificate for, for each public key of a CA key's next version: %s",
  async (algorithm) => {
    const next = await prepare(algorithm);
    const { version, requests } = await ask();
    const certified: Buffer[] = [];
    for (const { der } of requests) {
      expect(await parent.openssl`req -verify -inform DER -in ${der} -noout -text`).toMatch(
        /O ?= ?Example, CN ?= ?issuing.*CA:TRUE, pathlen:0.*Certificate Sign, CRL Sign/s,
      );
      expect(await parent.openssl`req -verify -inform DER -in ${der} -noout`).toContain('verify OK');
      // The parent CA may also be a Lastmile broker.
      expect(parseCsr(der).subject).toHaveLength(2);
      certified.push(spkiOf(new X509Certificate(await parent.certify(der)).publicKey));
    }
    expect([version, certified]).toEqual([2, distinctPublicKeys(next).map((key) => Buffer.from(key))]);
    expect(fixture.log.uses).toMatchObject(
      requests.map(({ kid }) => ({ operation: 'sign-csr', version: 2, performed: 'yes', detail: { kid } })),
    );
  },
);

it("a renewal CSR requests the current subject key identifier, and a warning appears if the issuer's certificates disagree on it", async () => {
  await prepare();
  const first = issuer;
  const warnings = (renewed: string) =>
    issuerWarnings({ ...ROOT, issuer: first + renewed }, Date.now()).filter((line) =>
      line.includes('identifier'),
    );
  const publicKey = fixture.catalog.find(KEY, 1)!.objects[0]!.publicKey;
  const extensions = 'basicConstraints=critical,CA:TRUE\nsubjectKeyIdentifier=0a0b0c0d\n';
  issuer =
    await parent.openssl`x509 -new -subj /O=Example/CN=issuing -force_pubkey ${publicKey} -extfile ${extensions} -CA root.pem -CAkey root.key -days 900`;
  const renewed = await parent.certify((await ask(1)).requests[0]!.der);
  expect(await parent.openssl`x509 -in ${renewed} -noout -ext subjectKeyIdentifier`).toContain('0A:0B:0C:0D');
  await expectAlarm(
    'profile-issuer-identifiers-differ',
    issuerAlarms({ ...ROOT, issuer: first + renewed }, Date.now()),
  );
  expect(warnings(renewed)).toEqual([expect.stringContaining('0a0b0c0d')]);
  expect(warnings(await parent.certifyKey(publicKey))).toEqual([]);
});

it("refuses, with a reason, to create a CA's CSR for a missing or compromised key version, or a key that is not a CA key", async () => {
  await fixture.catalog.changeStates([await prepare()], 'compromised');
  await fixture.create('app/other', 'ES256');
  const ofLog = await fixture.create('lastmile/log', 'Ed25519');
  issuer += await parent.certifyKey(ofLog.objects[0]!.publicKey);
  expect((await failureOf(ask())).message).toContain('lastmile keys rotate app/ca');
  expect((await failureOf(ask(2))).message).toBe('app/ca#2 is compromised');
  expect((await failureOf(ask(3))).message).toBe('app/ca has no version 3');
  expect((await failureOf(ask(1, 'app/other'))).message).toContain('no certificate profile');
  expect((await failureOf(ask(1, 'lastmile/log'))).message).toContain('cannot be used as an issuer key');
  expect(signatures()).toBe(0);
  expect((await ask(1)).version).toBe(1);
});

it("a profile alone gets no CSR or CRL from a key whose signatures need a quorum's votes", async () => {
  const version = await prepare();
  const publicKey = JSON.stringify(generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }));
  const use = (operation: string, terms: object) => {
    const rule = { id: 'release', workloads: [API], keys: ['app/*'], operations: [operation], ...terms };
    const approvers = [{ id: 'sam', spiffeId: 'none', keys: [{ method: 'jws', publicKey }] }];
    const certificateProfiles = [webProfile(issuer, 'http://pki.example')];
    const groups = { security: ['sam'] };
    fixture.policy = policyOf(
      JSON.stringify({ version: 1, rules: [rule], approvers, groups, certificateProfiles }),
    );
  };
  const crlRefusal = () =>
    fixture.keyUse.ownSigning.rejectionReason({
      operation: 'sign-crl',
      version: fixture.catalog.find(KEY, 1),
    });
  const quorum = { approvals: 1, of: 'security', within: '1h' };

  use('sign', { quorum });
  expect((await failureOf(ask(version.version))).message).toContain('no rule allows sign-certificate');
  expect(crlRefusal()?.message).toContain('no rule allows sign-certificate');
  expect(signatures()).toBe(0);

  // `rotation.needs: certificate` allows this one.
  const names = { like: new Uint8Array(), subject: ['CN=Releases'], dnsNames: [] };
  await issuerCsrs(fixture.keyUse.ownSigning, [], fixture.catalog.versions(KEY), 0, names, true);

  use('sign-certificate', { quorum, certificate: { profiles: ['web'] } });
  expect((await ask()).version).toBe(version.version);
  expect(crlRefusal()).toBeUndefined();
});

it('signs nothing with a pool key', async () => {
  const version = await fixture.create('app/pool-es256-000001', 'ES256');
  const refusal = fixture.keyUse.ownSigning.rejectionReason({ operation: 'sign-crl', version });
  expect(refusal?.message).toContain('is a pool key');
});

it('signs no CSR if the key is frozen while the request waits for a token', async () => {
  await prepare();
  const choose = fixture.pool.choose.bind(fixture.pool);
  vi.spyOn(fixture.pool, 'choose').mockImplementationOnce(async (...all) => {
    await fixture.freezes.put({ kind: 'key', subject: KEY, reason: 'incident', by: 'alice', since: '' });
    return choose(...all);
  });
  const refused = failureOf(ask());
  expect([(await refused).reason, signatures()]).toEqual(['CONFLICT', 0]);
});

it('withholds a bad signature even with `verify: never`, and retries on the other token', async () => {
  await prepare('ES256', 'never');
  let faults = 1;
  for (const token of fixture.tokens) token.fault = () => (faults-- > 0 ? 'wrong-bytes' : undefined);
  await parent.certify((await ask()).requests[0]!.der);
  expect(fixture.log.uses).toMatchObject([{ attempts: [{ outcome: 'mismatch' }, { outcome: 'ok' }] }]);
  expect(fixture.tokens.flatMap(({ findings }) => findings)).toHaveLength(1);
});

it('releases no CSR until its audit entry is durable', async () => {
  await prepare();
  const disk = fixture.log.hold();
  const refused = failureOf(ask());
  await disk.reached;
  expect(await isSettled(refused)).toBe(false);
  fixture.log.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'the disk is full');
  disk.release();
  expect(await refused).toMatchObject({ reason: 'AUDIT_UNAVAILABLE', performed: 'yes' });
});
