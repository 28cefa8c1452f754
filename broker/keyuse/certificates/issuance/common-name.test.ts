import { checkServerIdentity } from 'node:tls';
import { afterAll, expect, test } from 'vitest';
import {
  CertificateFixture,
  issue,
  NONE,
  ROOT,
  SELF,
} from '../../../../test/fakes/certificates/certificate-fixture.ts';
import { typedSigner } from '../../../../test/fakes/key-use/typed-signer.ts';

const fixture = await CertificateFixture.make();
afterAll(() => fixture.close());

const { publicKey } = typedSigner('ES256').key;
const applicant = (value: string, names: object = {}) => ({
  ...SELF,
  spki: publicKey,
  subject: [{ type: 'CN', value }],
  names: { ...NONE, ...names },
});
const profile = (more: object = {}) => fixture.web({ possession: 'none', ...more });
const REFUSED = {
  reason: 'REQUEST_INVALID',
  message: expect.stringContaining('CN of the subject is a host'),
};
const ANY_PURPOSE = { extKeyUsage: undefined };

const LABELS = [
  'vault',
  'VAULT',
  'vault.',
  '*',
  'v*',
  'my_host',
  '2130706433',
  'bücher',
  'ｖａｕｌｔ',
  'xn--bcher-kva',
];
const DOTTED = [
  'bank.example',
  'bücher.example',
  'bank。example',
  'bank．example',
  '.bank.example',
  '::1',
  'localhost',
];

test.each([...LABELS, ...DOTTED])('refuses CN=%s in a certificate without a DNS name', async (name) => {
  for (const more of [{}, ANY_PURPOSE, { names: {} }, { ...ANY_PURPOSE, names: {} }])
    expect(await fixture.refusal(profile(more), applicant(name))).toEqual(REFUSED);
  for (const names of [{ uri: ['spiffe://example.org/ns/a/sa/b'] }, { ip: ['10.0.0.9'] }])
    expect(await fixture.refusal(profile(), applicant(name, names))).toEqual(REFUSED);
});

test.each(DOTTED)('refuses CN=%s beside another DNS name', async (name) => {
  expect(await fixture.refusal(profile(), applicant(name, { dns: ['svc.example.org'] }))).toEqual(REFUSED);
});

test('allows a single label beside a DNS name, where clients ignore it', async () => {
  const leaf = await issue(fixture.root, profile(), applicant('vault', { dns: ['svc.example.org'] }));
  expect(leaf.checkHost('vault')).toBeUndefined();
  expect(checkServerIdentity('vault', leaf.toLegacyObject())).toBeInstanceOf(Error);
});

test.each([
  ['Anna Smith', ANY_PURPOSE, {}],
  ['anna@example.org', ANY_PURPOSE, {}],
  ['vault', { extKeyUsage: ['clientAuth'] }, {}],
  ['releases', { extKeyUsage: ['codeSigning'] }, {}],
  ['Payments', { subject: { CN: 'Payments' } }, {}],
  ['issuing-ca', { ca: { pathLength: 0 }, keyUsage: ['keyCertSign', 'digitalSignature'] }, {}],
  ['Vault', { names: { dns: ['vault'] } }, { dns: ['vault'] }],
  ['bücher.svc.example.org', {}, { dns: ['xn--bcher-kva.svc.example.org'] }],
])('issues CN=%s under %j', async (name, more, names) => {
  expect((await issue(fixture.root, profile(more), applicant(name, names))).subject).toContain(`CN=${name}`);
});

test('limits a self-signed certificate only if its profile is meant for hosts', async () => {
  const { ca: _ca, ...own } = { ...ROOT, subject: { CN: '*' }, keyUsage: ['digitalSignature'] as const };
  const self = { ...SELF, subject: [{ type: 'CN', value: 'releases' }] };
  expect((await issue(fixture.root, own, self)).subject).toBe('CN=releases');
  for (const more of [{ extKeyUsage: ['serverAuth'] }, { names: { dns: ['*.example.org'] } }])
    expect(await fixture.refusal({ ...own, ...more }, self)).toEqual(REFUSED);
});
