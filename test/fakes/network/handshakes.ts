/** Makes single TLS handshakes, also as a peer that has a certificate but not its private key. */

import { createPrivateKey } from 'node:crypto';
import { connect } from 'node:tls';
import type { IssuedSvid } from '../pki.ts';

type Pair = Pick<IssuedSvid, 'certificatePem' | 'keyPem'>;

/** Resolves once the server has closed the connection or begun HTTP/2. */
export function handshake(port: number, { certificatePem: cert, keyPem: key }: Pair): Promise<void> {
  const socket = connect({
    host: '127.0.0.1',
    port,
    cert,
    key,
    ALPNProtocols: ['h2'],
    rejectUnauthorized: false,
  });
  return new Promise((resolve) => {
    socket.on('error', () => socket.destroy());
    socket.on('data', () => socket.destroy());
    socket.on('close', () => resolve());
  });
}

/** Changes a P-256 key's secret but not its public part, which is all that a client's OpenSSL compares. */
export function withoutPrivateKey({ certificatePem, keyPem }: Pair): Pair {
  const der = createPrivateKey(keyPem).export({ type: 'sec1', format: 'der' });
  der[20] ^= 1;
  const key = createPrivateKey({ key: der, type: 'sec1', format: 'der' });
  return { certificatePem, keyPem: String(key.export({ type: 'pkcs8', format: 'pem' })) };
}
