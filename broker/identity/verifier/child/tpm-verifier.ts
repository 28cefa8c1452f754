/** Entry point of the verifier for TPM keys and quotes. */

import type { TpmSource } from '../../hardware/source.ts';
import { appraiseTpm, makeActivation } from '../../tpm/appraise-tpm.ts';
import type { HardwareRequest, HardwareResponse } from '../protocol.ts';
import { readRequest } from './hardware-request.ts';
import { serve } from './serve.ts';

serve((request: HardwareRequest, sources: readonly TpmSource[]): HardwareResponse => {
  const [evidence, source] = readRequest(request, sources);
  const seed = Buffer.from(request.seed, 'hex');
  if (request.binding !== undefined) return appraiseTpm(evidence, seed, source);
  const { credentialBlob, encryptedSecret } = makeActivation(evidence.content, seed, source, request.now);
  return {
    credentialBlob: credentialBlob.toString('base64'),
    encryptedSecret: encryptedSecret.toString('base64'),
  };
});
