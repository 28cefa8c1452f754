import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { fingerprint, mpi } from '../../../proto/openpgp-format.ts';
import { dearmor } from './armor.ts';
import { agentArguments } from './gpg-arguments.ts';
import { readPackets, writePackets } from './packets.ts';
import { isNamed, readKeys, signingProblem } from './public-keys.ts';
import { Signer } from './signer.ts';

/** From GnuPG 2.2: a primary key that only certifies, and a signing subkey that lasts a year. */
const CERTIFICATE = `-----BEGIN PGP PUBLIC KEY BLOCK-----

mFIEZVPxABMIKoZIzj0DAQcCAwRRAbaPoWROv3GutRqhD8q+SaCjY+YyMaAP9w88
rRVSmzJv5fsex0FL8Dh3XSyGJv3rSFaHDVLMKeYiT+w0HIvetB1FeGFtcGxlIDxy
ZWxlYXNlQGV4YW1wbGUub3JnPoiQBBMTCAA4FiEEuEfu8xc7gEnzHxJK/EbfE4ea
WkMFAmVT8QACGwEFCwkIBwIGFQoJCAsCBBYCAwECHgECF4AACgkQ/EbfE4eaWkMb
3QEAsLD8XmRgN5onvm/wTSJPvxoFMqwr2iLVSOKWOkQWjKwA/1zdvyvSO0XrrxEx
AhxbWsOx0FYtRnfdY+bNCEXtBlUfuFIEZVPxABMIKoZIzj0DAQcCAwT3Rwx6QlTy
Xz1q5kF6J7g0nRLD5vPcVH2/IlaWkzVZI2v6dgqtvHoJ/H8r65UgMyUnA66h1yJ8
ZDvgUgGKexD1iPUEGBMIACYWIQS4R+7zFzuASfMfEkr8Rt8Th5paQwUCZVPxAAIb
AgUJAeEzgACBCRD8Rt8Th5paQ3YgBBkTCAAdFiEEB1d+c0kc9RJcB4kT6z8fMkZl
T4AFAmVT8QAACgkQ6z8fMkZlT4BwGQEAlsfUJE9SbOWOu+9Gc8Sbc1Npv/8u89ow
RVX0XVN4wYsBAJ6R69bv/LYkdldValTGIlnS+O3l6f82lkxTkbdsjqm/i0kA/22R
9ppgdb/m9NtL+mwGxfvvnFlkDFZOqsLvZo/d9YppAP9QPDY0WxJ7VXZxKPiIHo9l
8qRVKMLMjH8VGog/YRQPxA==
=gQU5
-----END PGP PUBLIC KEY BLOCK-----
`;
const CREATED = 1_700_000_000;
const [PRIMARY, SUBKEY] = [
  'B847EEF3173B8049F31F124AFC46DF13879A5A43',
  '07577E73491CF5125C078913EB3F1F3246654F80',
];

const folder = mkdtempSync(join(tmpdir(), 'openpgp-'));
afterAll(() => rmSync(folder, { recursive: true }));

function keysIn(content) {
  writeFileSync(join(folder, 'key'), content);
  return readKeys(join(folder, 'key'));
}

test.each([
  ['armor', CERTIFICATE],
  ['binary', writePackets(dearmor(CERTIFICATE))],
  ['UTF-16 with CRLF', Buffer.from(`\ufeff${CERTIFICATE.replaceAll('\n', '\r\n')}`, 'utf16le')],
  ['no-break spaces', CERTIFICATE.replaceAll(' ', '\u00a0')],
  ['one line', CERTIFICATE.replaceAll('\n', ' ')],
  ['indented armor with a header', CERTIFICATE.replace('\n', '\nComment: a=b\n').replace(/^/gm, '  ')],
])('computes the same fingerprints as GnuPG from a public key file formatted as: %s', (_form, content) => {
  expect(keysIn(content).map((key) => fingerprint(key).toString('hex').toUpperCase())).toEqual([
    PRIMARY,
    SUBKEY,
  ]);
});

test.each([
  ['no version 4 OpenPGP key', ''],
  ['no END line', CERTIFICATE.slice(0, 300)],
  ['truncated', writePackets(dearmor(CERTIFICATE)).subarray(0, -1)],
  ['"é", which is not base64', CERTIFICATE.replace('\n\n', '\n\né')],
  ['private key', Buffer.of(0x94, 1, 4)],
])('rejects an invalid OpenPGP certificate file with the error: %s', (message, content) => {
  expect(() => keysIn(content)).toThrow(message);
});

test('allows signing only with an unexpired key that has the signing flag and a self-signature', () => {
  const keys = keysIn(CERTIFICATE);
  expect(keys.map((key) => signingProblem(key, keys, CREATED))).toEqual(['is not for signing', undefined]);
  expect(signingProblem(keys[1]!, keys, CREATED + 365 * 86_400)).toMatch('expired on 2024-11-13');
  const cut = keysIn(writePackets(dearmor(CERTIFICATE).slice(0, -1)));
  expect(signingProblem(cut[1]!, cut, CREATED)).toBe('has no self-signature');
});

test("selects a subkey by its own key ID, or by its primary key's fingerprint or user ID", () => {
  const names = [PRIMARY, `0x${SUBKEY.slice(-16)}!`, 'Release@example.org'];
  const [, subkey] = keysIn(CERTIFICATE);
  expect([...names, `${PRIMARY}!`, 'other'].filter((name) => isNamed(subkey!, name))).toEqual(names);
});

test.each([
  ['a different key pair on each token', { algorithms: ['ES256'], jwks: [{}, {}] }],
  ['OpenPGP needs RS256', { algorithms: ['PS256'], jwks: [{}] }],
])('rejects a broker key that OpenPGP cannot use, with the error: %s', (message, facts) => {
  const version = { watched: { key: 'a/b' }, version: 1, state: 'active', ...facts };
  expect(() => new Signer({} as never, version as never, CREATED, undefined)).toThrow(message);
});

test('encodes an OpenPGP multiprecision integer without leading zeros', () => {
  expect(mpi(Buffer.of(0, 0, 1, 0xff)).toString('hex')).toBe('000901ff');
});

test.each([191, 192, 8383, 8384])('round-trips an OpenPGP packet with a body of %i bytes', (length) => {
  const packets = [{ tag: 13, body: Buffer.alloc(length) }];
  expect(readPackets(writePackets(packets))).toEqual(packets);
});

test('lastmile-gpg writes the armored signature of FILE to FILE.asc by default, as gpg does', () => {
  expect(agentArguments(['-abu', 'me', 'app'], { LASTMILE_OPENPGP_PUBLIC_KEY: 'k' }).join(' ')).toBe(
    'openpgp sign --armor --public-key=k --local-user=me --output=app.asc -- app',
  );
});

test.each([
  ['--encrypt', "Unknown option '--encrypt'"],
  ['--keyid-format=long --verify a -', 'only signs'],
  ['-s', '--detach-sign or --clearsign'],
  ['-b a b', 'one file'],
  ['-b --passphrase-fd 0', 'would be signed'],
  ['-bu missing.asc', 'no file `missing.asc`'],
])('lastmile-gpg refuses %s', (args, message) => {
  expect(() => agentArguments(args.split(' '), {})).toThrow(message);
});
