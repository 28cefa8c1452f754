/** Lists the claims that a hardware source yields. */

import type { HardwareKind } from '../../base/hardware-kinds.ts';

/** The claims for the bits of an SEV-SNP report's PLATFORM_INFO, from bit 0. Each is `true` or `false`. */
export const SNP_PLATFORM_FLAGS: readonly string[] = [
  'smt_enabled',
  'tsme_enabled',
  'ecc_enabled',
  'rapl_disabled',
  'ciphertext_hiding',
  'alias_check_complete',
];

const FIXED_CLAIMS: Readonly<Record<HardwareKind, readonly string[]>> = {
  tpm: ['ek'],
  nitro: ['module_id'],
  sgx: ['mrenclave', 'mrsigner', 'isv_prod_id', 'isv_svn', 'tcb_status'],
  tdx: ['mrtd', 'rtmr0', 'rtmr1', 'rtmr2', 'rtmr3', 'tcb_status'],
  snp: [
    'measurement',
    'host_data',
    'chip_id',
    'csp_id',
    'product',
    ...SNP_PLATFORM_FLAGS,
    'launch_mit_vector',
    'current_mit_vector',
  ],
};

/**
 * An identity template must pin one claim of each list. Anyone with such hardware can reproduce the other claims: a
 * TPM's owner can extend its PCRs, firmware can extend any RTMR, many VMs share an MRTD, and a host chooses `host_data`.
 */
export const PINS: Readonly<Record<HardwareKind, readonly (readonly string[])[]>> = {
  tpm: [['ek']],
  nitro: [['pcr0', 'pcr2', 'pcr3', 'pcr4', 'pcr8']],
  sgx: [['mrenclave', 'mrsigner']],
  tdx: [['mrtd'], ['rtmr1', 'rtmr2', 'rtmr3']],
  snp: [['measurement']],
};

/** The length of each SEV-SNP claim that is written in hex. */
export const SNP_HEX_DIGITS: ReadonlyMap<string, number> = new Map(
  Object.entries({
    measurement: 96,
    host_data: 64,
    chip_id: 128,
    launch_mit_vector: 16,
    current_mit_vector: 16,
  }),
);

export function claimNames(source: {
  readonly type: HardwareKind;
  readonly pcrs?: readonly number[];
}): string[] {
  return [...FIXED_CLAIMS[source.type], ...(source.pcrs ?? []).map((index) => `pcr${index}`)];
}
