import { readFileSync } from 'node:fs';
import { afterAll, expect, test } from 'vitest';
import { Fetcher } from '../../../broker/identity/bundles/fetcher/parent/fetcher.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { bundleEndpoint } from '../../fakes/identity/bundles.ts';
import { createTestPki } from '../../fakes/pki.ts';

const spiffeId = 'spiffe://partner.org/spire/server';
const pki = await createTestPki({ trustDomain: 'partner.org' });
const impostor = await createTestPki({ trustDomain: 'partner.org' });
const svid = await pki.issue({ spiffeId, dnsNames: ['localhost'] });
const fetcher = new Fetcher(roleUsers().fetcher, () => undefined);
const get = async (url: string, options: object = {}) =>
  String(await fetcher.fetch(url, { ca: pki.rootPem, maxBytes: 1000, timeoutMs: 20_000, ...options }));
afterAll(() => fetcher.close());

test("https_web: the fetcher verifies the server's CA and host name, and runs in a process under its own user ID", async () => {
  using endpoint = await bundleEndpoint(svid);
  endpoint.answer = 'keys';
  for (const ca of [undefined, '', impostor.rootPem])
    await expect(get(endpoint.url, { ca })).rejects.toThrow('certificate');
  await expect(get(endpoint.url, { ca: undefined })).rejects.toThrow(
    /^unable to verify the first certificate$/,
  );
  await expect(get(endpoint.url.replace('localhost', '127.0.0.1'))).rejects.toThrow('does not match');
  await expect(get('http://partner.org/')).rejects.toThrow('not https');
  expect([await get(endpoint.url), endpoint.requests]).toEqual(['keys', 1]);
  expect(readFileSync(`/proc/${fetcher.process.pid}/status`, 'utf8')).toContain(
    `Uid:\t${fetcher.process.uid}\t`,
  );
});

test('https_spiffe: nothing is sent to a server without a valid X.509-SVID of the configured ID', async () => {
  using endpoint = await bundleEndpoint(await (await pki.intermediate()).issue({ spiffeId }));
  await get(endpoint.url, { spiffeId });
  for (const [shown, why] of [
    [await pki.issue({ spiffeId: `${spiffeId}2` }), 'the server is'],
    [await impostor.issue({ spiffeId }), 'does not lead'],
    [await pki.issue({ spiffeId, notAfter: new Date(Date.now() - 60_000) }), 'expired'],
  ] as const) {
    endpoint.show(shown);
    await expect(get(endpoint.url, { spiffeId })).rejects.toThrow(why);
  }
  expect(endpoint.requests).toBe(1);
});

test('fetching a trust bundle over TLS 1.2 fails unless the server offers an AEAD cipher suite', async () => {
  using good = await bundleEndpoint(svid, { maxVersion: 'TLSv1.2' });
  using weak = await bundleEndpoint(svid, { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-SHA256' });
  await get(good.url);
  await expect(get(weak.url)).rejects.toThrow('handshake failure');
});

test('fetching a trust bundle fails without a crash on a redirect, a refused connection, or an oversized, slow or truncated response', async () => {
  using endpoint = await bundleEndpoint(svid);
  endpoint.answer = (response) => response.writeHead(302, { location: endpoint.url }).end();
  await expect(get(endpoint.url)).rejects.toThrow('302: redirects are not followed');
  endpoint.answer = (response) => response.write(Buffer.alloc(1 << 20));
  await expect(get(endpoint.url)).rejects.toThrow('larger than 1000');
  endpoint.answer = (response) => response.write('{');
  await expect(get(endpoint.url, { timeoutMs: 200 })).rejects.toThrow('no complete response');
  endpoint.answer = (response) => response.write('{', () => response.destroy());
  await expect(get(endpoint.url)).rejects.toThrow(/aborted|hang up|ECONNRESET/);
  await expect(get('http://127.0.0.1:1/')).rejects.toThrow('ECONNREFUSED');
  expect(fetcher.process.restarts).toBe(0);
});

test('pending fetches fail when the fetcher process dies, and its replacement serves new ones', async () => {
  using endpoint = await bundleEndpoint(svid);
  endpoint.answer = () => process.kill(fetcher.process.pid!, 'SIGKILL');
  await expect(get(endpoint.url)).rejects.toThrow('has exited');
  endpoint.answer = 'keys';
  expect(await get(endpoint.url)).toBe('keys');
});
