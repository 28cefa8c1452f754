/** The cryptography of an exchange and nothing else: mTLS, a challenge, the key's signature, `jwtVerify`, a MAC. No gRPC, no disk. */

import { createHmac, randomBytes } from 'node:crypto';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import { type JWK, jwtVerify } from 'jose';
import { isSignedWithKey } from '../../broker/proto/key-signature.ts';
import { serveParent } from '../child.ts';

export interface BareExchange {
  readonly certificate: string;
  readonly key: string;
  readonly jwk: JWK;
  readonly audience: string;
}

const secret = randomBytes(32);

/** A client sends one byte for a challenge, then 64 bytes of signature and the JWT. Each message is one TLS record. */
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
        if (!isSignedWithKey(publicKey, Buffer.concat([challenge, jwt]), data.subarray(0, 64)))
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
