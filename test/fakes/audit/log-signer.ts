import { generateKeyPairSync, sign } from 'node:crypto';
import type { CheckpointSigner } from '../../../broker/audit/publish/signers.ts';
import { formatVerifierKey, verifierKeyFromSpki } from '../../../broker/audit/tlog/note.ts';

/** An in-memory log key in place of the HSM key. Records the data it signs. */
export function makeLogSigner(
  origin: string,
  algorithm: 'Ed25519' | 'ES256' = 'Ed25519',
): CheckpointSigner & { readonly signed: string[] } {
  const { privateKey, publicKey } =
    algorithm === 'ES256'
      ? generateKeyPairSync('ec', { namedCurve: 'P-256' })
      : generateKeyPairSync('ed25519');
  const spki = publicKey.export({ format: 'der', type: 'spki' });
  const signed: string[] = [];
  return {
    verifierKey: formatVerifierKey(verifierKeyFromSpki(origin, spki)),
    signed,
    async sign(bytes) {
      signed.push(Buffer.from(bytes).toString());
      return sign(algorithm === 'ES256' ? 'sha256' : null, bytes, privateKey);
    },
  };
}
