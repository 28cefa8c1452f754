/** Announces the features that every member of a cluster must have before any member uses them. */

import { commandName } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Cluster, Peer } from './cluster.ts';

const REPORT = 'features';
const FEATURES = [
  'retire',
  'rotation.spread',
  'quorum.all',
  'limits.zone',
  'named limits',
  'Admin.ListBudgets',
  'switch-over',
  'cut-off',
  'claim-key',
] as const;
type Feature = (typeof FEATURES)[number];

/** Call it before the broker reports its status. The announcement lasts until the cluster closes. */
export function announceFeatures(cluster: Pick<Cluster, 'report'>): void {
  cluster.report(REPORT, () => FEATURES);
}

/** @throws Failure CONFLICT if a running peer lacks the feature */
export function requireFeature(cluster: Pick<Cluster, 'peers'>, feature: Feature): void {
  for (const { origin, isLive, reports } of cluster.peers()) {
    if (!isLive) continue;
    // A peer that reports no status is still starting, and may not have announced its features yet.
    if (reports['status'] === undefined) continue;
    if (announces(reports, feature)) continue;
    throw new Failure(
      'CONFLICT',
      `broker ${origin} runs a version of Lastmile that does not support \`${feature}\`: upgrade all brokers first`,
    );
  }
}

/** Returns the origins of the peers, also stopped ones, whose last heartbeat did not announce the feature. */
export function membersWithout(cluster: Pick<Cluster, 'peers'>, feature: Feature): readonly string[] {
  return cluster
    .peers()
    .filter(({ reports }) => !announces(reports, feature))
    .map(({ origin }) => origin);
}

/** @throws Failure CONFLICT unless the last heartbeat of every peer, also a stopped one, announced the feature */
export function requireOfEveryMember(
  cluster: Pick<Cluster, 'peers' | 'isSwitchedOver'>,
  feature: Feature,
): void {
  const lacking = membersWithout(cluster, feature);
  if (lacking.length === 0) return;
  throw new Failure(
    'CONFLICT',
    `not every member has announced support for \`${feature}\`: upgrade and start ${lacking.join(', ')}, or remove a lost member ${howToRemove(cluster)}`,
  );
}

/** Completes the advice "remove the member …". */
export function howToRemove({ isSwitchedOver }: Pick<Cluster, 'isSwitchedOver'>): string {
  return isSwitchedOver ? `with ${commandName('cluster remove')}` : 'from cluster.members';
}

function announces(reports: Peer['reports'], feature: Feature): boolean {
  const announced = reports[REPORT];
  return Array.isArray(announced) && announced.includes(feature);
}
