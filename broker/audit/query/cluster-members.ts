/** Reads a cluster's membership from what its brokers report, and from runtime manifests, which copies of logs have too. */

import { z } from 'zod';
import type { NamedLog } from './multi-log.ts';
import {
  allEntries,
  allPages,
  type FormerLog,
  firstEntries,
  type LogQueries,
  type Page,
  type Period,
} from './queries.ts';

/** Enough to reach past the entries of a start or shutdown, which may have no `view`. */
const RECENT_ENTRIES = 20;
const FINAL_LOG_ENTRY = { kind: 'method', operation: 'Admin.RecordFinalLog', performed: 'yes' } as const;
const FINAL_LOG = z.object({ origin: z.string(), size: z.number(), root: z.string() });

export interface Membership {
  /** The origins that any log names as a peer at some time since the start of the period. */
  readonly since: ReadonlySet<string>;
  readonly ever: ReadonlySet<string>;
  readonly former: ReadonlyMap<string, FormerLog>;
}

interface NamedPeers {
  /** Those in the latest manifest. */
  readonly current: Set<string>;
  /** For the others, the time of the manifest that dropped them. */
  readonly droppedAt: Map<string, string>;
  /** The time of the first manifest as a member of a cluster, or empty. */
  firstAt: string;
  /** The last response, which has what a running broker says about the members. */
  page?: Page;
}

export async function namedPeersIn(log: LogQueries): Promise<NamedPeers> {
  const named: NamedPeers = { current: new Set(), droppedAt: new Map(), firstAt: '' };
  let replacedAt: string | undefined;
  for await (const page of allPages(log, { kind: 'software-generation' })) {
    named.page = page;
    for (const { entry } of page.entries) {
      const peers = entry.detail?.['peers'];
      if (Array.isArray(peers)) {
        named.firstAt = entry.time;
        for (const origin of peers) addPeer(named, String(origin), replacedAt);
      }
      replacedAt = entry.time;
    }
  }
  return named;
}

function addPeer({ current, droppedAt }: NamedPeers, origin: string, until: string | undefined): void {
  if (until === undefined) current.add(origin);
  else if (!current.has(origin) && until > (droppedAt.get(origin) ?? '')) droppedAt.set(origin, until);
}

/** Ignores the end of the period, because a later member may have lifted a freeze. */
export async function recordedMembers(logs: readonly NamedLog[], period: Period): Promise<Membership> {
  const each: NamedPeers[] = [];
  for (const { log } of logs) each.push(await namedPeersIn(log));
  const former = new Map<string, FormerLog>();
  for (const [origin, leftAt] of each.flatMap(({ droppedAt }) => [...droppedAt])) {
    if (leftAt > (former.get(origin)?.leftAt ?? '')) former.set(origin, { origin, leftAt });
  }
  const ever = new Set([...each.flatMap(({ current }) => [...current]), ...former.keys()]);
  const copies = logs.filter((_, i) => each[i]?.page?.origin === undefined);
  if (former.size > 0) await addFinalLogs(former, copies);

  // A running broker knows better than any manifest.
  const pages = each.flatMap(({ page }) => page ?? []);
  for (const member of pages.flatMap(({ formerMembers = [] }) => formerMembers)) {
    former.set(member.origin, member);
    if (member.hasNeverRun) ever.delete(member.origin);
    else ever.add(member.origin);
  }
  for (const origin of pages.flatMap(({ otherOrigins = [] }) => otherOrigins)) former.delete(origin);
  const since = [...ever].filter((origin) => {
    const member = former.get(origin);
    return member === undefined || wasMemberSince(member, period);
  });
  return { since: new Set(since), ever, former };
}

export function wasMemberSince({ leftAt, hasNeverRun }: FormerLog, { since = '' }: Period): boolean {
  if (hasNeverRun) return false;
  return leftAt === '' || leftAt >= since;
}

/** Without a running broker, only the entry of `cluster final-log` shows that a log is final. */
async function addFinalLogs(former: Map<string, FormerLog>, copies: readonly NamedLog[]): Promise<void> {
  for (const { log } of copies) {
    for await (const { entry } of allEntries(log, FINAL_LOG_ENTRY)) {
      const final = FINAL_LOG.safeParse(entry.detail?.['finalLog']).data;
      const member = final && former.get(final.origin);
      if (final === undefined || member === undefined) continue;
      if (final.size < (member.finalSize ?? 0)) continue;
      const { origin, size: finalSize, root: finalRoot } = final;
      former.set(origin, { ...member, finalSize, finalRoot, isLost: finalRoot === '' });
    }
  }
}

/** True for the log of a cluster member whose build did not record its peers. */
export async function hasUnnamedPeers({ log }: NamedLog): Promise<boolean> {
  const [manifest] = (await firstEntries(log, { kind: 'software-generation' }, { limit: 1 })).entries;
  if (manifest?.entry.detail?.['peers'] !== undefined) return false;
  const recent = await firstEntries(log, {}, { from: manifest?.leafIndex, limit: RECENT_ENTRIES });
  return recent.entries.some(({ entry }) => entry.view !== undefined);
}
