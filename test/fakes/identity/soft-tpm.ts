/** Attests like a TPM with a P-256 EK, in memory, and can build evidence that a real TPM refuses to create. */

import { createDecipheriv, createECDH, createHmac, generateKeyPairSync, hash, sign } from 'node:crypto';
import type { IssueOptions, TestAuthority } from '../pki.ts';
import { issueEkCertificate } from './ek-certificate.ts';

export interface SoftTpm {
  /** The `ek` claim. */
  readonly ek: string;
  readonly keys: Buffer;
  /** The PCRs in hex, which a test may change. */
  readonly pcrs: string[];
  /** Throws, as a TPM does, if the credential is for other keys. `edit` changes the quote's fields before signing. */
  evidence(
    activation: { credentialBlob: Uint8Array; encryptedSecret: Uint8Array; pcrs: readonly number[] },
    binding: Buffer,
    edit?: Partial<Record<'magic' | 'type' | 'banks' | 'tail', string>>,
  ): Buffer;
}

export const AK_ATTRIBUTES = 0x5_0072;

const hex = (text: string) => Buffer.from(text, 'hex');
const sized = (bytes: Buffer) => Buffer.concat([Buffer.of(bytes.length >> 8, bytes.length), bytes]);

/** `ca` comes from `createTpmCa` in ek-certificate.ts. */
export async function createSoftTpm(
  ca: TestAuthority,
  options: { readonly attributes?: number; readonly certificate?: IssueOptions } = {},
): Promise<SoftTpm> {
  const ek = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const ak = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const spki = ek.publicKey.export({ type: 'spki', format: 'der' });
  const pair = (bytes: Buffer) => [sized(bytes.subarray(-64, -32)), sized(bytes.subarray(-32))];
  const attributes = (options.attributes ?? AK_ATTRIBUTES).toString(16).padStart(8, '0');
  const area = Buffer.concat([
    hex(`0023000b${attributes}000000100018000b00030010`),
    ...pair(ak.publicKey.export({ type: 'spki', format: 'der' })),
  ]);
  const name = hex(`000b${hash('sha256', area)}`);
  const chain = await issueEkCertificate(ca, spki, options.certificate);
  const keys = {
    ekCertificates: chain.map((der) => der.toString('base64')),
    akPublic: sized(area).toString('base64'),
  };
  const pcrs = Array.from({ length: 24 }, (_, index) => hash('sha256', `PCR ${index}`));

  const activate = (blob: Buffer, point: Buffer) => {
    const ecdh = createECDH('prime256v1');
    ecdh.setPrivateKey(ek.privateKey.export({ format: 'jwk' }).d!, 'base64url');
    const x = point.subarray(4, 36);
    const shared = ecdh.computeSecret(Buffer.concat([hex('04'), x, point.subarray(38)]));
    const info = [hex('00000001'), shared, Buffer.from('IDENTITY\0'), x, spki.subarray(-64, -32)];
    const seed = hash('sha256', Buffer.concat(info), 'buffer');
    const hmac = (key: Buffer, ...parts: Buffer[]) =>
      createHmac('sha256', key).update(Buffer.concat(parts)).digest();
    const integrity = hmac(seed, hex('00000001'), Buffer.from('INTEGRITY\0'), hex('00000100'));
    if (!hmac(integrity, blob.subarray(36), name).equals(blob.subarray(4, 36)))
      throw new Error('the integrity check of the credential failed');
    const key = hmac(seed, hex('00000001'), Buffer.from('STORAGE\0'), name, hex('00000080')).subarray(0, 16);
    return createDecipheriv('aes-128-cfb', key, Buffer.alloc(16)).update(blob.subarray(36)).subarray(2);
  };

  return {
    ek: hash('sha256', spki),
    keys: Buffer.from(JSON.stringify(keys)),
    pcrs,
    evidence(
      activation,
      binding,
      { magic = 'ff544347', type = '8018', banks = '00000001000b', tail = '' } = {},
    ) {
      const selected = activation.pcrs.toSorted((a, b) => a - b);
      const bitmap = Buffer.alloc(3);
      bitmap.writeUIntLE(
        selected.reduce((bits, index) => bits | (1 << index), 0),
        0,
        3,
      );
      const quote = Buffer.concat([
        hex(magic + type),
        sized(name),
        sized(binding),
        Buffer.alloc(25),
        hex(`${banks}03`),
        bitmap,
        sized(hash('sha256', hex(selected.map((index) => pcrs[index]).join('')), 'buffer')),
        hex(tail),
      ]);
      const signature = sign('sha256', quote, { key: ak.privateKey, dsaEncoding: 'ieee-p1363' });
      const secret = activate(
        Buffer.from(activation.credentialBlob),
        Buffer.from(activation.encryptedSecret),
      );
      return Buffer.from(
        JSON.stringify({
          ...keys,
          secret: secret.toString('base64'),
          quote: quote.toString('base64'),
          signature: Buffer.concat([hex('0018000b'), ...pair(signature)]).toString('base64'),
          pcrs: Object.fromEntries(selected.map((index) => [index, pcrs[index]])),
        }),
      );
    },
  };
}
