/** What regions are called, in lastmile.yaml and in a policy. */

export const REGION = /^[a-z0-9][a-z0-9-]{0,31}$/;
export const REGION_RULE = 'must be 1 to 32 of a-z, 0-9 and dash';
/** In `other-regions` of a rule. */
export const ANY_REGION = '*';
