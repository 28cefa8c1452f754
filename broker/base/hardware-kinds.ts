/** Lists the kinds of evidence that a device signs. */

export const HARDWARE_KINDS = ['tpm', 'nitro', 'sgx', 'tdx', 'snp'] as const;

export type HardwareKind = (typeof HARDWARE_KINDS)[number];

export function isHardware(kind: string): kind is HardwareKind {
  return (HARDWARE_KINDS as readonly string[]).includes(kind);
}
