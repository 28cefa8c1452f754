/**
 * The baseline for a credential exchange. It does only the cryptography (mTLS, a challenge, the key's signature,
 * `jwtVerify` and a MAC), without gRPC or disk writes.
 */

import { createHmac, randomBytes } from 'node:crypto';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import { type JWK, jwtVerify } from 'jose';
import { verifyWithKey } from '../../broker/proto/key-signature.ts';
import { serveParent } from '../child.ts';

export interface BareExchange {
  readonly certificate: string;
  readonly key: string;
  readonly jwk: JWK;
  readonly audience: string;
}

const secret = randomBytes(32);

/**
 * The client sends one byte to request a challenge, then a 64-byte signature and the JWT. Each message is one TLS
 * record.
 */
function listen({ certificate: cert, key, jwk, audience }: BareExchange): Promise<number> {
  const server = createServer(
    { cert, key, minVersion: 'TLSv1.3', requestCert: true, rejectUnauthorized: false, noDelay: true },
    (socket) => {
      const { publicKey } = socket.getPeerX509Certificate()!;
      let challenge = Buffer.alloc(0);
      socket.on('data', async (data: Buffer) => {
        if (data.length === 1) {
          challenge = randomBytes(32);
          return socket.write(challenge);
        }
        const jwt = data.subarray(64);
        if (!verifyWithKey(publicKey, Buffer.concat([challenge, jwt]), data.subarray(0, 64)))
          throw new Error('a wrong signature');
        await jwtVerify(jwt, jwk, { audience });
        return socket.write(createHmac('sha256', secret).update(jwt).digest());
      });
    },
  );
  return new Promise((resolve) =>
    server.listen(0, '127.0.0.1', () => resolve((server.address() as AddressInfo).port)),
  );
}

serveParent(listen, () => undefined);
