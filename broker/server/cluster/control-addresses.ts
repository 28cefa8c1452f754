/** Announces this broker's control address to its peers, so that a client can find every member through any one. */

import { hostname } from 'node:os';
import { formatAddress, type ListenAddress } from '../../common/config/values.ts';
import type { MemberAddress__Output } from '../../proto/gen/lastmile/v1/MemberAddress.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';

const REPORT = 'control';
const WILDCARD = /^[0:.]+$/;
const ADDRESS = /^(?:[\w.-]{1,253}|\[[\da-f:.]{2,45}\]):[1-9]\d{0,4}$/i;

/** A listener on all interfaces is announced under the host's name. The announcement lasts until the cluster closes. */
export function announceControlAddress(
  cluster: Pick<Cluster, 'report'> | undefined,
  { host, port }: ListenAddress,
): void {
  const address = formatAddress({ host: WILDCARD.test(host) ? hostname() : host, port });
  cluster?.report(REPORT, () => address);
}

/** Leaves out a peer that has announced no usable address. */
export function peerAddresses(cluster: Pick<Cluster, 'peers'> | undefined): MemberAddress__Output[] {
  return (cluster?.peers() ?? []).flatMap(({ origin, reports }) => {
    const address = reports[REPORT];
    return typeof address === 'string' && ADDRESS.test(address) ? [{ origin, address }] : [];
  });
}
