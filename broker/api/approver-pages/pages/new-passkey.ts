/** Creates a passkey in the browser, and reads its id and public key. */

import { fromBase64, passkeyErrorMessage } from './wire.ts';

/** The COSE algorithms that the broker verifies: ES256, EdDSA with Ed25519, and RS256. */
const ALGORITHMS = [-7, -8, -257] as const;
/** Authenticator data (WebAuthn level 3, section 6.1): RP id hash, flags, counter, AAGUID. */
const CREDENTIAL_ID_LENGTH_AT = 32 + 1 + 4 + 16;
const FLAGS_AT = 32;
const HAS_CREDENTIAL = 0x40;

interface Passkey {
  readonly credentialId: Uint8Array<ArrayBuffer>;
  /** COSE_Key. */
  readonly publicKey: Uint8Array<ArrayBuffer>;
}

/** An authenticator that holds one of the credentials in `existing` refuses to create a second. */
export async function createPasskey(approver: string, existing: readonly string[]): Promise<Passkey> {
  let credential: Credential | null;
  try {
    credential = await navigator.credentials.create({
      publicKey: {
        rp: { id: location.hostname, name: `Lastmile approvals (${location.hostname})` },
        user: {
          id: crypto.getRandomValues(new Uint8Array(16)),
          name: approver,
          displayName: approver,
        },
        // The challenge is never verified. An administrator vouches for the key by adding it to the policy.
        challenge: crypto.getRandomValues(new Uint8Array(32)),
        pubKeyCredParams: ALGORITHMS.map((alg) => ({ type: 'public-key', alg })),
        excludeCredentials: existing.map((id) => ({ type: 'public-key', id: fromBase64(id) })),
        authenticatorSelection: {
          residentKey: 'required',
          requireResidentKey: true,
          userVerification: 'required',
        },
        attestation: 'none',
      },
    });
  } catch (error) {
    throw new Error(passkeyErrorMessage(error), { cause: error });
  }
  if (!(credential instanceof PublicKeyCredential)) throw new Error('the browser did not create a passkey');
  const response = credential.response as AuthenticatorAttestationResponse;
  return readPasskey(new Uint8Array(response.getAuthenticatorData()));
}

function readPasskey(data: Uint8Array<ArrayBuffer>): Passkey {
  const view = new DataView(data.buffer, data.byteOffset, data.byteLength);
  if ((view.getUint8(FLAGS_AT) & HAS_CREDENTIAL) === 0) throw new Error('the authenticator returned no key');
  const idAt = CREDENTIAL_ID_LENGTH_AT + 2;
  const keyAt = idAt + view.getUint16(CREDENTIAL_ID_LENGTH_AT);
  return {
    credentialId: data.slice(idAt, keyAt),
    // Authenticator extensions may follow the key.
    publicKey: data.slice(keyAt, endOfCbor(view, keyAt)),
  };
}

/** Returns the offset just past the CBOR item (RFC 8949) that starts at `at`. */
function endOfCbor(view: DataView, at: number): number {
  const first = view.getUint8(at);
  const type = first >> 5;
  const short = first & 0x1f;
  const extra = short < 24 ? 0 : 2 ** (short - 24);
  if (short > 26) throw new Error('the authenticator returned a key that cannot be parsed');
  let next = at + 1 + extra;
  const value =
    extra === 0
      ? short
      : extra === 1
        ? view.getUint8(at + 1)
        : extra === 2
          ? view.getUint16(at + 1)
          : view.getUint32(at + 1);
  if (type === 2 || type === 3) return next + value;
  const items = type === 4 ? value : type === 5 ? 2 * value : 0;
  for (let i = 0; i < items; i++) next = endOfCbor(view, next);
  return next;
}
