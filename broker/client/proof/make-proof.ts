/** Makes end-to-end proofs with the workload's key: that of a call, and those of a stream's messages. */

import { createPublicKey, type KeyObject, randomUUID } from 'node:crypto';
import { codec } from '../../proto/codec.ts';
import { algorithmOfKey, signWithKey } from '../../proto/key-signature.ts';
import { PROOF_TYPE, proofDigest, SEQUENCE_BYTES, streamSigningInput } from '../../proto/proof-format.ts';

/** Who proves what to whom. */
export interface Proving {
  /** Private. */
  readonly key: KeyObject;
  /** The broker's SPIFFE ID, then the gRPC path. */
  readonly htu: string;
  readonly credential?: string | undefined;
  /** The broker's. Without it, the answer is a refusal that names it. */
  readonly nonce?: string | undefined;
  /** Milliseconds since the epoch. */
  readonly now: number;
}

const { encode } = codec<{ proof: Buffer }, never>('lastmile.v1.SignStreamRequest');
const headers = new WeakMap<KeyObject, string>();
const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');

function jws({ key, htu, credential, nonce, now }: Proving, claims: object): string {
  const header =
    headers.get(key) ??
    part({
      typ: PROOF_TYPE,
      alg: algorithmOfKey(key)?.alg,
      jwk: createPublicKey(key).export({ format: 'jwk' }),
    });
  headers.set(key, header);
  const ath = credential && proofDigest(credential);
  const signed = `${header}.${part({ htm: 'POST', htu, iat: Math.floor(now / 1000), nonce, ath, ...claims })}`;
  return `${signed}.${signWithKey(key, Buffer.from(signed)).toString('base64url')}`;
}

/** `lastmile-proof` for one attempt. `seal`: the public JWK to which the result is to be encrypted. */
export function unaryProof(proving: Proving, request: Uint8Array, seal?: object): string {
  return jws(proving, { jti: randomUUID(), rqh: proofDigest(request), seal });
}

/** `lastmile-proof` for a stream. `signed` appends the field `proof` to each message, in the order in which they are sent. */
export function streamProof(proving: Proving): {
  readonly proof: string;
  readonly signed: (message: Uint8Array) => Buffer;
} {
  const jti = randomUUID();
  let next = 0n;
  return {
    proof: jws(proving, { jti }),
    signed: (message) => {
      const sequence = Buffer.alloc(SEQUENCE_BYTES);
      sequence.writeBigUInt64BE(next);
      const signature = signWithKey(proving.key, streamSigningInput(jti, next++, message));
      return Buffer.concat([message, encode({ proof: Buffer.concat([sequence, signature]) })]);
    },
  };
}
