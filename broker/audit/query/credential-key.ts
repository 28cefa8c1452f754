/** Finds the public key of a credential in an audit log. */

import type { Entry } from '../entry/entry-format.ts';
import { evidenceOf } from './dimensions.ts';
import { firstEntries, type LogQueries } from './queries.ts';

/** Searches both ends, because some stored entries lack `credentialKey`, and those of stored evidence have no key. */
export async function findCredentialKey(log: LogQueries, digest: string): Promise<string | undefined> {
  for (const request of [{ limit: 1 }, { limit: 100 }, { limit: 100, oldestFirst: true }]) {
    const { entries } = await firstEntries(log, { credential: digest }, request);
    const key = entries.map(({ entry }) => keyIn(entry, digest)).find((one) => one !== undefined);
    if (key !== undefined || entries.length < request.limit) return key;
  }
  return undefined;
}

/** A token or a statement has no key of its own, and a delegated credential shares its key with other subjects. */
function keyIn(entry: Entry, digest: string): string | undefined {
  if (evidenceOf(entry)?.some((one) => one.kind === 'x509-svid' && one.digest === digest))
    return entry.credentialKey;
  if (entry.credential !== digest) return undefined;
  return entry.attested?.onBehalfOf === undefined ? entry.credentialKey : undefined;
}
