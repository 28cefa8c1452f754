/** Defines the reason codes and limits of `Admin.RevokeCertificates`, for the broker and the CLI. */

/** CRLReason values (RFC 5280, section 5.3.1), except those for reversible holds and attribute authorities. */
export const REASON_CODES: ReadonlyMap<string, number> = new Map([
  ['unspecified', 0],
  ['keyCompromise', 1],
  ['cACompromise', 2],
  ['affiliationChanged', 3],
  ['superseded', 4],
  ['cessationOfOperation', 5],
  ['privilegeWithdrawn', 9],
]);

/** Limits per call, chosen so that its audit entry fits. */
export const MAX_REVOKED = { serials: 200, certificates: 8 } as const;
