/** Reconstructs the active freezes from the audit logs. */

import { claimSubject } from '../../../policy/names/claim-name.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { evidenceOf } from '../../audit/query/dimensions.ts';
import { CUT_OFF, type CutOff, parseCutOff } from '../../state/cut-offs.ts';
import { cite, type LogSnapshot } from './log-snapshot.ts';
import type { Citation } from './report.ts';

/** Names the freeze of a credential's key, which applies while the fingerprint is frozen. */
export const KEY_FREEZE: RegExp = /^credential (\w+)\/key\/(\w+)$/;

/** The freezes that the logs show as active, by `KIND NAME`. The verdict relies on each one that a lookup finds. */
export interface Freezes {
  get(name: string): Citation | undefined;
  has(name: string): boolean;
  readonly names: readonly string[];
  /** Returns the same freezes for advice that cannot change the verdict. The members are not asked about those. */
  forAdvice(): Freezes;
}

export interface FreezeChange {
  readonly kind: 'freeze' | 'unfreeze';
  /** `KIND NAME`. */
  readonly name: string;
  readonly citation: Citation;
  /** True if no outcome is recorded. */
  readonly isUncertain: boolean;
  /** The journal version that its broker had applied. Undefined outside a cluster. */
  readonly version: number | undefined;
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
      name: frozenNameIn(entry),
      citation: cite(entry, origin),
      isUncertain: entry.performed === 'unknown',
      version: entry.view?.version,
    }));
}

/** Returns the `KIND NAME` of a freeze's or an unfreeze's entry. */
export function frozenNameIn({ detail }: Entry): string {
  return `${detail?.['what']} ${detail?.['whom']}`;
}

/** Omits a freeze that may have been lifted. @param changes as `snapshot` cites them */
export function activeFreezes(snapshot: LogSnapshot, changes: readonly FreezeChange[]): Freezes {
  const active = new Map<string, Citation[]>();
  for (const { kind, name, citation } of changes) {
    if (kind === 'unfreeze') active.delete(name);
    else active.getOrInsert(name, []).push(citation);
  }
  for (const [name, citations] of [...active]) {
    const [, fingerprint, key] = KEY_FREEZE.exec(name) ?? [];
    if (key === undefined || !active.has(`credential ${fingerprint}`)) continue;
    active.getOrInsert(`credential ${key}`, []).unshift(...citations);
  }
  return lookupsIn(active, snapshot);
}

function lookupsIn(
  active: ReadonlyMap<string, readonly Citation[]>,
  relying: LogSnapshot | undefined,
): Freezes {
  function get(name: string): Citation | undefined {
    const citations = active.get(name);
    if (citations === undefined) return undefined;
    const [kind = '', subject = ''] = name.split(/ (.*)/s);
    relying?.relyOn({ kind, subject }, citations);
    return citations[0];
  }
  return {
    get,
    has: (name) => get(name) !== undefined,
    names: [...active.keys()],
    forAdvice: () => lookupsIn(active, undefined),
  };
}

/** Returns the workload's active cut-offs, which `unfreeze --new-credentials` sets. */
export function cutOffsOf(freezes: Freezes, workload: string): (CutOff & { readonly loggedAt: string })[] {
  return freezes.names.flatMap((name) => {
    if (!name.startsWith(`${CUT_OFF} `)) return [];
    const cutOff = parseCutOff({ kind: CUT_OFF, subject: name.slice(CUT_OFF.length + 1) });
    if (cutOff?.workload !== workload || cutOff.isRemoval) return [];
    return { ...cutOff, loggedAt: freezes.get(name)?.time ?? '' };
  });
}

/** Returns the keys that freezes have recorded for these fingerprints, perhaps from a certificate file. */
export function frozenKeysOf(fingerprints: readonly string[], freezes: Freezes): string[] {
  return freezes.names.flatMap((name) => {
    const [, fingerprint = '', key = ''] = KEY_FREEZE.exec(name) ?? [];
    return fingerprints.includes(fingerprint) ? key : [];
  });
}

/** True if a freeze covers the entry's caller, its evidence or its own origin. */
export function isCallerFrozen(entry: Entry, isFrozen: (name: string) => boolean): boolean {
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
  return names.some(isFrozen);
}
