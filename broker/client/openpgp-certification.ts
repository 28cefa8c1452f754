/** Requests an OpenPGP self-certification, and completes its signature packet. */

import { types } from 'node:util';
import type { SignRequest } from '../proto/gen/lastmile/v1/SignRequest.ts';
import type { SignResponse__Output } from '../proto/gen/lastmile/v1/SignResponse.ts';
import { buildCertification, type Certification } from '../proto/openpgp-certification.ts';
import { signatureBody } from '../proto/openpgp-format.ts';
import { checkedObject } from './transport/arguments.ts';
import { invalidRequest } from './transport/errors.ts';

/** The input of `certifyOpenPgp`. */
export interface CertifyOpenPgpInput extends Certification {
  readonly key: string;
  /** A prepared or active version. */
  readonly version: number;
  /** RS256/384/512 or ES256/384/512. */
  readonly algorithm: string;
}

export async function certifyOpenPgp(
  input: CertifyOpenPgpInput,
  sign: (request: SignRequest) => Promise<SignResponse__Output>,
): Promise<SignResponse__Output> {
  const { key, version, algorithm, publicKey, userId, signedAt, subpackets } = checkedObject(input, 'input');
  if (
    !Array.isArray(subpackets) ||
    ![publicKey, userId, ...subpackets].every((one) => types.isUint8Array(one))
  ) {
    throw invalidRequest('`publicKey`, `userId` and each of `subpackets` must be a Uint8Array');
  }
  const openpgpCertification = { publicKey, userId, signedAt, subpackets };
  const response = await sign({ key, version, algorithm, openpgpCertification });
  const { hashed, digest } = buildCertification(openpgpCertification, algorithm);
  return { ...response, signature: signatureBody(hashed, digest, response.signature) };
}
