/** The verdicts of `SignatureVerifier` without its thread, which takes longer to start than most tests run. */

import {
  type SignatureVerifier,
  verifySignatureSync,
} from '../../../broker/common/crypto/signature-verifier.ts';
import { VerifierError } from '../../../broker/common/crypto/verifier-error.ts';

export function inlineVerifier(): SignatureVerifier {
  let isClosed = false;
  const verifier: Pick<SignatureVerifier, 'verify' | 'close'> = {
    verify: async (input) => {
      // As with a thread, the answer comes in a later turn of the event loop.
      await new Promise(setImmediate);
      if (isClosed) throw new VerifierError('closed', 'verifier is closed');
      return verifySignatureSync(input);
    },
    close: async () => {
      isClosed = true;
    },
  };
  return verifier as SignatureVerifier;
}
