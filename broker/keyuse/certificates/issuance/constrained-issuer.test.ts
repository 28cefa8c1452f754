// @module-tag heavy

/** Compares issuance under name constraints with `openssl verify`. */

import { generateKeyPairSync, sign, X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import {
  CertificateFixture,
  input,
  openssl,
  SELF,
  spkiOf,
} from '../../../../test/fakes/certificates/certificate-fixture.ts';
import { certificateRequest } from './sign-certificate.ts';

const keys = {
  issuer: generateKeyPairSync('ec', { namedCurve: 'P-256' }),
  parent: generateKeyPairSync('ed25519'),
};
let fixture: CertificateFixture;
let unconstrained: string;
beforeAll(async () => {
  fixture = await CertificateFixture.make();
  for (const [name, { privateKey }] of Object.entries(keys))
    writeFileSync(fixture.path(name), privateKey.export({ format: 'pem', type: 'pkcs8' }));
  unconstrained = authority('');
});
afterAll(() => fixture.close());

function authority(constraints, name = 'issuer', ...more) {
  return openssl(
    ...[
      'req',
      '-x509',
      '-key',
      fixture.path(name),
      '-subj',
      `/CN=${name}`,
      '-addext',
      'keyUsage=keyCertSign',
    ],
    ...(constraints ? ['-addext', `nameConstraints=critical,${constraints}`] : []),
    ...more,
  );
}

/** @param text names such as `dns=a.test cn=x`, all of which the profile allows */
async function issue(issuer, text) {
  const { cn, ...names } = { cn: [], dns: [], uri: [], email: [], ip: [] };
  for (const [kind, value] of text.split(' ').map((name) => name.split('='))) (names[kind] ?? cn).push(value);
  const profile = fixture.web({
    issuer,
    names,
    wildcards: true,
    possession: 'none',
    extKeyUsage: ['clientAuth'],
  });
  const subject = cn.map((value) => ({ type: 'CN', value }));
  const applicant = { ...SELF, spki: fixture.root.key.publicKey, subject, names };
  const request = certificateRequest(input(profile, applicant), profile, Date.now());
  const built = await request.build({ ...fixture.root.key, publicKey: spkiOf(keys.issuer.publicKey) });
  const signer = { key: keys.issuer.privateKey, dsaEncoding: 'ieee-p1363' } as const;
  return new X509Certificate(built.finish(sign('sha256', built.content.bytes, signer)));
}

const VIOLATION = { reason: 'REQUEST_INVALID', message: expect.stringContaining('name constraints') };

test.each([
  [
    'permitted;DNS:A.test',
    ['dns=a.test', 'dns=b.c.a.test', 'dns=*.a.test', 'ip=10.0.0.1'],
    ['dns=ba.test', 'dns=a.test dns=b.test'],
  ],
  [
    'permitted;DNS:a.test',
    ['cn=api', 'cn=B.a.test', 'cn=b.test dns=a.test'],
    ['cn=b.test', 'cn=b_c.test ip=10.0.0.1'],
  ],
  ['permitted;DNS:.a.test', ['dns=b.a.test', 'dns=*.a.test'], ['dns=a.test']],
  ['permitted;DNS:x.a.test,permitted;DNS:b.test', ['dns=x.a.test dns=b.test'], ['dns=*.a.test']],
  [
    'permitted;DNS:a.test,excluded;DNS:c.b.a.test',
    ['dns=b.a.test', 'dns=*.a.test'],
    ['dns=c.b.a.test', 'dns=*.c.b.a.test'],
  ],
  // Excludes the empty DNS name, and so every host.
  ['DER:3006a10430028200', ['ip=10.0.0.1'], ['dns=a.test']],
  [
    'permitted;URI:a.test',
    ['uri=spiffe://a.test/x', 'uri=https://a.test:8443/x'],
    ['uri=spiffe://b.a.test/x', 'uri=urn:a.test', 'uri=https://a.test@b.test/'],
  ],
  ['excluded;URI:.a.test', ['uri=spiffe://a.test/x'], ['uri=https://b.a.test:1/', 'uri=urn:x:y']],
  ['permitted;email:A.test', ['email=x@a.test'], ['email=x@b.a.test', 'email=a.test@b.test']],
  [
    'permitted;email:.a.test,excluded;email:x@b.a.test',
    ['email=y@b.a.test'],
    ['email=y@a.test', 'email=x@b.a.test'],
  ],
  ['permitted;email:Ops@A.test', ['email=Ops@a.test'], ['email=ops@a.test', 'email=DevOps@a.test']],
  [
    'permitted;IP:10.0.0.0/255.128.0.0,excluded;IP:10.0.0.1/255.255.255.255',
    ['ip=10.127.255.255'],
    ['ip=10.128.0.0', 'ip=10.0.0.1', 'ip=2001:db8::1'],
  ],
  ['permitted;IP:2001:db8::/ffff:ffff::', ['ip=2001:db8::1'], ['ip=2001:db9::1', 'ip=32.1.13.184']],
  ['excluded;IP:::/::', ['ip=10.0.0.1'], ['ip=::1']],
  ['excluded;IP:0.0.0.0/0.0.0.0', ['ip=::1'], ['ip=10.0.0.1']],
])(
  'accepts and rejects the same names as `openssl verify` under the name constraints %s',
  async (constraints, accepted, rejected) => {
    const issuer = authority(constraints);
    for (const names of accepted)
      expect(fixture.verified(await issue(issuer, names), issuer), names).toContain('OK');
    for (const names of rejected) {
      await expect(issue(issuer, names), names).rejects.toMatchObject(VIOLATION);
      const leaf = await issue(unconstrained, names);
      expect(() => fixture.verified(leaf, issuer), names).toThrow(/subtree violation|name syntax/);
    }
  },
);

test.each(['dns=*.a.test', 'uri=https://b.a.test./', 'uri=https://user@b.a.test/', 'uri=https://10.0.0.1/'])(
  "rejects the certificate name %s, which could match a host that the issuer's name constraints exclude",
  async (names) => {
    await expect(
      issue(authority('excluded;DNS:b.a.test,excluded;URI:b.a.test'), names),
    ).rejects.toMatchObject(VIOLATION);
  },
);

test.each([
  ['a registered ID', 'permitted;RID:1.2.3'],
  ['a directory name', 'DER:3014a0123010a40e300c310a3008060355040a0c0178'],
  ['a mask with gaps', 'permitted;IP:10.0.0.0/255.0.255.0'],
  ['a URI in place of a host', 'excluded;URI:spiffe://a.test'],
  ['a wildcard', 'excluded;DNS:*.a.test'],
  ['a subtree with the `maximum` field', 'DER:300aa0083006820161810101'],
  ['no subtrees', 'DER:3000'],
  ['another ASN.1 type', 'DER:0500'],
])('rejects an issuer whose constraints have %s', async (_, constraints) => {
  await expect(issue(authority(constraints), 'cn=x')).rejects.toMatchObject({
    ...VIOLATION,
    reason: 'KEY_UNUSABLE',
  });
});

test('among several certificates of the issuer key, selects one whose name constraints permit the requested names', async () => {
  const wider = authority('permitted;DNS:test');
  const both = authority('permitted;DNS:a.test', 'issuer', '-days', '90') + wider;
  expect(fixture.verified(await issue(both, 'dns=b.test'), wider)).toContain('OK');
});

test('applies the constraints of a parent CA that the profile lists', async () => {
  const parent = authority('permitted;DNS:a.test', 'parent');
  writeFileSync(fixture.path('parent.pem'), parent);
  const issuer = authority('', 'issuer', '-CA', fixture.path('parent.pem'), '-CAkey', fixture.path('parent'));
  expect(
    fixture.verified(await issue(issuer + parent, 'dns=a.test'), parent, [new X509Certificate(issuer)]),
  ).toContain('OK');
  await expect(issue(issuer + parent, 'dns=b.test')).rejects.toThrow('the DNS name b.test is outside');
});
