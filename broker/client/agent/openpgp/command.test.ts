import { generateKeyPairSync } from 'node:crypto';
import { linkSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it, vi } from 'vitest';
import { stubAgent } from '../../../../test/fakes/agent/stub-agent.ts';
import { OPENPGP } from './command.ts';

function keyNamed(key: string) {
  const jwk = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' });
  return { key, versions: [{ version: 3, state: 'active', algorithms: ['ES256'], jwks: [jwk] }] };
}
const RELEASE = keyNamed('release');
const NIGHTLY = keyNamed('nightly');
const sign = vi.fn(async () => ({ signature: Buffer.alloc(64, 1) }));
let folder: string;
const at = (name: string) => join(folder, name);

async function run(action: string[], flags: string[], keys = [RELEASE]) {
  const { agent } = await stubAgent(
    OPENPGP.options,
    ['--target', 'unused', '--output', at('out'), ...flags],
    keys,
    { sign, getPublicKey: vi.fn() },
  );
  await OPENPGP.run(action, agent.settings, async () => agent);
  return readFileSync(at('out'), 'utf8');
}
const certify = (key, userId = 'Releases') =>
  run(['certificate'], ['--key', key.key, '--user-id', userId], [key]);
const signFile = (flags = [], keys = [RELEASE]) =>
  run(['sign', at('file')], ['--public-key', at('key'), ...flags], keys);
function signOver(create, flags = []) {
  create();
  return signFile(['--output', at('x'), ...flags]);
}
const PRIVATE_KEY = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' });
const addToKeyFile = (text: string) => writeFileSync(at('key'), text, { flag: 'a' });

beforeEach(async () => {
  vi.stubEnv('LASTMILE_GRPC_TARGET', undefined);
  folder = mkdtempSync(join(tmpdir(), 'openpgp-'));
  writeFileSync(at('file'), '-----BEGIN PGP SIGNATURE-----\n');
  addToKeyFile(await certify(RELEASE));
  sign.mockClear();
  return () => rmSync(folder, { recursive: true });
});

it('signs with the version that the certificate names, and escapes armor lines in clear text', async () => {
  expect(await signFile(['--clearsign'], [NIGHTLY, RELEASE])).toContain(
    '\n- -----BEGIN PGP SIGNATURE-----\n',
  );
  expect(sign.mock.lastCall[0]).toMatchObject({ key: 'release', version: 3 });
});

it('does not sign with a revoked key, even if the file also has its earlier certificate', async () => {
  addToKeyFile(await run(['revoke'], ['--public-key', at('key')]));
  await expect(signFile()).rejects.toThrow('is revoked');
});

it('does not choose between two keys', async () => {
  addToKeyFile(await certify(NIGHTLY));
  await expect(signFile([], [RELEASE, NIGHTLY])).rejects.toThrow('name one of them');
});

it('does not choose which of two versions to revoke', async () => {
  addToKeyFile(await certify(NIGHTLY));
  const rotated = { key: 'release', versions: [...RELEASE.versions, { ...NIGHTLY.versions[0], version: 4 }] };
  await expect(run(['revoke'], ['--public-key', at('key')], [rotated])).rejects.toThrow(
    'several certificates',
  );
});

it.each([
  ["another key's certificate", () => signFile([], [NIGHTLY]), 'matches no version'],
  ['another version', () => signFile(['--key-version', '2']), 'matches no version 2'],
  ['another user', () => signFile(['--local-user', 'nobody']), 'names none'],
  ['a weak hash', () => signFile(['--digest-algo', 'SHA1']), 'not SHA1'],
  [
    'a future time',
    () => signFile(['--time', String(Math.floor(Date.now() / 1000) + 86_400)]),
    'in the future',
  ],
  ['a time before the key', () => signFile(['--time', '1']), 'newer than the signing time'],
  ['an output that is the input', () => signFile(['--output', at('file')]), 'is an input'],
  [
    'an output that is a link to the input',
    () => signOver(() => linkSync(at('file'), at('x'))),
    'is an input',
  ],
  [
    'an output that is the trust bundle',
    () => signOver(() => writeFileSync(at('x'), 'roots'), ['--trust-bundle', at('x')]),
    'is an input',
  ],
  [
    'an output that is a private key',
    () => signOver(() => writeFileSync(at('x'), PRIVATE_KEY)),
    'private key',
  ],
  ['a user ID of two lines', () => certify(RELEASE, 'a\nb'), 'one line'],
])('signs nothing for %s', async (_what, attempt, message) => {
  await expect(attempt()).rejects.toThrow(message);
  expect(sign).not.toHaveBeenCalled();
});
