/** Entry point of the verifier for AWS Nitro documents and Intel SGX and TDX quotes. */

import { appraiseIntel } from '../../enclave/intel.ts';
import { appraiseNitro } from '../../enclave/nitro.ts';
import type { IntelSource, NitroSource } from '../../hardware/source.ts';
import type { HardwareRequest, HardwareResponse } from '../protocol.ts';
import { readRequest } from './hardware-request.ts';
import { serve } from './serve.ts';

serve((request: HardwareRequest, sources: readonly (NitroSource | IntelSource)[]): HardwareResponse => {
  const [evidence, source] = readRequest(request, sources);
  return source.type === 'nitro' ? appraiseNitro(evidence, source) : appraiseIntel(evidence, source);
});
