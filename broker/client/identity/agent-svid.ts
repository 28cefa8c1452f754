/** Gets the workload's X.509-SVID and the broker's trust bundle from the SPIFFE Workload API. */

import { invalidRequest, LastmileError } from '../transport/errors.ts';
import type { IdentityOptions } from '../transport/identity-options.ts';
import type { Pems, SvidOrigin } from '../transport/svid.ts';
import { WorkloadApi } from '../workload-api/workload-api.ts';

/** @throws LastmileError REQUEST_INVALID if the address is missing or malformed */
export function openWorkloadApi(
  given: string | true | undefined,
  { env = process.env }: IdentityOptions,
): WorkloadApi {
  const address = typeof given === 'string' ? given : env['SPIFFE_ENDPOINT_SOCKET'];
  if (!address)
    throw invalidRequest('no address of the Workload API is given, and SPIFFE_ENDPOINT_SOCKET is not set');
  try {
    return new WorkloadApi(address);
  } catch (error) {
    throw invalidRequest((error as Error).message);
  }
}

const missing = (text: string): LastmileError =>
  new LastmileError('SVID_MISSING', text, { code: 'UNAUTHENTICATED', performed: 'no' });

/**
 * Waits up to `waitMs`, because an agent needs time to discover a new workload. If the agent fails later, the last
 * SVID is used until it expires. Only the bundle of `trustDomain` authenticates the broker; calls fail without it.
 */
export async function agentOrigin(
  api: WorkloadApi,
  wanted: { readonly spiffeId: string | undefined; readonly trustDomain: string },
  waitMs: number,
): Promise<SvidOrigin> {
  let { spiffeId } = wanted;
  let latest: Pems | undefined;
  let refusal: LastmileError | undefined = missing(`the Workload API sent nothing within ${waitMs} ms`);
  let distrust: LastmileError | undefined;
  const first = Promise.withResolvers<void>();
  api.watchX509Svids({
    onUpdate: ({ svids, bundles }) => {
      // Pin the first SPIFFE ID, so that the identity does not change when the agent reorders its list.
      spiffeId ??= svids[0].spiffeId;
      const svid = svids.find((one) => one.spiffeId === spiffeId);
      const bundle = bundles.get(wanted.trustDomain);
      distrust = undefined;
      if (!bundle) {
        const text = `the Workload API has no bundle of the broker's trust domain ${wanted.trustDomain}`;
        distrust = new LastmileError('BROKER_UNTRUSTED', text, { code: 'UNAUTHENTICATED', performed: 'no' });
      } else if (svid === undefined) {
        refusal = missing(
          `the Workload API has no X.509-SVID of ${spiffeId}, only of ${svids.map((one) => one.spiffeId).join(', ')}`,
        );
        latest &&= { ...latest, trustBundle: Buffer.from(bundle) };
      } else {
        latest = {
          certificate: Buffer.from(svid.certificate),
          key: Buffer.from(svid.key),
          trustBundle: Buffer.from(bundle),
        };
        refusal = undefined;
        first.resolve();
      }
    },
    onError: ({ fault, message }) => {
      refusal = missing(message);
      if (fault === 'unsupported') first.resolve();
    },
  });
  const timer = setTimeout(first.resolve, waitMs);
  await first.promise;
  clearTimeout(timer);
  return {
    place: 'the Workload API',
    names: {
      certificateFile: 'Workload API: x509_svid',
      keyFile: 'Workload API: x509_svid_key',
      trustBundleFile: 'Workload API: bundle',
    },
    read: () =>
      latest === undefined || distrust !== undefined
        ? Promise.reject(distrust ?? refusal)
        : Promise.resolve({ ...latest, refusal }),
    close: () => api.close(),
  };
}
