/** Names and sizes the second allowance of a SPIFFE ID, which all callers outside its `networks` share. */

/** That allowance is this many times smaller than the workload's own. */
const OUTSIDE_DIVISOR = 16;

/**
 * Where a connection's peer is for its workload. Each place has its own allowance at a gateway.
 * - `outside`: the rules allow nothing from there, so the allowance is small.
 * - `untied`: it is in none of the rules' networks, but works under rules without any, so the allowance is whole.
 */
export const PLACES = ['inside', 'outside', 'untied'] as const;
export type Place = (typeof PLACES)[number];

/** Returns the name under which a caller is queued, counted and throttled. A caller outside may hold a copy. */
export function shareName(spiffeId: string, isOutside: boolean): string {
  return isOutside ? `${spiffeId} elsewhere` : spiffeId;
}

/** Returns how much of a per-workload limit the caller's share may use. */
export function shareLimit(limit: number, isOutside: boolean): number {
  return isOutside ? Math.ceil(limit / OUTSIDE_DIVISOR) : limit;
}
