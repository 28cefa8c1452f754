/** Checks the fields of DCAP collateral, for the broker's files and for the verifier. */

const TEXT_FIELDS = [
  'pck_crl_issuer_chain',
  'tcb_info_issuer_chain',
  'tcb_info',
  'qe_identity_issuer_chain',
  'qe_identity',
];
const BINARY_FIELDS = ['root_ca_crl', 'pck_crl', 'tcb_info_signature', 'qe_identity_signature'];
export const COLLATERAL_FIELDS: readonly string[] = [...TEXT_FIELDS, ...BINARY_FIELDS];

/** Returns the first field that is missing or has the wrong type. */
export function invalidCollateralField(json: unknown): string | undefined {
  return COLLATERAL_FIELDS.find((name) => {
    const value = (json as Record<string, unknown> | null | undefined)?.[name];
    return typeof value !== 'string' && !(BINARY_FIELDS.includes(name) && Array.isArray(value));
  });
}
