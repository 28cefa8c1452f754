/** Reconstructs the active freezes from the audit logs. */

import { claimSubject } from '../../../policy/names/claim-name.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { evidenceOf } from '../../audit/query/dimensions.ts';
import { CUT_OFF, type CutOff, parseCutOff } from '../../state/cut-offs.ts';
import { cite, type LogSnapshot } from './log-snapshot.ts';
import type { Citation } from './report.ts';

/** Names the freeze of a credential's key, which applies while the fingerprint is frozen. */
export const KEY_FREEZE: RegExp = /^credential (\w+)\/key\/(\w+)$/;

/** Keyed by `KIND NAME`. */
export type Freezes = ReadonlyMap<string, Citation>;

export interface FreezeChange {
  readonly kind: 'freeze' | 'unfreeze';
  /** `KIND NAME`. */
  readonly name: string;
  readonly citation: Citation;
  /** True if no outcome is recorded. */
  readonly isUncertain: boolean;
}

/** Returns the freezes and unfreezes that took effect, or may have, oldest first. */
export async function freezeChanges(snapshot: LogSnapshot): Promise<FreezeChange[]> {
  const entries = await snapshot.everywhere([{ kind: ['freeze', 'unfreeze'], decision: 'allow' }]);
  const ended = new Set(entries.map(({ origin, entry }) => `${origin} ${entry.detail?.['begun']}`));
  return entries
    .reverse()
    .filter(({ origin, entry }) => entry.performed !== 'no' && !ended.has(`${origin} ${entry.leaf}`))
    .map(({ origin, entry }) => ({
      kind: entry.kind === 'unfreeze' ? 'unfreeze' : 'freeze',
      name: `${entry.detail?.['what']} ${entry.detail?.['whom']}`,
      citation: cite(entry, origin),
      isUncertain: entry.performed === 'unknown',
    }));
}

/** Returns the active freezes by kind and name. Omits a freeze that may have been lifted. */
export function activeFreezes(changes: readonly FreezeChange[]): Freezes {
  const freezes = new Map<string, Citation>();
  for (const { kind, name, citation } of changes) {
    if (kind === 'unfreeze') freezes.delete(name);
    else if (!freezes.has(name)) freezes.set(name, citation);
  }
  for (const [name, citation] of [...freezes]) {
    const [, fingerprint, key] = KEY_FREEZE.exec(name) ?? [];
    if (key !== undefined && freezes.has(`credential ${fingerprint}`))
      freezes.set(`credential ${key}`, citation);
  }
  return freezes;
}

/** Returns the workload's active cut-offs, which `unfreeze --new-credentials` sets, or none if a broker ignores them. */
export async function cutOffsOf(
  snapshot: LogSnapshot,
  freezes: Freezes,
  workload: string,
): Promise<(CutOff & { readonly loggedAt: string })[]> {
  if (!(await snapshot.allEnforceCutOffs())) return [];
  return [...freezes].flatMap(([name, { time }]) => {
    if (!name.startsWith(`${CUT_OFF} `)) return [];
    const cutOff = parseCutOff({ kind: CUT_OFF, subject: name.slice(CUT_OFF.length + 1) });
    return cutOff?.workload === workload ? { ...cutOff, loggedAt: time } : [];
  });
}

/** Returns the keys that freezes have recorded for these fingerprints, perhaps from a certificate file. */
export function frozenKeysOf(fingerprints: readonly string[], freezes: Freezes): string[] {
  return [...freezes.keys()].flatMap((name) => {
    const [, fingerprint = '', key = ''] = KEY_FREEZE.exec(name) ?? [];
    return fingerprints.includes(fingerprint) ? key : [];
  });
}

/** True if a freeze covers the entry's caller, its evidence or its own origin. */
export function isCallerFrozen(entry: Entry, freezes: Freezes): boolean {
  const names = [
    `workload ${entry.subject}`,
    `credential ${entry.credential}`,
    `credential ${entry.credentialKey}`,
  ];
  const actedFor = entry.attested?.onBehalfOf?.subject;
  if (actedFor !== undefined) names.push(`subject ${actedFor}`, `workload ${actedFor}`);
  for (const { kind, issuer, sub, digest, claims } of evidenceOf(entry) ?? []) {
    names.push(`credential ${digest}`);
    if (kind === 'requester') names.push(`workload ${sub}`);
    if (kind === 'requester' || kind === 'x509-svid') continue;
    names.push(`issuer ${issuer}`);
    for (const [name, value] of Object.entries({ ...claims, sub }))
      names.push(`claim ${claimSubject(String(issuer), name, String(value))}`);
  }
  return names.some((name) => freezes.has(name));
}
