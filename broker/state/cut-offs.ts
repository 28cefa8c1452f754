/**
 * Defines a cut-off, the freeze that refuses a workload's certificates and JWTs up to a time of issue.
 *
 * Its subject holds all of its terms: `SPIFFE-ID@TIME`, then `+KEY` for each admitted key. Each cut-off applies on its
 * own, so adding one never allows anything. Replication, replay and restore can therefore treat it like any freeze.
 *
 * A removal is the cut-off of `workload remove`. It refuses only what derives from Lastmile's own CAs, and cannot be lifted.
 */

/** The kind of the freeze, and `what` in its audit entries. */
export const CUT_OFF = 'cut-off';

export const MAX_ADMITTED_KEYS = 16;

export interface CutOff {
  readonly workload: string;
  /** When the workload was frozen, in RFC 3339 with milliseconds. */
  readonly time: string;
  /** The hex SHA-256 of each public key whose certificates pass, whatever their date. */
  readonly admitted: readonly string[];
  readonly isRemoval?: true;
}

/** No key has this digest, so a release that knows no removals enforces one as an ordinary cut-off. */
const REMOVAL_MARK = '0'.repeat(64);

const SUBJECT = /^(spiffe:\/\/[^@]+)@(\d{4}-[\d-]{5}T[\d:]{8}\.\d{3}Z)((?:\+[0-9a-f]{64})*)$/;

export function cutOffSubject({ workload, time, admitted, isRemoval }: CutOff): string {
  const keys = isRemoval ? [REMOVAL_MARK] : [...new Set(admitted)].sort();
  return [`${workload}@${time}`, ...keys].join('+');
}

/** Takes a freeze, or an entry's `what` and `whom`. Returns undefined for any other kind, or a malformed subject. */
export function parseCutOff(freeze: { readonly kind: string; readonly subject: string }): CutOff | undefined {
  if (freeze.kind !== CUT_OFF) return undefined;
  const [, workload, time = '', keys = ''] = SUBJECT.exec(freeze.subject) ?? [];
  if (workload === undefined || new Date(time).toJSON() !== time) return undefined;
  if (keys === `+${REMOVAL_MARK}`) return { workload, time, admitted: [], isRemoval: true };
  return { workload, time, admitted: keys.split('+').slice(1) };
}

/** True for the cut-off of `workload remove`, which stays for ever and needs nobody's attention. */
export function isWorkloadRemoval(freeze: { readonly kind: string; readonly subject: string }): boolean {
  return parseCutOff(freeze)?.isRemoval === true;
}

export function cutOffsIn(
  freezes: readonly { readonly kind: string; readonly subject: string }[],
  workload: string,
): CutOff[] {
  return freezes.flatMap((freeze) => parseCutOff(freeze) ?? []).filter((one) => one.workload === workload);
}

/**
 * @param issuedAt `notBefore` or `iat` in milliseconds. A credential without a valid date is refused.
 * @param certifiedKey the public key's digest, if the credential is a certificate
 */
export function isCutOff({ time, admitted }: CutOff, issuedAt: number, certifiedKey?: string): boolean {
  if (certifiedKey !== undefined && admitted.includes(certifiedKey)) return false;
  return !(issuedAt > Date.parse(time));
}
