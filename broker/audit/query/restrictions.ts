/** Defines the question whether a running broker enforces a restriction. Only the broker that made one logs it. */

/** `Restriction` in audit.proto lists the kinds, and the subject of each. */
export interface Restriction {
  readonly kind: string;
  readonly subject: string;
}

/** The most restrictions in one `Audit.Query`. */
export const MAX_RESTRICTIONS = 250;

/** Returns, in the same order, whether the broker enforces each restriction now, or undefined if it does not say. */
export type RestrictionCheck = (
  restrictions: readonly Restriction[],
) => Promise<readonly boolean[] | undefined>;

export function isFreeze({ kind }: Restriction): boolean {
  return !['withdrawal', 'compromise', 'revocation'].includes(kind);
}

export function restrictionId({ kind, subject }: Restriction): string {
  return `${kind} ${subject}`;
}
