/** Verifies WebAuthn assertions over an approval request's digest (Web Authentication level 3, section 7.2). */

import { createPublicKey } from 'node:crypto';
import { readCborMap } from '../../../policy/load/approver-key.ts';
import { optionalCode } from '../../common/optional-code.ts';
import type { Presence } from './sshsig.ts';

export interface RelyingParty {
  /** The host name to which passkeys are bound. */
  readonly id: string;
  /** For example `https://approvals.example.org:8445`. */
  readonly origins: readonly string[];
  /** True if the system picks the pages' port at each start. */
  readonly hasRandomPort?: boolean;
}

/** All members are base64url. */
export interface Assertion {
  readonly credentialId: string;
  readonly authenticatorData: string;
  readonly clientDataJson: string;
  readonly signature: string;
}

export class AssertionFormatError extends Error {
  override readonly name = 'AssertionFormatError';
}

export const loadWebAuthn = optionalCode('passkeys', () => import('@simplewebauthn/server'));

const MAX_ASSERTION_BYTES = 6 * 1024;
const FLAGS_OFFSET = 32;
const COUNTER_OFFSET = 33;

/**
 * Verifies that the passkey signed `challenge` on one of the relying party's origins, and returns undefined if not.
 * Returns the presence flags without enforcing them, because only the caller knows whether the rule requires presence.
 *
 * @param publicKey COSE key, base64url
 * @throws AssertionFormatError if the assertion is malformed
 */
export async function verifyAssertion(
  assertion: Assertion,
  publicKey: string,
  challenge: Uint8Array,
  party: RelyingParty,
): Promise<{ readonly presence: Presence } | undefined> {
  const { credentialId, authenticatorData, clientDataJson, signature } = assertion;
  const parts = [credentialId, authenticatorData, clientDataJson, signature];
  if (!parts.every((part) => /^[A-Za-z0-9_-]+$/.test(part)))
    throw new AssertionFormatError('has a part that is not base64url without padding');
  if (parts.join('').length > MAX_ASSERTION_BYTES)
    throw new AssertionFormatError('is too long for an assertion');
  const data = Buffer.from(authenticatorData, 'base64url');
  if (data.length < COUNTER_OFFSET + 4) throw new AssertionFormatError('has truncated authenticator data');
  if (isCrossOrigin(clientDataJson)) return undefined;
  const isValid = await isValidAssertion(assertion, publicKey, challenge, party);
  if (!isValid) return undefined;
  const flags = data[FLAGS_OFFSET]!;
  return {
    presence: {
      userPresent: (flags & 1) !== 0,
      userVerified: (flags & 4) !== 0,
      counter: data.readUInt32BE(COUNTER_OFFSET),
    },
  };
}

async function isValidAssertion(
  { credentialId, authenticatorData, clientDataJson, signature }: Assertion,
  publicKey: string,
  challenge: Uint8Array,
  party: RelyingParty,
): Promise<boolean> {
  // Outside `try`, so that a broken install is not seen as a bad signature.
  const { verifyAuthenticationResponse } = await loadWebAuthn();
  try {
    const result = await verifyAuthenticationResponse({
      response: {
        id: credentialId,
        rawId: credentialId,
        type: 'public-key',
        clientExtensionResults: {},
        response: { authenticatorData, clientDataJSON: clientDataJson, signature },
      },
      expectedChallenge: Buffer.from(challenge).toString('base64url'),
      expectedOrigin: [...party.origins],
      expectedRPID: party.id,
      // Disable the library's counter check. The counter is returned for a caller that knows its previous value.
      credential: {
        id: credentialId,
        publicKey: new Uint8Array(Buffer.from(publicKey, 'base64url')),
        counter: 0,
      },
      advancedFIDOConfig: { userVerification: 'discouraged' },
    });
    return result.verified;
  } catch (error) {
    // The library throws a plain Error for every kind of invalid assertion.
    if (error instanceof Error) return false;
    throw error;
  }
}

/** True if the assertion was made in a cross-origin frame, where the approver might not see the request. */
function isCrossOrigin(clientDataJson: string): boolean {
  try {
    const { crossOrigin, topOrigin } = JSON.parse(
      Buffer.from(clientDataJson, 'base64url').toString('utf8'),
    ) as {
      crossOrigin?: unknown;
      topOrigin?: unknown;
    };
    return (crossOrigin !== undefined && crossOrigin !== false) || topOrigin !== undefined;
  } catch (cause) {
    throw new AssertionFormatError('has client data that is not JSON', { cause });
  }
}

/** Returns a DER SubjectPublicKeyInfo. @throws AssertionFormatError */
export function coseToSpki(publicKey: string): Buffer {
  try {
    const cose = readCborMap(Buffer.from(publicKey, 'base64url'));
    const text = (label: number): string => Buffer.from(cose.get(label) as Uint8Array).toString('base64url');
    // RFC 9053, section 7: kty 1 is OKP, 2 is EC2, 3 is RSA.
    const jwk =
      cose.get(1) === 1
        ? { kty: 'OKP', crv: 'Ed25519', x: text(-2) }
        : cose.get(1) === 2
          ? {
              kty: 'EC',
              crv: { 1: 'P-256', 2: 'P-384', 3: 'P-521' }[cose.get(-1) as 1 | 2 | 3],
              x: text(-2),
              y: text(-3),
            }
          : { kty: 'RSA', n: text(-1), e: text(-2) };
    return createPublicKey({ key: jwk as never, format: 'jwk' }).export({ type: 'spki', format: 'der' });
  } catch (cause) {
    throw new AssertionFormatError('is enrolled with a key that is not a COSE key', { cause });
  }
}
