/** Maps an address to the prefix within which a workload is expected to move. */

import { peerAddress, peerNetwork } from '../../../policy/names/peer-address.ts';

/** RFC 1918 and RFC 6598. Clusters give each node a /24 of these ranges, so a rescheduled pod changes its /24. */
const PRIVATE = /^(10|192\.168|172\.(1[6-9]|2\d|3[01])|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\./;

/** Returns the /16 of a private IPv4 address, the /24 of a public one, or the /48 of an IPv6 address. Otherwise `''`. */
export function networkOf(peer: string): string {
  const address = peerAddress(peer);
  if (address === undefined) return '';
  if (address.includes(':')) {
    // A /64 ends in `::`, and any zero groups before that are written out.
    const [a, b, c] = peerNetwork(address).split('::')[0]!.split(':');
    return `${peerAddress(`${a || 0}:${b ?? 0}:${c ?? 0}::`)}/48`;
  }
  const [a, b, c] = address.split('.');
  return PRIVATE.test(address) ? `${a}.${b}.0.0/16` : `${a}.${b}.${c}.0/24`;
}
