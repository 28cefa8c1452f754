/** Finds out when the owner got a workload or subject back, and which later requests are still the attacker's. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { verdictOf } from '../../audit/history/verdict.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { advice, suggest } from '../../common/advice.ts';
import { severityOf } from '../anomaly/severity.ts';
import { findingIdIn } from '../findings/finding-id.ts';
import { ACKNOWLEDGE, acknowledgedIn } from '../findings/records.ts';
import { credentialsIn, distinct, MAX_CREDENTIALS } from './credential-keys.ts';
import { cutOffsOf, type FreezeChange, type Freezes } from './freezes.ts';
import type { LogSnapshot } from './log-snapshot.ts';
import type { ImpactQuery, Recovery, Suspect } from './report.ts';
import { unfrozenKeysOfWorkload, unfrozenTokens } from './unfrozen-credentials.ts';

export interface Unfreeze {
  readonly time: string;
  /** The last freeze before it, or `''` if the logs have none. */
  readonly frozenAt: string;
  /** False if the item was frozen again, which begins another incident. */
  readonly isLatest: boolean;
}

/** What a suspect is assessed against. `filter` matches its entries at any time. */
interface Scope {
  readonly snapshot: LogSnapshot;
  readonly suspect: Suspect;
  readonly filter: Filter;
  readonly freezes: Freezes;
  readonly unfreeze: Unfreeze;
  readonly since: string | undefined;
}

/** True for the kinds whose credentials can be replaced while the name stays. */
export function holdsCredentials({ kind }: Pick<Suspect, 'kind'>): boolean {
  return kind === 'workload' || kind === 'subject';
}

/**
 * Returns the unfreeze that may have ended the compromise.
 * @param changes those of the suspect, oldest first
 */
export function unfreezeOf(
  suspect: Suspect,
  changes: readonly FreezeChange[],
  { since = '', until, unfrozenAt }: ImpactQuery,
): Unfreeze | undefined {
  const freezes = changes.filter(({ kind }) => kind === 'freeze').map(({ citation }) => citation.time);
  const given = unfrozenAt?.get(suspect.name);
  if (given !== undefined) {
    const frozenAt = freezes.findLast((time) => time <= given) ?? '';
    return { time: given, frozenAt, isLatest: freezes.every((time) => time <= given) };
  }
  const last = changes.at(-1);
  if (last?.kind !== 'unfreeze' || last.isUncertain) return undefined;
  const { time } = last.citation;
  if (time < since) return undefined;
  // The log cannot show that the breach of an issuer or a rule was fixed. Ending the window there asserts it.
  if (!holdsCredentials(suspect) && (until === undefined || until > time)) return undefined;
  return { time, frozenAt: freezes.at(-1) ?? '', isLatest: true };
}

/**
 * The owner has the name back if every credential from before the unfreeze is refused, and no alert is about a later
 * one. An unfreeze alone, as after a false alarm, clears no request.
 * @returns the recovery and a filter for the requests that remain affected, or undefined
 */
export async function recoveryOf(scope: Scope): Promise<{ recovery: Recovery; filter: Filter } | undefined> {
  const { snapshot, suspect, filter, freezes, unfreeze } = scope;
  const cutOffs = suspect.kind === 'workload' ? cutOffsOf(freezes, suspect.name) : [];
  const isCutOff = cutOffs.some(({ loggedAt }) => loggedAt >= unfreeze.frozenAt);
  if (!isCutOff && !(await hasEarlierCredentials(scope))) return undefined;
  if (await hasUnfrozenCredentials(scope)) return undefined;
  const stolen = await stolenSinceUnfreeze(scope);
  if (stolen.length > MAX_CREDENTIALS) return undefined;
  const logs = unfreeze.isLatest ? snapshot.all : [];
  for (const log of logs) {
    if (await hasLaterAlert(log, scope, stolen)) return undefined;
  }
  for (const log of logs) await noteEarlierAlerts(log, scope);
  noteAcceptedGaps(scope);
  const until = justAfter(unfreeze.time);
  return {
    recovery: { at: unfreeze.time, isCutOff },
    filter: { allOf: [filter], anyOf: [{ until }, { credential: stolen }] },
  };
}

export function justAfter(time: string): string {
  return new Date(Date.parse(time) + 1).toISOString();
}

/** If the logs show no credential, none was replaced. */
async function hasEarlierCredentials({
  snapshot,
  suspect,
  filter,
  unfreeze,
  since,
}: Scope): Promise<boolean> {
  const shown = suspect.kind === 'subject' ? { kind: 'attestation', since } : {};
  const earlier = { ...shown, decision: 'allow', until: justAfter(unfreeze.time) };
  for (const log of snapshot.all) {
    if (await log.last([filter, earlier])) return true;
  }
  return false;
}

/** Logins are not listed here, because each has its own status. */
async function hasUnfrozenCredentials(scope: Scope): Promise<boolean> {
  const { snapshot, suspect, filter, freezes, unfreeze, since } = scope;
  const until = justAfter(unfreeze.time);
  const tokens = await unfrozenTokens(snapshot, { allOf: [filter], since, until }, suspect, freezes);
  if (tokens.length > 0) return true;
  if (suspect.kind !== 'workload') return false;
  const workload = suspect.name;
  return (await unfrozenKeysOfWorkload(snapshot, workload, { workload, until }, freezes)).length > 0;
}

/** Returns the digests of the credentials and evidence that were presented after the unfreeze, and are frozen now. */
async function stolenSinceUnfreeze({ snapshot, filter, freezes, unfreeze }: Scope): Promise<string[]> {
  const credentials = await credentialsIn(snapshot.all, filter);
  const seen = credentials.map((one) => ({ ...one, digest: one.credential, id: one.key ?? one.credential }));
  const evidence = [];
  for (const log of snapshot.all) {
    for (const { values, firstAt, lastAt } of (await log.count([filter], ['evidence'])).groups) {
      const [digest = ''] = values;
      evidence.push({ digest, id: digest, firstAt, lastAt });
    }
  }
  const all = [...seen, ...evidence];
  const earlier = new Set(all.filter(({ firstAt }) => firstAt <= unfreeze.time).map(({ id }) => id));
  const stolen = all
    .filter(({ lastAt }) => lastAt > unfreeze.time)
    .filter(({ digest, id }) => freezes.has(`credential ${digest}`) || freezes.has(`credential ${id}`))
    // A later incident also freezes the owner's replacement.
    .filter(({ id }) => unfreeze.isLatest || earlier.has(id));
  return distinct(stolen.map(({ digest }) => digest));
}

/** True for an open alert, or confirmed misuse, that cites more than the stolen credentials. */
async function hasLaterAlert(log: LogSnapshot, scope: Scope, stolen: readonly string[]): Promise<boolean> {
  const { suspect, unfreeze } = scope;
  const since = justAfter(unfreeze.time);
  const raised = await log.entries([{ kind: 'log', operation: 'anomaly.finding', since }]);
  const findings = raised.filter(({ detail = {} }) => {
    return detail['workload'] === suspect.name && String(detail['lastAt'] ?? detail['firstAt']) >= since;
  });
  if (findings.length === 0) return false;
  const changes = await log.entries([
    { since, decision: 'allow', operation: ['anomaly.update', ACKNOWLEDGE] },
  ]);
  for (const finding of findings.filter((one) => isSerious(one, changes))) {
    const leaves = [finding.detail?.['leaves']].flat().filter((leaf) => typeof leaf === 'number');
    if (leaves.length === 0) return true;
    for (const leaf of leaves) {
      const [cited] = await log.entries([{ credential: stolen }], 1, leaf + 1);
      if (cited?.leaf !== leaf) return true;
    }
  }
  return false;
}

/** The detector merges a repeat into an open finding and writes no entry, so an earlier alert can hide the thief's return. */
async function noteEarlierAlerts(log: LogSnapshot, scope: Scope): Promise<void> {
  const { snapshot, suspect, filter, unfreeze } = scope;
  const since = justAfter(unfreeze.time);
  const later = { since, kind: ['key-use', 'refusals'], not: { reason: 'CREDENTIAL_FROZEN' } };
  if (!(await log.last([filter, later]))) return;
  const raised = await log.entries([{ kind: 'log', operation: 'anomaly.finding', until: since }]);
  const findings = raised.filter(({ detail }) => detail?.['workload'] === suspect.name);
  if (findings.length === 0) return;
  const changes = await log.entries([{ decision: 'allow', operation: ['anomaly.update', ACKNOWLEDGE] }]);
  const closed = new Set(changes.flatMap(acknowledgedIn));
  for (const finding of findings) {
    const id = String(finding.detail?.['id']);
    if (closed.has(id) || !isSerious(finding, changes)) continue;
    const name = findingIdIn(log.source, id);
    const show = suggest(lastmileLine`findings show ${name}`);
    const acknowledge = suggest(lastmileLine`findings acknowledge ${name} --misuse --reason '…'`);
    const dismiss = suggest(lastmileLine`findings acknowledge ${name} --reason '…'`);
    snapshot.containmentUnknown.add(
      advice`an alert from before the unfreeze is open, and hides any repeat. If ${show} lists a request that was allowed after ${unfreeze.time}, freeze ${suspect.name} again. Otherwise run ${acknowledge}, or ${dismiss} for a false alarm`,
    );
  }
}

function noteAcceptedGaps({ snapshot, suspect }: Scope): void {
  if (suspect.kind !== 'workload') return;
  const gaps = snapshot.all.flatMap(({ historyGaps }) => historyGaps);
  if (verdictOf(gaps, 'listing').noted.length === 0) return;
  snapshot.containmentAssumes.add(
    `no stolen key of ${suspect.name} was used only in the accepted gap (such a key is not frozen)`,
  );
}

function isSerious({ detail = {} }: Entry, changes: readonly Entry[]): boolean {
  const closing = changes.findLast(
    (one) => one.performed === 'yes' && [one.detail?.['ids']].flat().includes(detail['id']),
  );
  if (closing !== undefined) return closing.detail?.['misuse'] === true;
  if (detail['expected']) return false;
  if (changes.some((one) => one.detail?.['finding'] === detail['id'] && one.detail?.['alertReason'])) {
    return true;
  }
  return severityOf({ signal: String(detail['signal']), severity: detail['severity'] }) === 'alert';
}
