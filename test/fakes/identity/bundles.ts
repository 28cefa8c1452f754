import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { createServer, type ServerOptions } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { IssuedSvid, TestPki } from '../pki.ts';

export function x509Key({ rootPem }: Pick<TestPki, 'rootPem'>) {
  const { publicKey, raw } = new X509Certificate(rootPem);
  return { ...publicKey.export({ format: 'jwk' }), use: 'x509-svid', x5c: [raw.toString('base64')] };
}

export function jwtKey(kid: string) {
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return { ...publicKey.export({ format: 'jwk' }), use: 'jwt-svid', kid };
}

/** Returns a SPIFFE bundle as JSON. `hint` is in seconds. */
export function bundleJson(keys: readonly unknown[], sequence?: number, hint?: number): string {
  return JSON.stringify({ keys, spiffe_sequence: sequence, spiffe_refresh_hint: hint });
}

/** An HTTPS server on loopback that gives `answer` to every request. */
export async function bundleEndpoint(svid: IssuedSvid, options: ServerOptions = {}) {
  const server = createServer({ cert: svid.certificatePem, key: svid.keyPem, ...options });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const endpoint = {
    url: `https://localhost:${(server.address() as AddressInfo).port}/bundle`,
    answer: '' as string | ((response: ServerResponse) => unknown),
    requests: 0,
    show: (next: IssuedSvid) => server.setSecureContext({ cert: next.certificatePem, key: next.keyPem }),
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
  server.on('request', (_request, response) => {
    endpoint.requests += 1;
    if (typeof endpoint.answer === 'string') response.end(endpoint.answer);
    else endpoint.answer(response);
  });
  return endpoint;
}
