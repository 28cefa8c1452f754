/** A gate in a small container gets malformed files that are within its size limits. */

import { execFile } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { stringify } from 'yaml';
import { MAX_TRUST_BYTES, parseTrust } from '../../../broker/evidence/proof/trust-file.ts';
import { makeLogSigner } from '../../fakes/audit/log-signer.ts';
import { jwsVoter } from '../../fakes/bundle-voters.ts';
import { MAIN } from '../../fakes/instance/instance.ts';

const TRUST = {
  version: 1,
  key: 'release/files',
  operation: 'sign',
  publicKeys: [generateKeyPairSync('ed25519').publicKey.export({ format: 'pem', type: 'spki' })],
  logKeys: [makeLogSigner('a').verifierKey],
  rules: [
    { id: 'r', workloads: ['spiffe://example.org/ci'], quorum: { approvals: 1, of: 'g0', within: '1h' } },
  ],
  groups: { g0: ['a'] },
  approvers: [{ id: 'a', keys: [jwsVoter().key] }],
};

const proofWith = (use, votes = []) =>
  JSON.stringify({ format: 'lastmile-proof-v1', use: { entry: '', receipt: '', ...use }, votes });
const nested = (depth) => '['.repeat(depth) + ']'.repeat(depth);
const withKeyLists = (text) =>
  proofWith({ receipt: `c2sp.org/tlog-proof@v1\nextra ${btoa(text)}\nindex 0\n\nno checkpoint` });

async function gate({ proof = proofWith({}), trust = stringify(TRUST) }) {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'gate-limits-'));
  const files = { app: 'a release', 'app.sig': Buffer.alloc(64, 1), 'app.proof': proof, 'trust.yaml': trust };
  for (const [name, content] of Object.entries(files)) writeFileSync(join(directory.path, name), content);
  const words = [
    '--max-old-space-size=256',
    MAIN,
    ...'verify release/files app --trust trust.yaml'.split(' '),
  ];
  return await new Promise((resolve) => {
    const settings = { cwd: directory.path, timeout: 240_000 };
    execFile(process.execPath, words, settings, (error, _out, err) => resolve({ code: error?.code, err }));
  });
}

// biome-ignore format: one case on each line
it.each([
  ['a million votes', () => ({ proof: proofWith({}, Array(1e6).fill(1)) }), 2, 'is not a proof: it has more than 4096 items'],
  ['a deeply nested proof', () => ({ proof: nested(4e6) }), 2, 'is not a proof: it is nested deeper than 8 levels'],
  ['a long entry', () => ({ proof: proofWith({ entry: `[${'{},'.repeat(2e6)}1]` }) }), 2, 'use.entry: it is longer than 65535 bytes'],
  ['a deeply nested entry', () => ({ proof: proofWith({ entry: nested(30_000) }) }), 2, 'use.entry: it is nested deeper than 256 levels'],
  ['a key list without an end', () => ({ proof: withKeyLists(`lastmile-log-keys-v1\n${'a b c d\n'.repeat(7e5)}`) }), 4, 'the receipt of the key use is invalid'],
  ['a wide trust file', () => ({ trust: `publicKeys: [${'1,'.repeat(5e5)}1]` }), 2, 'a list or mapping has more than 20000 items'],
  ['a trust file with many lists', () => ({ trust: `- [${'1,'.repeat(1000)}1]\n`.repeat(500) }), 2, 'the file has more than 131072 items'],
  ['a trust file with too many groups', () => ({ trust: stringify({ ...TRUST, groups: Object.fromEntries(Array.from({ length: 257 }, (_, n) => [`g${n}`, ['a']])) }) }), 2, 'has more than 256 entries'],
  ['a trust file with an error at every character', () => ({ trust: `key: "${'\\q'.repeat(5e5)}"` }), 2, 'not YAML: Invalid escape sequence'],
])('refuses %s with a heap of 256 MB', async (_name, files, code, message) => {
  expect(await gate(files())).toEqual({ code, err: expect.stringContaining(message) });
});

it('reads the trust file with the most items that `policy trust` can write', () => {
  const ids = Array.from(
    { length: 500 },
    (_, n) => `${(10 + (n % 26)).toString(36)}${Math.floor(n / 26).toString(36)}`,
  );
  const approvers = ids.map((id) => ({ id, keys: [jwsVoter().key] }));
  const groups = Object.fromEntries(Array.from({ length: 213 }, (_, n) => [`g${n}`, ids]));
  const text = stringify({ ...TRUST, approvers, groups }, { lineWidth: 0, aliasDuplicateObjects: false });
  expect(text.length).toBeGreaterThan(0.98 * MAX_TRUST_BYTES);
  expect(parseTrust(Buffer.from(text), 'trust.yaml').policy.groups.size).toBe(213);
});
