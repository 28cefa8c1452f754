/** Compares one member's clock with those of the other members of its cluster. */

/** The largest difference between two clocks at which a broker still dates a signature. */
export const MAX_CLOCK_OFFSET_MS = 60_000;

/**
 * Returns how far a clock is ahead of a majority of all members that agree with each other and not with it. Returns
 * undefined if there is no such majority, as always with fewer than three members.
 * @param others the times of the members that were heard, on the same scale as `ownMs`
 */
export function aheadOfMajorityMs(
  ownMs: number,
  others: readonly number[],
  members: number,
): number | undefined {
  const differing = others.filter((time) => Math.abs(time - ownMs) > MAX_CLOCK_OFFSET_MS);
  for (const latest of differing) {
    const agreeing = differing.filter((time) => time <= latest && latest - time <= MAX_CLOCK_OFFSET_MS);
    if (2 * agreeing.length > members) return Math.round(ownMs - latest);
  }
  return undefined;
}

/** True if the members' last heartbeats outvote a peer whose clock is `skewMs` ahead of this broker's. */
export function isOutvotedPeer(
  skewMs: number,
  peers: readonly { readonly skewMs: number; readonly silentMs: number }[],
): boolean {
  const heard = peers.filter(({ silentMs }) => Number.isFinite(silentMs)).map((peer) => peer.skewMs);
  return aheadOfMajorityMs(skewMs, [0, ...heard], peers.length + 1) !== undefined;
}
