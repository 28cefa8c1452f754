/** Reads a key's `key-proof` entries, for its public keys and for any custody by a software token. */

import { CATALOG_RECORD } from '../../../audit/entry/entry-details.ts';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import { allEntries, type LogQueries } from '../../../audit/query/queries.ts';
import type { Logs } from '../log-records.ts';
import { bindingsIn, softwareProofsIn } from './public-keys.ts';

/** The most entries of a secret key that are read in full from one log. */
const MAX_SECRET_KEY_PROOFS = 10_000;

interface Cited {
  readonly leaf: number;
  /** Set if there are several logs. */
  readonly origin: string | undefined;
}

type CitedEntry = Entry & Cited;

export interface KeyProofs {
  /** An entry for each public key of a version on a token. */
  readonly loggedKeys: (Cited & {
    readonly version: number;
    readonly serial: string;
    readonly sha256: string;
  })[];
  readonly withdrawnKeys: Cited[];
  /** A self-test for each token that was ever reported as a software token. */
  readonly softwareTests: (Cited & { readonly serial: string })[];
}

export async function readKeyProofs(logs: Logs, key: string, { isSecret = false } = {}): Promise<KeyProofs> {
  const entries = await distinctProofs(logs, key, isSecret);
  const cite = ({ leaf, origin }: Cited): Cited => ({ leaf, origin });
  const bindings = new Map(
    bindingsIn(entries).map((one) => [`${one.version} ${one.serial} ${one.sha256}`, one]),
  );
  const software = new Map(softwareProofsIn(entries).map((one) => [one.serial, one]));
  return {
    loggedKeys: [...bindings.values()].map(({ version, serial, sha256, source }) => ({
      version,
      serial,
      sha256,
      ...cite(source),
    })),
    withdrawnKeys: entries
      .filter(({ operation, decision }) => operation === CATALOG_RECORD && decision !== 'allow')
      .map(cite),
    softwareTests: [...software.values()].map(({ serial, source }) => ({ serial, ...cite(source) })),
  };
}

/** Of the entries that say the same, this keeps each log's last. */
async function distinctProofs(logs: Logs, key: string, isSecret: boolean): Promise<CitedEntry[]> {
  const found = new Map<string, CitedEntry>();
  for (const { log, ...named } of logs) {
    const origin = logs.length > 1 ? named.origin : undefined;
    for await (const entry of proofEntries(log, key, isSecret)) {
      const { version, operation, decision, detail: { token, custody, publicKeySha256 } = {} } = entry;
      const claim = JSON.stringify([origin, version, operation, decision, token, custody, publicKeySha256]);
      found.set(claim, { ...entry, origin });
    }
  }
  return [...found.values()];
}

/**
 * No query selects by custody or digest, so this reads every entry, oldest first. But a busy secret key is tested every
 * 15 seconds on each token, and can never be attested, so the first and the last entry of each kind stand for the rest.
 */
async function* proofEntries(log: LogQueries, key: string, isSecret: boolean): AsyncGenerator<Entry> {
  const filter = { key, kind: 'key-proof' };
  if (isSecret) {
    const { groups } = await log.count(filter, ['version', 'token', 'operation', 'decision']);
    const total = groups.reduce((sum, { count }) => sum + count, 0);
    if (total > MAX_SECRET_KEY_PROOFS) {
      const leaves = new Set(groups.flatMap(({ firstLeaf, lastLeaf }) => [firstLeaf, lastLeaf]));
      for (const leaf of [...leaves].sort((a, b) => a - b)) {
        const { entries } = await log.page(filter, { from: leaf, before: leaf + 1 });
        yield* entries.map(({ entry }) => entry);
      }
      return;
    }
  }
  for await (const { entry } of allEntries(log, filter, { oldestFirst: true })) yield entry;
}
