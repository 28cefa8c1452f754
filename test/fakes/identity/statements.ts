/** Signs in-toto statements with a fresh key. */

import { generateKeyPairSync, hash } from 'node:crypto';
import { signedEnvelope } from '../../../deploy/release/dsse.ts';

export const SLSA = 'https://slsa.dev/provenance/v1';

export function statementSigner(pair = generateKeyPairSync('ec', { namedCurve: 'P-256' })) {
  const envelope = (statement: object) =>
    signedEnvelope('application/vnd.in-toto+json', Buffer.from(JSON.stringify(statement)), pair.privateKey);
  return {
    pem: String(pair.publicKey.export({ format: 'pem', type: 'spki' })),
    envelope,
    /** Each artefact's content is its name. */
    about: (artefacts: string[], predicate: object = {}, predicateType = SLSA) =>
      envelope({
        _type: 'https://in-toto.io/Statement/v1',
        subject: artefacts.map((name) => ({ name, digest: { sha256: hash('sha256', name) } })),
        predicateType,
        predicate,
      }),
  };
}
