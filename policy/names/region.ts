/** Defines the syntax of region names in lastmile.yaml and in policies. */

export const REGION = /^[a-z0-9][a-z0-9-]{0,31}$/;
export const REGION_RULE = 'must be 1 to 32 of a-z, 0-9 and dash';
/** The wildcard in a rule's `other-regions`. */
export const ANY_REGION = '*';
