/** Names and sizes the allowances that keep callers outside a workload's `networks` from using the workload's own. */

/** The allowance `outside` is this many times smaller than the workload's own. */
const OUTSIDE_DIVISOR = 16;

/**
 * Where a connection's peer is for its workload. Each place has its own allowance.
 * - `outside`: the rules allow nothing from there, so the allowance is small.
 * - `untied`: it is in none of the rules' networks, but works under rules without any, so the allowance is whole.
 */
export const PLACES = ['inside', 'outside', 'untied'] as const;
export type Place = (typeof PLACES)[number];

/** Returns the name under which a caller is queued, counted and throttled. Only one `inside` is surely no copy. */
export function shareName(spiffeId: string, place: Place): string {
  return place === 'inside' ? spiffeId : `${spiffeId} ${place}`;
}

/** Returns how much of a per-workload limit the caller's share may use. */
export function shareLimit(limit: number, isOutside: boolean): number {
  return isOutside ? Math.ceil(limit / OUTSIDE_DIVISOR) : limit;
}
