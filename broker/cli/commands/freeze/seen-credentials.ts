/** Searches audit logs for every credential of one workload. */

import type { Attested } from '../../../../policy/names/attested.ts';
import type { History } from '../../../audit/history/history.ts';
import type { Gap } from '../../../audit/history/verdict.ts';
import type { NamedLog } from '../../../audit/query/multi-log.ts';
import { allEntries, countAll, type Group } from '../../../audit/query/queries.ts';

export interface SeenCredential {
  /** The SHA-256 to freeze. */
  readonly digest: string;
  /** A `fingerprint` stands for a credential whose key no entry records. */
  readonly type: 'key' | 'fingerprint' | 'token';
  readonly firstAt: string;
}

export interface CredentialSearch {
  readonly seen: readonly SeenCredential[];
  readonly gaps: readonly Gap[];
}

/** Covers how far an issuer's clock, and another broker's, may run ahead. */
const SKEW_MS = 120_000;

/** Returns each key once, and only those tokens that a cut-off at `time` would not refuse. */
export async function searchCredentials(
  history: History,
  workload: string,
  time: string,
): Promise<CredentialSearch> {
  const { found, gaps } = await history.ask((_log, logs) => credentialsIn(logs, workload, time), {
    about: 'all-entries',
  });
  return { seen: found, gaps };
}

async function credentialsIn(logs: readonly NamedLog[], workload: string, time: string) {
  const counts = await Promise.all(
    logs.map(({ log }) => countAll(log, { workload }, ['credential', 'credentialKey'])),
  );
  const tokens = await Promise.all(logs.map((log) => tokensDatedAfter(log, workload, time)));
  const all = [...keysIn(counts.flatMap(({ groups }) => groups)), ...tokens.flat()];
  const earliest = new Map<string, SeenCredential>();
  for (const one of all.sort((a, b) => a.firstAt.localeCompare(b.firstAt))) {
    earliest.getOrInsert(one.digest, one);
  }
  return [...earliest.values()];
}

/** A key that one entry records applies to the credential in every log. */
function keysIn(groups: readonly Group[]): SeenCredential[] {
  const keys = new Map<string, string>();
  for (const { values } of groups) {
    const [credential, key] = values;
    if (credential && key) keys.set(credential, key);
  }
  return groups.flatMap(({ values, firstAt }): SeenCredential[] => {
    const [credential = '', recorded] = values;
    const key = recorded || keys.get(credential);
    if (key !== undefined) return [{ digest: key, type: 'key', firstAt }];
    return credential === '' ? [] : [{ digest: credential, type: 'fingerprint', firstAt }];
  });
}

/** An issuer with a fast clock can date a token after the freeze, although it was used before. */
async function tokensDatedAfter(
  { log }: NamedLog,
  workload: string,
  time: string,
): Promise<SeenCredential[]> {
  const since = new Date(Date.parse(time) - SKEW_MS).toISOString();
  const tokens: SeenCredential[] = [];
  for await (const { entry } of allEntries(log, {
    workload,
    kind: 'attestation',
    decision: 'allow',
    since,
  })) {
    const attested = entry.attested as Attested | undefined;
    for (const { kind, issuedAt, digest } of attested?.evidence ?? []) {
      if (kind !== 'oidc' && kind !== 'jwt-svid') continue;
      if (issuedAt <= Date.parse(time)) continue;
      tokens.push({ digest, type: 'token', firstAt: entry.time });
    }
  }
  return tokens;
}
