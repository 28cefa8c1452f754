/** Reads `lastmile-proof`, a DPoP proof (RFC 9449, section 4.2). No JSON is parsed before the signature has been verified. */

import type { KeyObject } from 'node:crypto';
import { isRecord } from '../../base/unknown.ts';
import { Failure } from '../../common/errors/failure.ts';
import { algorithmOfKey, verifyWithKey } from '../../proto/key-signature.ts';
import { PROOF_TYPE } from '../../proto/proof-format.ts';

type Members = Readonly<Record<string, unknown>>;
export type ProofClaims = Members & { readonly jti: string; readonly iat: number };

const COMPACT = /^([\w-]+)\.([\w-]+)\.([\w-]+)$/;
const JTI = /^[\w-]{16,64}$/;

/** Caches the last validated header per key, since a workload sends the same header every time. */
const checkedHeaders = new WeakMap<KeyObject, string>();

/** The workload's `key` determines the algorithm, which the header must match. @throws Failure PROOF_INVALID */
export function readProof(proof: string, key: KeyObject): ProofClaims {
  const [, header = '', payload = '', signature = ''] = COMPACT.exec(proof) ?? [];
  if (signature === '') throw invalid('is not one JWS in compact form of at most 8 KiB');
  const signed = Buffer.from(proof.slice(0, -signature.length - 1), 'latin1');
  if (!verifyWithKey(key, signed, Buffer.from(signature, 'base64url')))
    throw invalid(
      'is not signed with the key of the client certificate, or the key that the credential is bound to',
    );
  if (checkedHeaders.get(key) !== header) {
    checkHeader(membersOf(header), key);
    checkedHeaders.set(key, header);
  }
  const claims = membersOf(payload);
  const { jti, iat } = claims;
  if (typeof jti !== 'string' || !JTI.test(jti))
    throw invalid('needs `jti`: 16 to 64 random characters of base64url');
  if (!Number.isFinite(iat)) throw invalid('needs `iat`: seconds since the epoch');
  return claims as ProofClaims;
}

function checkHeader({ typ, alg, jwk, ...others }: Members, key: KeyObject): void {
  const wanted = algorithmOfKey(key)?.alg;
  if (typ !== PROOF_TYPE || (alg === 'EdDSA' ? 'Ed25519' : alg) !== wanted || Object.keys(others).length > 0)
    throw invalid(
      `must have a header of \`typ: ${PROOF_TYPE}\`, \`alg: ${wanted}\`, \`jwk\` and nothing else`,
    );
  const own = Object.entries(key.export({ format: 'jwk' }));
  if (!isRecord(jwk) || 'd' in jwk || own.some(([name, value]) => jwk[name] !== value))
    throw invalid('must have the public key that signed it as `jwk`');
}

function membersOf(part: string): Members {
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(part, 'base64url').toString());
  } catch (cause) {
    throw invalid('has a part that is not JSON', cause);
  }
  if (!isRecord(value)) throw invalid('has a part that is not a JSON object');
  return value;
}

export function invalid(what: string, cause?: unknown): Failure {
  return new Failure('PROOF_INVALID', `the proof ${what}`, { cause });
}
