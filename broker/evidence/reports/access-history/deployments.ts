/** Reads the entries that change access, and groups the logs into deployments: one broker, or one cluster. */

import { mergeByTime, withOrigin } from '../../../audit/query/multi-log.ts';
import { firstEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { type Change, changesOf, type Logs, listOf } from '../log-records.ts';

/** The entries of one log that change access. Retention keeps all of them except the freezes. */
export interface AccessLog {
  readonly origin: string;
  /** In the order of the log. */
  readonly entries: readonly Change[];
  /** Set if a restore began this log. */
  readonly restore: Change | undefined;
  /** True if the entries in which the restore repeated the freezes were pruned, and no archive supplied them. */
  readonly lacksRestoredFreezes: boolean;
}

export interface LoggedChange {
  readonly log: AccessLog;
  readonly entry: Change;
}

export const MANIFEST = { kind: 'software-generation' };
const ACTIVATIONS = { kind: 'policy', operation: 'activate', decision: 'allow' };
const FREEZES = { kind: ['freeze', 'unfreeze'], decision: 'allow' };
const RESTORE = { kind: 'log', operation: 'log.restore' };

/** Returns the logs of each deployment. A restore begins a new deployment, which follows that of its predecessor. */
export async function readDeployments(logs: Logs): Promise<AccessLog[][]> {
  // The proposal of an activation may be in another member's log.
  const activations = await changesOf(logs, {}, ACTIVATIONS);
  let deployments: AccessLog[][] = [];
  for (const named of logs) {
    const cited = logs.length > 1 ? { origin: named.origin } : {};
    const others = await changesOf([named], {}, { anyOf: [MANIFEST, FREEZES, RESTORE] });
    const entries = [
      ...activations.filter(({ origin }) => origin === cited.origin),
      ...others.map((entry) => ({ ...entry, ...cited })),
    ]
      .filter(({ outcome }) => outcome !== 'failed')
      .sort((one, other) => one.leaf - other.leaf);
    const { origin } = await withOrigin(named, '');
    const restore = entries.find(({ kind }) => kind === RESTORE.kind);
    const lacksRestoredFreezes = restore !== undefined && (await isPruned(named.log));
    const log = { origin, entries, restore, lacksRestoredFreezes };
    const peers = deployments.filter((members) => members.some((member) => arePeers(member, log)));
    deployments = [...deployments.filter((one) => !peers.includes(one)), [...peers.flat(), log]];
  }
  return deployments.sort((one, other) => beginningOf(one).localeCompare(beginningOf(other)));
}

/** Merges a deployment's entries by time. Of the policies before the cluster, only its founder's belong to it. */
export async function entriesOfDeployment(logs: readonly AccessLog[]): Promise<LoggedChange[]> {
  const joinedAt = ({ entries }: AccessLog): string => entries.find(isInCluster)?.time ?? '';
  const [founder] = logs.toSorted((one, other) => joinedAt(one).localeCompare(joinedAt(other)));
  const sources = logs.map((log) => {
    const first = log === founder || log.restore ? 0 : Math.max(0, log.entries.findIndex(isInCluster));
    return log.entries
      .filter(({ kind }, i) => i >= first || kind !== ACTIVATIONS.kind)
      .map((entry) => ({ log, entry }));
  });
  const merged: LoggedChange[] = [];
  for await (const logged of mergeByTime(sources, true)) merged.push(logged);
  return merged;
}

export function predecessorOf({ detail }: Change): string {
  const { origin = '' } = (detail['predecessor'] ?? {}) as { readonly origin?: string };
  return origin;
}

export function peersIn({ detail }: Change): string[] {
  return listOf(detail['peers']).map(String);
}

async function isPruned(log: LogQueries): Promise<boolean> {
  const { prunedBefore } = await firstEntries(log, RESTORE, { limit: 1 });
  return prunedBefore > 0;
}

function beginningOf(logs: readonly AccessLog[]): string {
  return logs.flatMap(({ entries }) => entries[0]?.time ?? []).sort()[0] ?? '';
}

function isInCluster({ detail }: Change): boolean {
  return detail['peers'] !== undefined || detail['way'] !== undefined;
}

function arePeers(one: AccessLog, other: AccessLog): boolean {
  const ones = clusterOf(one);
  const others = clusterOf(other);
  if (!ones.isDisjointFrom(others)) return true;
  // A manifest without `peers` does not record a member's peers.
  return (
    ones.size === 1 && others.size === 1 && [one, other].every(({ entries }) => entries.some(isInCluster))
  );
}

function clusterOf({ origin, entries }: AccessLog): Set<string> {
  return new Set([origin, ...entries.flatMap(peersIn)]);
}
