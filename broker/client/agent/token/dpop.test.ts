import { hash, X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { expect, it, onTestFinished, vi } from 'vitest';
import { stubAgent } from '../../../../test/fakes/agent/stub-agent.ts';
import { createCa } from '../../../server/ca/pki.ts';
import { TOKEN } from './command.ts';
import { dpopHeaders } from './dpop.ts';
import { certifiedVersion } from './signing.ts';

const keyWith = (jwks: object[]) => [{ key: 'k', versions: [{ version: 2, state: 'active', jwks }] }];

async function prove({
  token = 'access',
  version = 2,
  url = 'https://api.invalid/a?secret=1',
  method = 'post',
  jwks = [{}],
} = {}) {
  const input = Buffer.from(JSON.stringify({ token, dpop: { key: 'k', version, algorithm: 'ES256' } }));
  using _stdin = vi.spyOn(process, 'stdin', 'get').mockReturnValue(Readable.from([input]));
  const signJwt = vi.fn(async () => ({ jwt: `${btoa('{"jwk":{}}')}..` }));
  const { agent } = await stubAgent(TOKEN.options, ['--url', url, '--method', method], keyWith(jwks), {
    signJwt,
  });
  await dpopHeaders(agent.settings, async () => agent);
  return signJwt.mock.lastCall[0];
}

it('binds a proof to the token, the method, the URL without its query, and the key version', async () => {
  expect(await prove()).toMatchObject({
    version: 2,
    type: 'dpop+jwt',
    claims: { ath: hash('sha256', 'access', 'base64url'), htm: 'POST', htu: 'https://api.invalid/a' },
  });
});

it.each([
  [{ token: 'a\r\nHeader: b' }, 'standard input must be'],
  [{ version: 0 }, 'standard input must be'],
  [{ url: 'http://api.invalid/' }, 'must be an https URL'],
  [{ method: 'GET /' }, 'must be an HTTP method'],
  [{ jwks: [{}, {}] }, 'a different key pair'],
])('signs no proof for %j', async (difference, message) => {
  await expect(prove(difference)).rejects.toThrow(message);
});

it('does not name an expired client certificate in an assertion', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'agent-token-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const { certificatePem } = await createCa('Old', 'example.org', Date.UTC(2001, 0));
  writeFileSync(join(folder, 'client.pem'), certificatePem);
  const { agent, log } = await stubAgent(
    [],
    [],
    keyWith([new X509Certificate(certificatePem).publicKey.export({ format: 'jwk' })]),
  );
  await expect(certifiedVersion(agent, 'k', folder)).rejects.toThrow('has no valid certificate');
  expect(log.join()).toContain('expired on');
});
