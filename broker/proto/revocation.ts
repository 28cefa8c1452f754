/** What `Admin.RevokeCertificates` takes, for the broker and its command line. */

/** CRLReason (RFC 5280, section 5.3.1), but for holds, which can be taken back, and attribute authorities. */
export const REASON_CODES: ReadonlyMap<string, number> = new Map([
  ['unspecified', 0],
  ['keyCompromise', 1],
  ['cACompromise', 2],
  ['affiliationChanged', 3],
  ['superseded', 4],
  ['cessationOfOperation', 5],
  ['privilegeWithdrawn', 9],
]);

/** Of one call: what its entry in the log has room for. */
export const MAX_REVOKED = { serials: 200, certificates: 8 } as const;
