/** Asks the browser for a passkey's signature. */

import type { PasskeyAssertion } from '../../../proto/page-calls.ts';
import { fromBase64, passkeyErrorMessage, toBase64Url } from './wire.ts';

const PASSKEY_TIMEOUT_MS = 120_000;

/** `signal` closes the prompt. */
export async function getAssertion(
  challenge: BufferSource,
  credentialIds: readonly string[],
  signal?: AbortSignal,
): Promise<PasskeyAssertion> {
  let credential: Credential | null;
  try {
    credential = await navigator.credentials.get({
      ...(signal && { signal }),
      publicKey: {
        challenge,
        rpId: location.hostname,
        // Empty at sign-in, which uses discoverable credentials so as not to reveal who is enrolled.
        allowCredentials: credentialIds.map((id) => ({ type: 'public-key', id: fromBase64(id) })),
        userVerification: 'required',
        timeout: PASSKEY_TIMEOUT_MS,
      },
    });
  } catch (error) {
    throw new Error(passkeyErrorMessage(error), { cause: error });
  }
  if (!(credential instanceof PublicKeyCredential)) throw new Error('the browser returned no passkey');
  const { authenticatorData, clientDataJSON, signature } =
    credential.response as AuthenticatorAssertionResponse;
  return {
    credentialId: toBase64Url(credential.rawId),
    authenticatorData: toBase64Url(authenticatorData),
    clientDataJson: toBase64Url(clientDataJSON),
    signature: toBase64Url(signature),
  };
}
