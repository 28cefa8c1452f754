/** Lists the claims that a hardware source yields. */

import type { HardwareKind } from '../../proto/hardware-evidence.ts';

const FIXED_CLAIMS: Readonly<Record<HardwareKind, readonly string[]>> = {
  tpm: ['ek'],
  nitro: ['module_id'],
  sgx: ['mrenclave', 'mrsigner', 'isv_prod_id', 'isv_svn', 'tcb_status'],
  tdx: ['mrtd', 'rtmr0', 'rtmr1', 'rtmr2', 'rtmr3', 'tcb_status'],
};

/** The claims that identify a machine or its code. Anyone with the vendor's hardware can satisfy the others. */
export const PINNING_CLAIM: RegExp = /^(ek|pcr\d+|mrenclave|mrsigner|mrtd|rtmr\d)$/;

export function claimNames(source: {
  readonly type: HardwareKind;
  readonly pcrs?: readonly number[];
}): string[] {
  return [...FIXED_CLAIMS[source.type], ...(source.pcrs ?? []).map((index) => `pcr${index}`)];
}
