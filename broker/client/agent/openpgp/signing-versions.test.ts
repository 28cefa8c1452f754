import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it, vi } from 'vitest';
import { stubAgent } from '../../../../test/fakes/agent/stub-agent.ts';
import { dearmor } from './armor.ts';
import { OPENPGP } from './command.ts';
import { listKeys } from './gpg-listing.ts';
import { parseGpgCall } from './gpg-options.ts';
import { TAG, writePackets } from './packets.ts';

const JWKS = [1, 2].map(() =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' }),
);
const sign = vi.fn(async (_request) => ({ signature: Buffer.alloc(64, 1) }));
const getPublicKey = vi.fn();
let folder: string;
const at = (name: string) => join(folder, name);
const addToKeyFile = (text: string) => writeFileSync(at('both'), text, { flag: 'a' });

async function run(action: string[], flags: string, states = 'active active') {
  const versions = states
    .split(' ')
    .map((state, index) => ({ version: index + 1, state, algorithms: ['ES256'], jwks: [JWKS[index]] }));
  const args = `--target unused --output ./out ${flags}`.trim().replaceAll('./', `${folder}/`).split(' ');
  const { agent } = await stubAgent(OPENPGP.options, args, [{ key: 'release', versions }], {
    sign,
    getPublicKey,
  });
  await OPENPGP.run(action, agent.settings, async () => agent);
  return readFileSync(at('out'), 'utf8');
}

async function versionsThatSign(flags: string, states?: string) {
  vi.clearAllMocks();
  const output = await run(['sign', at('file')], `--armor --public-key ./both ${flags}`, states);
  expect(dearmor(output)).toHaveLength(sign.mock.calls.length);
  return sign.mock.calls.map(([{ version }]) => version);
}

beforeEach(async () => {
  vi.stubEnv('LASTMILE_GRPC_TARGET', undefined);
  folder = mkdtempSync(join(tmpdir(), 'openpgp-'));
  writeFileSync(at('file'), 'Suite: stable\n');
  for (const [name, version] of Object.entries({ old: 1, new: 2 })) {
    const certificate = await run(
      ['certificate'],
      `--key release --key-version ${version} --user-id ${name}`,
    );
    writeFileSync(at(name), certificate);
    addToKeyFile(certificate);
  }
  return () => rmSync(folder, { recursive: true });
});

it.each([
  ['', 'active active', [2]],
  ['', 'active pre-activation', [1]],
  ['--all-versions', 'active active', [2, 1]],
  ['--all-versions', 'active pre-activation', [1]],
  ['--all-versions', 'deactivated active', [2]],
  ['--all-versions --public-key ./old', 'active active', [1]],
  ['--local-user old --cosigner new', 'active active', [2, 1]],
  ['--public-key ./old --cosigner ./new', 'active active', [2, 1]],
  ['--cosigner new', 'active active', [2]],
])('with `%s` and the states %s, signs with %j and holds the newest', async (flags, states, versions) => {
  expect(await versionsThatSign(flags, states)).toEqual(versions);
  expect(getPublicKey.mock.calls).toEqual([[{ key: 'release', version: versions[0], holder: 'openpgp' }]]);
});

it('leaves a revoked certificate out of --all-versions', async () => {
  addToKeyFile(await run(['revoke'], '--public-key ./old'));
  expect(await versionsThatSign('--all-versions')).toEqual([2]);
});

it.each([
  ['--cosigner new', 'once verifiers have its certificate, have an operator activate release@2'],
  ['--cosigner nobody', 'names none'],
  ['--all-versions --key-version 1', 'either --all-versions or --key-version'],
])('signs nothing for `%s` while version 2 is prepared', async (flags, message) => {
  await expect(versionsThatSign(flags, 'active pre-activation')).rejects.toThrow(message);
  expect(sign).not.toHaveBeenCalled();
});

it('writes nothing if one of two signatures is refused', async () => {
  writeFileSync(at('out'), 'before');
  sign.mockRejectedValueOnce(new Error('refused'));
  await expect(run(['sign', at('file')], '--public-key ./both --all-versions')).rejects.toThrow('refused');
  expect(readFileSync(at('out'), 'utf8')).toBe('before');
});

const list = (...names: string[]) =>
  listKeys(parseGpgCall(['-K', '--with-colons', ...names]), { LASTMILE_OPENPGP_PUBLIC_KEY: at('both') }, 0);

it('lists each key that can sign once', async () => {
  addToKeyFile(readFileSync(at('new'), 'utf8'));
  addToKeyFile(await run(['revoke'], '--public-key ./old'));
  expect(list()).toMatch(/^sec:-:256:19:.*\nfpr:.*\nuid:.*:new:\n$/);
  expect(() => list('old')).toThrow('no valid signing key for `old`');
});

it('does not let a user ID add a line or a field to a listing', () => {
  const userId = { tag: TAG.userId, body: Buffer.from('a\nfpr:') };
  writeFileSync(at('both'), writePackets([...dearmor(readFileSync(at('new'), 'utf8')), userId]));
  expect(list()).toContain(':a\\x0afpr\\x3a:\n');
});
