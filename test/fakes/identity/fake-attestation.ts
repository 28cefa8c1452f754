/** The Attestation service for a FakeBroker. Checks key possession and credential binding, but accepts any JWT. */

import { randomBytes, X509Certificate } from 'node:crypto';
import type { AttestRequest__Output } from '../../../broker/proto/gen/lastmile/v1/AttestRequest.ts';
import { attestSigningInput, keyThumbprint, verifyWithKey } from '../../../broker/proto/key-signature.ts';
import { type FakeBroker, refusal } from '../network/fake-broker.ts';

export const unsignedJwt = (claims: object): string =>
  `${[{ alg: 'ES256' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')}.c2lnbmF0dXJl`;

interface Issued {
  readonly certificate: X509Certificate;
  readonly jkt: string;
  /** Each item is `KIND JWT`. */
  readonly evidence: readonly string[];
  readonly subject: string | undefined;
}

/**
 * A credential is its index in `issued`, and is valid for 600 s. GenerateRandom and SignStream echo the caller's
 * credential.
 */
export class FakeAttestation {
  readonly issued: Issued[] = [];
  /** Credentials that are refused, with the reason. */
  readonly refused: Map<string, string> = new Map();
  /** Runs on each Attest call. Throw to refuse the call, or wait to delay it. */
  onAttest: () => unknown = () => undefined;
  attempts = 0;

  constructor(broker: FakeBroker) {
    const challenges = new Set<string>();
    broker.answers.set('GetChallenge', () => {
      const challenge = randomBytes(32);
      challenges.add(challenge.toString('hex'));
      return { challenge };
    });
    broker.answers.set('Attest', async (message, { peerCertificate }) => {
      const request = message as unknown as AttestRequest__Output;
      const certificate = new X509Certificate(peerCertificate!.raw);
      if (
        !challenges.delete(request.challenge.toString('hex')) ||
        !verifyWithKey(certificate.publicKey, attestSigningInput(request), request.keySignature)
      )
        throw refusal('EVIDENCE_WRONG_HOLDER', 'no');
      this.attempts++;
      await this.onAttest();
      const evidence = request.evidence.map(({ kind, content }) => `${kind} ${content}`);
      const subject = request.subjectToken?.content.toString();
      this.issued.push({ certificate, jkt: keyThumbprint(certificate.publicKey), evidence, subject });
      return { credential: String(this.issued.length - 1), expiresInMs: 600_000 };
    });
    const log = { origin: 'o', leafIndex: 1 };
    broker.answers.set('GenerateRandom', (_, { metadata, peerCertificate }) => {
      const credential = String(metadata.get('lastmile-credential')[0]);
      const isMisused =
        this.issued[Number(credential)]?.certificate.raw.equals(peerCertificate!.raw) === false;
      // Do not use the real broker's reason: the client would recover from it by attesting again.
      const reason = isMisused ? 'INTERNAL' : this.refused.get(credential);
      if (reason !== undefined) throw refusal(reason, 'no');
      return { random: Buffer.from(credential), log };
    });
    broker.signStream = (stream) => {
      const credential = String(stream.metadata.get('lastmile-credential')[0]);
      stream.on('end', () => stream.end());
      stream.on('data', ({ requestId }) => {
        const reason = this.refused.get(credential);
        if (reason !== undefined) stream.emit('error', refusal(reason, 'no'));
        else stream.write({ requestId, signed: { signature: Buffer.from(credential), log } });
      });
    };
  }
}
