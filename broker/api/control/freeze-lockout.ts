/** Warns when a freeze hits an administrator, who may still be able to lift it, or locks out the last one. */

import type { PolicySet } from '../../../policy/decision.ts';
import { firstEntries, type LogQueries } from '../../audit/query/queries.ts';
import { lastmile } from '../../base/command-hint.ts';
import type { WorkloadIdentity } from '../../identity/identity.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { FreezeRow } from '../../state/tables/freeze-rows.ts';

interface LockoutSources {
  readonly policy: () => PolicySet;
  readonly freezes: Freezes;
  readonly administrators: () => readonly string[];
}

/** Resolves to undefined if the log cannot be read in time. */
export type SearchLog = <T>(query: (log: LogQueries) => Promise<T>) => Promise<T | undefined>;

/** Call it once `row` and its key are frozen. */
export async function administratorWarning(
  sources: LockoutSources,
  row: FreezeRow,
  caller: WorkloadIdentity,
  search: SearchLog,
): Promise<string | undefined> {
  const lockout = await lockoutWarning(sources, row, caller, search);
  if (lockout !== undefined) return lockout;
  const id = await administratorBehind(sources, row, search);
  if (id === undefined) return undefined;
  if (row.kind === 'approver') {
    // The ID may match only a wildcard under `alsoRequestsAs`, and be somebody else's.
    const name = `approver/${row.subject}`;
    return `the policy counts ${id} as a name of this approver. That ID is an administrator, and can lift this freeze. To remove the person, run ${lastmile`client remove ${name} --reason '…'`}`;
  }
  const remove = lastmile`client remove ${id} --reason '…'`;
  if (row.kind === 'subject') {
    return `${id} is an administrator, whom this freeze does not stop and who can lift it. To remove the person, run ${remove}`;
  }
  if (row.kind === 'credential') {
    return `this credential is that of the administrator ${id}, who can lift the freeze with a certificate for any other key. To remove the person, run ${remove}`;
  }
  return `${id} is an administrator, and can lift this freeze while every administrator is frozen. To remove the person, run ${remove}; if their key was stolen, freeze the certificate as a credential`;
}

async function administratorBehind(
  { policy, freezes, administrators }: LockoutSources,
  { kind, subject }: FreezeRow,
  search: SearchLog,
): Promise<string | undefined> {
  const ids = administrators();
  if (kind === 'workload' || kind === 'subject') return ids.find((id) => id === subject);
  if (kind === 'approver') return ids.find((id) => policy().isOwnRequest(subject, id));
  if (kind !== 'credential') return undefined;
  const keys = [subject, ...freezes.keysFrozenWith(subject)];
  return await search(async (log) => {
    for (const filter of [{ credentialKey: keys }, { credential: subject }]) {
      const [last] = (await firstEntries(log, { workload: ids, ...filter }, { limit: 1 })).entries;
      if (last !== undefined) return last.entry.subject;
    }
    return undefined;
  });
}

async function lockoutWarning(
  sources: LockoutSources,
  { kind, subject }: FreezeRow,
  caller: WorkloadIdentity,
  search: SearchLog,
): Promise<string | undefined> {
  const { freezes, administrators } = sources;
  if (kind === 'credential') {
    const covered = [subject, ...freezes.keysFrozenWith(subject)];
    const digests = await lockedOutDigests(sources, caller, search);
    return digests.some((digest) => covered.includes(digest)) ? lastKeyWarning() : undefined;
  }
  if (kind !== 'workload' && kind !== 'trust-domain') return undefined;
  if (!administrators().some((id) => id === subject || id.startsWith(`spiffe://${subject}/`)))
    return undefined;
  if (!administrators().every((id) => freezes.isWorkloadFrozen(id))) {
    return (await lockedOutDigests(sources, caller, search)).length > 0 ? lastKeyWarning() : undefined;
  }
  const unfreeze =
    kind === 'workload'
      ? lastmile`unfreeze workload ${subject} --reason '…'`
      : lastmile`unfreeze trust-domain ${subject} --reason '…'`;
  return `every administrator is now frozen. An administrator can still run ${unfreeze}, and so can a thief of an administrator's key: freeze a stolen certificate as a credential`;
}

/** Returns the last known digests of the administrators who may lift freezes, or none if one of them has a usable key. */
async function lockedOutDigests(
  { freezes, administrators }: LockoutSources,
  caller: WorkloadIdentity,
  search: SearchLog,
): Promise<string[]> {
  const unfrozen = administrators().filter((id) => !freezes.isWorkloadFrozen(id));
  const lifters = unfrozen.length > 0 ? unfrozen : administrators();
  const isFrozen = (digest: string) => freezes.isFrozen('credential', digest);
  const own = digestsOfIdentity(caller);
  if (lifters.includes(caller.spiffeId.id) && !own.some(isFrozen)) return [];
  const all = await Promise.all(
    lifters.map((id) => (id === caller.spiffeId.id ? own : search((log) => lastDigests(log, id)))),
  );
  const known = all.filter((digests) => digests !== undefined);
  return known.every((digests) => digests.some(isFrozen)) ? known.flat() : [];
}

function lastKeyWarning(): string {
  return `every administrator who could lift a freeze was last seen here with a key that is now frozen. To get back in, run ${lastmile`ca renew NAME --new-key`} for one of them, or have your CA certify a new key under the same SPIFFE ID`;
}

/** Returns every digest under which the identity's own credential can be frozen. */
export function digestsOfIdentity({
  credential: { sha256, keySha256, aliases = [] },
}: WorkloadIdentity): string[] {
  return [sha256, keySha256, ...aliases].filter((digest) => digest !== undefined);
}

async function lastDigests(log: LogQueries, workload: string): Promise<string[] | undefined> {
  const [last] = (await firstEntries(log, { workload, decision: 'allow' }, { limit: 1 })).entries;
  return last && [last.entry.credential, last.entry.credentialKey].filter((digest) => digest !== undefined);
}
