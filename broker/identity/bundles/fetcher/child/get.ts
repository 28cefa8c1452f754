/** Performs an HTTP GET with size and time limits, verifying the server by host name (RFC 6125) or SPIFFE ID. */

import type { TLSSocket } from 'node:tls';
import { parseSpiffeId } from '../../../../../policy/names/spiffe-id.ts';
import { type HttpRequest, request } from '../../../../common/http/http-client.ts';
import { chainOf } from '../../../x509/peer-chain.ts';
import { trustBundleFromPem } from '../../../x509/trust-bundle.ts';
import { verifyX509Svid } from '../../../x509/x509-svid.ts';
import type { FetchRequest } from '../protocol.ts';

/** Mozilla's "intermediate" suites for TLS 1.2 (SPIFFE_Federation.md, section 5). TLS 1.3 keeps its default suites. */
const TLS = { minVersion: 'TLSv1.2', ciphers: 'ECDHE+AESGCM:ECDHE+CHACHA20' } as const;

/** @throws Error whose message omits the URL's path and the response body */
export async function get(fetch: FetchRequest): Promise<Buffer> {
  const { spiffeId, bearerToken, egress, maxBytes, timeoutMs } = fetch;
  const url = new URL(fetch.url);
  const isLocal = url.protocol === 'http:' && /^(127(\.\d+){3}|\[::1\]|localhost)$/.test(url.hostname);
  if (url.protocol !== 'https:' && !(isLocal && spiffeId === undefined))
    throw new Error('the URL is not https');
  const headers = {
    accept: 'application/json, */*',
    'user-agent': 'lastmile',
    ...(bearerToken !== undefined && { authorization: `Bearer ${bearerToken}` }),
  };
  return await request(url, { ...tlsOptionsFor(fetch), egress, headers, timeoutMs }, async (response) => {
    if (response.status !== 200) {
      const hint = response.headers.location === undefined ? '' : ': redirects are not followed';
      throw new Error(`HTTP status ${response.status}${hint}`);
    }
    const body = await response.read(maxBytes);
    if (body.length > maxBytes) throw new Error(`the response is larger than ${maxBytes} bytes`);
    return body;
  }).catch((cause: Error) => {
    throw cause.name === 'TimeoutError'
      ? new Error(`no complete response within ${timeoutMs} ms`, { cause })
      : cause;
  });
}

function tlsOptionsFor({ ca, spiffeId }: FetchRequest): Pick<HttpRequest, 'tls' | 'checkPeer'> {
  // Wrap `ca` in an array so that an empty string trusts nothing instead of falling back to the public roots.
  if (spiffeId === undefined) return { tls: { ...TLS, ca: ca === undefined ? ca : [ca] } };
  return {
    tls: { ...TLS, ca: [], rejectUnauthorized: false },
    checkPeer(socket) {
      const bundle = trustBundleFromPem(parseSpiffeId(spiffeId).trustDomain, ca ?? '');
      const chain = chainOf((socket as TLSSocket).getPeerX509Certificate());
      const { id } = verifyX509Svid(chain, bundle, Date.now()).spiffeId;
      if (id !== spiffeId) throw new Error(`the server is ${id}, not ${spiffeId}`);
    },
  };
}
