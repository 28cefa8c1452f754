import { X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { trustBundleFromPem } from '../../identity/x509/trust-bundle.ts';
import { pemCertificates } from './pem.ts';

const [A, B] = await Promise.all(
  ['CN=a', 'CN=b'].map(
    async (subject) => `${(await createTestPki({ trustDomain: 'example.org', subject })).rootPem.trim()}\n`,
  ),
);
const SECOND = A.split('\n').length;
const CLIENT_AUTH = '06082b06010505070302';
const SERVER_AUTH = '06082b06010505070301';

function trusted(settings) {
  const der = Buffer.concat([new X509Certificate(B).raw, Buffer.from(settings, 'hex')]);
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${der.toString('base64')}\n-----END TRUSTED CERTIFICATE-----\n`;
}
const subjects = (text, purpose?) =>
  trustBundleFromPem('example.org', text, purpose).roots.map(({ subject }) => subject);

it.each([
  ['comments between blocks', `# a\n${A}subject=b\n${B}`],
  ['files joined without a newline', A.trim() + B],
  ['trailing spaces', (A + B).replaceAll('\n', ' \n')],
  ['the label X509 CERTIFICATE', A + B.replaceAll('CERTIFICATE', 'X509 CERTIFICATE')],
  ['a TRUSTED CERTIFICATE without settings', A + trusted('')],
  ['a TRUSTED CERTIFICATE for clients', A + trusted(`300c300a${CLIENT_AUTH}`)],
])('reads both certificates from a PEM bundle with %s', (_, text) => {
  expect(subjects(text)).toEqual(['CN=a', 'CN=b']);
  expect(pemCertificates([text]).unused).toEqual([]);
});

it.each([
  ['commented out', `#${B}`],
  ['commented out', B.replace(/^(?=.)/gm, '# ')],
  ['indented', B.replace(/^(?=.)/gm, '  ')],
  ['label is X509 CRL', B.replaceAll('CERTIFICATE', 'X509 CRL')],
  ['text after it', B.replaceAll('\n', ' ')],
  ['do not allow clientAuth', trusted(`300ca00a${CLIENT_AUTH}`)],
  ['do not allow clientAuth', trusted(`300c300a${SERVER_AUTH}`)],
  ['do not allow clientAuth', trusted('300c30')],
  ['do not allow clientAuth', trusted('3004a002060a')],
])('skips an unusable PEM block and reports its line and the reason: %s', (why, block) => {
  expect(subjects(A + block)).toEqual(['CN=a']);
  expect(pemCertificates([A + block]).unused).toEqual([
    expect.stringMatching(`line ${SECOND} is not used: .*${why}`),
  ]);
  expect(() => subjects(block)).toThrow(why);
});

it('accepts a TRUSTED CERTIFICATE limited to serverAuth when the bundle is loaded to verify servers', () => {
  expect(subjects(trusted(`300c300a${SERVER_AUTH}`), 'serverAuth')).toEqual(['CN=b']);
});

it('rejects a bundle with an unterminated PEM block', () => {
  expect(() => subjects(A.replace('-----END', '#-----END') + B)).toThrow('in the middle of a certificate');
});
