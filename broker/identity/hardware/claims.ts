/** Lists the claims that a hardware source yields. */

import type { HardwareKind } from '../../proto/hardware-kinds.ts';

const FIXED_CLAIMS: Readonly<Record<HardwareKind, readonly string[]>> = {
  tpm: ['ek'],
  nitro: ['module_id'],
  sgx: ['mrenclave', 'mrsigner', 'isv_prod_id', 'isv_svn', 'tcb_status'],
  tdx: ['mrtd', 'rtmr0', 'rtmr1', 'rtmr2', 'rtmr3', 'tcb_status'],
};

/**
 * An identity template must pin one claim of each list. Anyone with such hardware can reproduce the other claims: a
 * TPM's owner can extend its PCRs, firmware can extend any RTMR, and many VMs share an MRTD.
 */
export const PINS: Readonly<Record<HardwareKind, readonly (readonly string[])[]>> = {
  tpm: [['ek']],
  nitro: [['pcr0', 'pcr2', 'pcr3', 'pcr4', 'pcr8']],
  sgx: [['mrenclave', 'mrsigner']],
  tdx: [['mrtd'], ['rtmr1', 'rtmr2', 'rtmr3']],
};

export function claimNames(source: {
  readonly type: HardwareKind;
  readonly pcrs?: readonly number[];
}): string[] {
  return [...FIXED_CLAIMS[source.type], ...(source.pcrs ?? []).map((index) => `pcr${index}`)];
}
