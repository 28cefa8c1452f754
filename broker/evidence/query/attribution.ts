/** Finds the approvers and the source commit that the audit log records for a key use. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { evidenceOf } from '../../audit/query/dimensions.ts';
import { logsOf, originOf } from '../../audit/query/multi-log.ts';
import type { LogQueries } from '../../audit/query/queries.ts';
import { type Approvers, approversOf, NO_APPROVERS } from './approvers.ts';

export interface Attribution extends Approvers {
  readonly commits: readonly { readonly commit: string; readonly issuer: string; readonly claim: string }[];
}

/** Of a CI token, of a signed statement, and of a Sigstore certificate. */
const COMMIT_CLAIMS = ['sha', 'commit', 'source_sha'];

/** Reads the votes of all `entries`, and returns a function that attributes each of them. */
export async function attributor(
  log: LogQueries,
  entries: readonly Entry[],
): Promise<(entry: Entry) => Attribution> {
  const approvers = await approversOf(entries.map((entry) => ({ entry, log: ownLog(log, entry) })));
  return (entry) => ({ ...(approvers.get(entry) ?? NO_APPROVERS), commits: commitsOf(entry) });
}

/** Returns the log that the entry's leaf indexes refer to. */
export function ownLog(log: LogQueries, entry: Entry): LogQueries {
  return logsOf(log).find(({ origin }) => origin === originOf(entry))?.log ?? log;
}

function commitsOf(entry: Entry): Attribution['commits'] {
  return (evidenceOf(entry) ?? []).flatMap(({ issuer, claims }) =>
    COMMIT_CLAIMS.flatMap((claim) => {
      const commit = claims?.[claim];
      return typeof commit === 'string' ? [{ commit, issuer: String(issuer), claim }] : [];
    }),
  );
}
