/** Finds the approvers and the source commit that the audit log records for a key use. */

import type { Entry } from '../../../audit/entry/entry-format.ts';
import { evidenceOf, valuesOf } from '../../../audit/query/dimensions.ts';
import { logsOf, originOf } from '../../../audit/query/multi-log.ts';
import { firstEntries, type LogQueries } from '../../../audit/query/queries.ts';

export interface Attribution {
  readonly approvers: readonly string[];
  /** Leaf indexes of the cited votes that are pruned or outside the caller's scope. */
  readonly unreadVotes: readonly number[];
  readonly commits: readonly { readonly commit: string; readonly issuer: string; readonly claim: string }[];
}

/** Of a CI token, of a signed statement, and of a Sigstore certificate. */
const COMMIT_CLAIMS = ['sha', 'commit', 'source_sha'];

/** Returns a function that attributes the entries of `log`, and reads each vote once. */
export function attributor(log: LogQueries): (entry: Entry) => Promise<Attribution> {
  const votes = new Map<string, Promise<string | undefined>>();
  return async (entry) => {
    const approvers: string[] = [];
    const unreadVotes: number[] = [];
    for (const leaf of valuesOf(entry, 'vote').map(Number)) {
      const id = `${leaf}@${originOf(entry)}`;
      const approver = await votes.getOrInsertComputed(id, () => approverAt(ownLog(log, entry), leaf));
      if (approver === undefined) unreadVotes.push(leaf);
      else approvers.push(approver);
    }
    return { approvers, unreadVotes, commits: commitsOf(entry) };
  };
}

/** Returns the log that the entry's leaf indexes refer to. */
export function ownLog(log: LogQueries, entry: Entry): LogQueries {
  return logsOf(log).find(({ origin }) => origin === originOf(entry))?.log ?? log;
}

async function approverAt(log: LogQueries, leaf: number): Promise<string | undefined> {
  const { entries } = await firstEntries(log, { kind: 'approval' }, { from: leaf, before: leaf + 1 });
  return entries.flatMap(({ entry }) => valuesOf(entry, 'approver'))[0];
}

function commitsOf(entry: Entry): Attribution['commits'] {
  return (evidenceOf(entry) ?? []).flatMap(({ issuer, claims }) =>
    COMMIT_CLAIMS.flatMap((claim) => {
      const commit = claims?.[claim];
      return typeof commit === 'string' ? [{ commit, issuer: String(issuer), claim }] : [];
    }),
  );
}
