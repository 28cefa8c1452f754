/** Generates a single-use key to which the broker encrypts a plaintext, without a JOSE dependency. */

import { createDecipheriv, createECDH, createHash } from 'node:crypto';

/** Concat KDF inputs (RFC 7518, section 4.6.2): the round, then OtherInfo (A256GCM, no parties, 256 bits). */
const ROUND = Buffer.from([0, 0, 0, 1]);
const OTHER_INFO = Buffer.from('\0\0\0\x07A256GCM\0\0\0\0\0\0\0\0\0\0\x01\0', 'latin1');
const UNCOMPRESSED = Buffer.from([4]);

const decoded = (text = ''): Buffer => Buffer.from(text, 'base64url');

export class SealKey {
  readonly #ecdh = createECDH('prime256v1');
  /** The public key, sent in the proof's `seal` claim. */
  readonly jwk: object;

  constructor() {
    const point = this.#ecdh.generateKeys();
    this.jwk = {
      kty: 'EC',
      crv: 'P-256',
      x: point.toString('base64url', 1, 33),
      y: point.toString('base64url', 33),
    };
  }

  /** @throws Error unless `jwe` is an intact compact JWE (ECDH-ES, A256GCM) for this key */
  open(jwe: string): Buffer {
    const [header = '', , iv, ciphertext, tag] = jwe.split('.');
    const { epk } = JSON.parse(decoded(header).toString()) as { epk: { x: unknown; y: unknown } };
    const secret = this.#ecdh.computeSecret(
      Buffer.concat([UNCOMPRESSED, decoded(String(epk.x)), decoded(String(epk.y))]),
    );
    const key = createHash('sha256').update(ROUND).update(secret).update(OTHER_INFO).digest();
    const decipher = createDecipheriv('aes-256-gcm', key, decoded(iv), { authTagLength: 16 });
    decipher.setAAD(Buffer.from(header)).setAuthTag(decoded(tag));
    const plaintext = decipher.update(decoded(ciphertext));
    decipher.final();
    return plaintext;
  }
}
