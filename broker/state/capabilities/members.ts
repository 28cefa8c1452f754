/** Announces this build's capabilities to the cluster, and finds the members that are too old for one. */

import type { LoadedPolicy } from '../../../policy/load/load.ts';
import { commandName } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Cluster, Peer } from '../cluster/cluster.ts';
import type { Obstacle } from '../cluster/obstacle.ts';
import { publicCauseOf } from '../cluster/obstacle-failures.ts';
import type { CapabilityRow } from './row.ts';
import {
  announcedNames,
  CAPABILITY_NAMES,
  type Capability,
  isAnnounced,
  isInPolicy,
  rowOf,
} from './table.ts';

/** A peer that reports no status is still starting, and may not have announced its capabilities yet. */
const IS_AMONG: Readonly<Record<CapabilityRow['neededBy'], (peer: Peer) => boolean>> = {
  'every member': () => true,
  'members that have run': ({ hasStopped, reports }) => hasStopped || reports['status'] !== undefined,
  'running members': ({ isLive, reports }) => isLive && reports['status'] !== undefined,
  'no member': () => false,
};

/** Call it before the broker reports its status. The announcement lasts until the cluster closes. */
export function announceCapabilities(cluster: Pick<Cluster, 'report'>): void {
  cluster.report('features', announcedNames);
}

/** Returns the origins of the peers that need the capability, and whose last heartbeat did not announce it. */
export function membersWithout(
  cluster: Pick<Cluster, 'peers'> | undefined,
  name: Capability,
): readonly string[] {
  return (cluster?.peers() ?? [])
    .filter(IS_AMONG[rowOf(name).neededBy])
    .filter(({ reports }) => !isAnnounced(name, reports['features']))
    .map(({ origin }) => origin);
}

/** @throws Failure CONFLICT if a member is too old for the capability, or this broker cannot tell */
export function requireCapability(
  cluster: Pick<Cluster, 'peers' | 'obstacle'> | undefined,
  name: Capability,
): void {
  if (cluster === undefined) return;
  const lacking = membersWithout(cluster, name);
  if (lacking.length === 0) return;
  if (cluster.obstacle !== undefined) throw supportUnknown(name, cluster.obstacle);
  throw new Failure(
    'CONFLICT',
    rowOf(name).neededBy === 'running members'
      ? `broker ${lacking[0]} runs a version of Lastmile that does not support \`${name}\`: upgrade all brokers first`
      : `not every member has announced support for \`${name}\`: upgrade and start ${lacking.join(', ')}, or remove a lost member with ${commandName('cluster remove')}`,
    { because: 'member-outdated' },
  );
}

/** An outage or a failover can hide the heartbeats in which members announce their capabilities. */
function supportUnknown(name: Capability, obstacle: Obstacle): Failure {
  return new Failure(
    'CONFLICT',
    `this broker cannot confirm that every member supports \`${name}\` while the cluster state is unavailable`,
    { because: publicCauseOf(obstacle) },
  );
}

/** Returns the capabilities that `next` needs and `active` does not. */
export function introducedTerms(active: LoadedPolicy, next: LoadedPolicy): Capability[] {
  return CAPABILITY_NAMES.filter((name) => isInPolicy(name, next) && !isInPolicy(name, active));
}
