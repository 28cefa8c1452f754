/** One bounded HTTP GET, from a server that is verified by its host name (RFC 6125) or by its SPIFFE ID. */

import { once } from 'node:events';
import { get as httpGet, type IncomingMessage } from 'node:http';
import { connect as connectTcp, isIP, type Socket } from 'node:net';
import { connect as connectTls, TLSSocket } from 'node:tls';
import { parseSpiffeId } from '../../../../policy/names/spiffe-id.ts';
import { chainOf } from '../../x509/peer-chain.ts';
import { trustBundleFromPem } from '../../x509/trust-bundle.ts';
import { verifyX509Svid } from '../../x509/x509-svid.ts';
import type { FetchRequest } from '../protocol.ts';

/** Mozilla's "intermediate" suites for TLS 1.2 (SPIFFE_Federation.md, section 5). Those of TLS 1.3 stay as they are. */
const CIPHERS = 'ECDHE+AESGCM:ECDHE+CHACHA20';

/** @throws Error whose message quotes neither the URL's path nor the answer */
export async function get(request: FetchRequest): Promise<Buffer> {
  const url = new URL(request.url);
  const socket = open(url, request);
  const failed = Promise.withResolvers<never>();
  socket.on('error', failed.reject);
  const { timeoutMs } = request;
  const timer = setTimeout(() => failed.reject(new Error(`no whole answer in ${timeoutMs} ms`)), timeoutMs);
  try {
    return await Promise.race([failed.promise, exchange(socket, url, request)]);
  } finally {
    clearTimeout(timer);
    socket.destroy();
  }
}

function open(url: URL, { ca, spiffeId }: FetchRequest): Socket {
  const host = url.hostname.replace(/^\[|\]$/g, '');
  if (url.protocol === 'http:' && spiffeId === undefined && /^(127(\.\d+){3}|::1|localhost)$/.test(host))
    return connectTcp({ host, port: Number(url.port || 80) });
  if (url.protocol !== 'https:') throw new Error('the URL is not https');
  return connectTls({
    host,
    port: Number(url.port || 443),
    ...(isIP(host) === 0 ? { servername: host } : {}),
    minVersion: 'TLSv1.2',
    ciphers: CIPHERS,
    // An X.509-SVID is verified in `exchange`, before anything is sent.
    ...(spiffeId === undefined
      ? { ca: ca === undefined ? ca : [ca] }
      : { ca: [], rejectUnauthorized: false }),
  });
}

async function exchange(socket: Socket, url: URL, { ca = '', spiffeId, maxBytes }: FetchRequest) {
  if (socket instanceof TLSSocket) {
    await once(socket, 'secureConnect');
    if (spiffeId !== undefined) {
      const bundle = trustBundleFromPem(parseSpiffeId(spiffeId).trustDomain, ca);
      const { id } = verifyX509Svid(chainOf(socket.getPeerX509Certificate()), bundle, Date.now()).spiffeId;
      if (id !== spiffeId) throw new Error(`the server is ${id}, not ${spiffeId}`);
    }
  }
  const headers = { host: url.host, accept: 'application/json, */*', 'user-agent': 'lastmile' };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const options = { createConnection: () => socket, path: url.pathname + url.search, headers };
    httpGet(options, resolve).on('error', reject);
  });
  if (response.statusCode !== 200) {
    const hint = response.headers.location === undefined ? '' : ': redirects are not followed';
    throw new Error(`HTTP status ${response.statusCode}${hint}`);
  }
  const parts: Buffer[] = [];
  let length = 0;
  for await (const part of response as AsyncIterable<Buffer>) {
    length += part.length;
    if (length > maxBytes) throw new Error(`the answer is larger than ${maxBytes} bytes`);
    parts.push(part);
  }
  return Buffer.concat(parts);
}
