import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { certifiedIdentities } from './certificates.ts';

const cwd = mkdtempSync(join(tmpdir(), 'ssh-certificates-'));
afterAll(() => rmSync(cwd, { recursive: true }));
const keygen = (...args: string[]) => execFileSync('ssh-keygen', ['-q', ...args], { cwd });
const blobOf = (name: string) =>
  Buffer.from(readFileSync(join(cwd, `${name}.pub`), 'utf8').split(' ')[1], 'base64');
for (const name of ['ca', 'user']) keygen('-t', 'ed25519', '-N', '', '-f', name);

function offer(key: string, validity: string) {
  keygen('-s', 'ca', '-I', 'user', '-V', validity, 'user.pub');
  const log = vi.fn();
  const offered = certifiedIdentities({ log, settings: { list: () => [cwd] } }, [{ blob: blobOf(key) }]);
  return { offered, log: log.mock.calls.join() };
}

it('offers a valid certificate of its own key', () => {
  expect(offer('user', '+1d')).toEqual({ offered: [{ blob: blobOf('user-cert') }], log: '' });
});

it.each([
  ['has expired', 'user', '-2d:-1d'],
  ['certifies no key version', 'ca', '+1d'],
])('does not offer a certificate that %s', (why, key, validity) => {
  expect(offer(key, validity)).toEqual({ offered: [], log: expect.stringContaining(why) });
});
