/** Lists the keys and tokens of a compromised caller that no credential freeze covers. */

import { ADMINISTRATORS_ROLE } from '../../../policy/load/load-roles.ts';
import type { Attested } from '../../../policy/names/attested.ts';
import { evidenceOf } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { isCutOff } from '../../state/cut-offs.ts';
import { credentialsIn, distinct, type FollowedKey, MAX_CREDENTIALS } from './credential-keys.ts';
import { cutOffsOf, type Freezes } from './freezes.ts';
import type { LogSnapshot } from './log-snapshot.ts';
import type { Suspect, UnfrozenCredential } from './report.ts';

/** Returns one credential for each key, newest first. */
async function unfrozenKeys(
  snapshot: LogSnapshot,
  filter: Filter,
  freezes: Freezes,
): Promise<UnfrozenCredential[]> {
  const seen = await credentialsIn(snapshot.all, filter);
  const byKey = new Map<string, UnfrozenCredential>();
  for (const { credential, key } of seen.sort((one, other) => other.lastAt.localeCompare(one.lastAt))) {
    const digest = key ?? credential;
    if (!freezes.has(`credential ${digest}`) && !byKey.has(digest))
      byKey.set(digest, { digest: credential, key });
  }
  return [...byKey.values()];
}

/** Like `unfrozenKeys`, without the owner's new keys that the workload's latest cut-off admits. */
export async function unfrozenKeysOfWorkload(
  snapshot: LogSnapshot,
  workload: string,
  filter: Filter,
  freezes: Freezes,
): Promise<UnfrozenCredential[]> {
  const cutOffs = cutOffsOf(freezes, workload);
  const frozenAt = freezes.get(`workload ${workload}`)?.time ?? '';
  const latest = cutOffs.findLast(({ loggedAt }) => loggedAt >= frozenAt);
  const keys = await unfrozenKeys(snapshot, filter, freezes);
  if (latest === undefined || latest.admitted.length === 0) return keys;
  // A key that was used before the cut-off may be the stolen one, whoever admitted it.
  const seen = await credentialsIn(snapshot.all, filter);
  const old = new Set(seen.filter(({ firstAt }) => firstAt <= latest.time).map(({ key }) => key));
  return keys.filter(({ key = '' }) => old.has(key) || !latest.admitted.includes(key));
}

/** Returns digests, newest first. Statements are omitted, because they are public and other workloads share them. */
export async function unfrozenTokens(
  snapshot: LogSnapshot,
  filter: Filter,
  { kind: whose, name }: Suspect,
  freezes: Freezes,
): Promise<string[]> {
  const attestations = [{ kind: 'attestation', decision: 'allow' }, filter];
  const each = await Promise.all(snapshot.all.map((log) => log.entries(attestations, MAX_CREDENTIALS)));
  const cutOffs = whose === 'workload' ? cutOffsOf(freezes, name) : [];
  // A cut-off refuses the tokens of all attestations before it.
  const isCovered = (time: string): boolean => cutOffs.some((one) => time <= one.time);
  const lastRead = each.flatMap((entries) => entries[MAX_CREDENTIALS - 1] ?? []);
  if (lastRead.some(({ time }) => !isCovered(time))) {
    snapshot.containmentUnknown.add(
      `only the newest ${MAX_CREDENTIALS} attestations of a log were searched for tokens to freeze, so shorten the window`,
    );
  }
  const tokens = each
    .flat()
    .sort((one, other) => other.time.localeCompare(one.time))
    .flatMap(
      (entry) =>
        (whose === 'subject'
          ? (entry.attested as Attested | undefined)?.onBehalfOf?.evidence
          : evidenceOf(entry)) ?? [],
    )
    .filter(({ kind }) => kind === 'oidc' || kind === 'jwt-svid')
    .filter(({ issuedAt }) => !cutOffs.some((one) => isCutOff(one, Number(issuedAt))));
  return distinct(tokens.map(({ digest }) => String(digest))).filter(
    (one) => !freezes.has(`credential ${one}`),
  );
}

/** True unless the brokers refuse the key, whichever certificate it comes with. */
export function isKeyUsable({ keys }: FollowedKey, freezes: Freezes): boolean {
  if (keys === undefined) return false;
  if (keys.length === 0) return true;
  return keys.some((key) => !freezes.has(`credential ${key}`));
}

/** Returns the credential once for each of its keys that is not frozen. */
export function unfrozenWithKey(
  name: string,
  { keys = [] }: FollowedKey,
  freezes: Freezes,
): UnfrozenCredential[] {
  return keys.filter((key) => !freezes.has(`credential ${key}`)).map((key) => ({ digest: name, key }));
}

/** An administrator can lift their own freeze once all are frozen. Undefined if the log does not show the role. */
export async function isAdministrator(snapshot: LogSnapshot, workload: string): Promise<boolean | undefined> {
  const freezes = await snapshot.everywhere([{ kind: 'freeze', decision: 'allow' }]);
  const own = freezes
    .map(({ entry }) => entry)
    .filter(({ detail }) => detail?.['what'] === 'workload' && detail['whom'] === workload);
  const [latest] = own;
  const recorded = latest?.detail?.['isAdministrator'];
  if (recorded === true) return true;
  const since = recorded === false ? latest?.time : undefined;
  for (const log of snapshot.all)
    if (await log.last([{ workload, rule: ADMINISTRATORS_ROLE, since }])) return true;
  return recorded === false ? false : undefined;
}
