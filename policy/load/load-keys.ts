/** Loads the policy's `keys` section. At most one entry may match a key, so file order has no effect. */

import { canonicalAlgorithmName } from '../../hsm-adapters/algorithms.ts';
import type { KeyPolicy, PolicySet, Publication, RetirePolicy, RotationPolicy } from '../decision.ts';
import { parseDuration } from '../names/duration.ts';
import { isKeyName, isReservedKeyName } from '../names/key-name.ts';
import { isPoolKeyName } from '../names/pool-key-name.ts';
import { loadPatterns } from '../rule/load-patterns.ts';
import { type Pattern, parseKeyPattern, parseSpiffeIdPattern, patternsOverlap } from '../rule/pattern.ts';
import { PatternIndex } from '../rule/pattern-index.ts';
import { withoutAutomaticRotation } from '../rule/wallet-keys.ts';
import { isDefinitelyOpen, MAX_CLOCK_UNCERTAINTY_MS, opensAgain, type Window } from '../rule/windows.ts';
import type { KeyTermsDocument } from '../schema/key-schema.ts';
import type { Report } from '../source/report.ts';
import { loadWindow } from '../terms/load-schedule.ts';
import type { RuleContext } from '../terms/term.ts';

export interface LoadedKeyTerms extends KeyPolicy {
  readonly keys: readonly Pattern[];
  /** Plain data that can cross threads. `termsByKey` builds `rotation.windows` from it. */
  readonly windows: readonly Window[];
}

/** The broker confirms the published keys to the gateway only every few seconds, so a shorter age cannot be met. */
const MIN_AGE_MS = 10_000;
const DAY_MS = 86_400_000;
const LONGEST_WAIT_MS = 3650 * DAY_MS;
/** The broker remembers for this long which workloads fetched a key. */
const MAX_LOOKBACK_MS = 90 * DAY_MS;

export function loadKeyTerms(documents: readonly KeyTermsDocument[], context: RuleContext): LoadedKeyTerms[] {
  const { report } = context;
  const all = documents.map(
    (
      {
        id,
        keys,
        publish,
        rotation,
        retire,
        residency,
        destroyAfter,
        anyDigest,
        maxDecryptions,
        decryptionEpoch,
        canary,
        owner,
      },
      i,
    ): LoadedKeyTerms => {
      if (
        (publish ??
          rotation ??
          retire ??
          residency ??
          destroyAfter ??
          anyDigest ??
          maxDecryptions ??
          canary ??
          owner) === undefined
      )
        report.refuse(
          ['keys', i],
          `\`${id}\` has no settings: add \`publish\`, \`rotation\`, \`retire\`, \`residency\`, \`destroyAfter\`, \`anyDigest\`, \`maxDecryptions\`, \`canary\` or \`owner\``,
        );
      if (decryptionEpoch !== undefined && maxDecryptions === undefined)
        report.refuse(
          ['keys', i, 'decryptionEpoch'],
          '`decryptionEpoch` has no effect alone: set `maxDecryptions`',
        );
      const destroyAfterMs = milliseconds(destroyAfter);
      if (destroyAfterMs !== undefined && destroyAfterMs > LONGEST_WAIT_MS)
        report.refuse(['keys', i, 'destroyAfter'], '`destroyAfter` must be at most 3650d');
      const publication = publish && loadPublication(publish, i, report);
      return {
        id,
        keys: loadPatterns(keys, parseKeyPattern, ['keys', i, 'keys'], report),
        publication,
        rotation: loadRotation(rotation ?? {}, publication?.maxAgeMs ?? 0, i, report),
        windows: (rotation?.windows ?? []).map((one, j) =>
          loadWindow(one, ['keys', i, 'rotation', 'windows', j], context),
        ),
        residency,
        destroyAfterMs,
        ...(retire && { retire: loadRetire(retire, i, report) }),
        ...(anyDigest === true ? { anyDigest } : {}),
        ...(maxDecryptions && {
          guessLimit: { entry: id, max: maxDecryptions, epoch: decryptionEpoch ?? 1 },
        }),
        ...(canary === true ? { canary } : {}),
        ...(owner === undefined ? {} : { owner }),
      };
    },
  );
  for (const [i, terms] of all.entries()) {
    const before = all.slice(0, i);
    const sameKey = before.find(({ keys }) =>
      keys.some((key) => terms.keys.some((other) => patternsOverlap(key, other))),
    );
    if (sameKey !== undefined)
      report.refuse(
        ['keys', i, 'keys'],
        `\`${terms.id}\` and \`${sameKey.id}\` can match the same key: change \`keys\` so that only one entry applies`,
      );
    const as = terms.publication?.as;
    const samePath = before.find(({ publication }) => as !== undefined && publication?.as === as);
    if (samePath !== undefined)
      report.refuse(
        ['keys', i, 'publish', 'as'],
        `\`${samePath.id}\` already publishes as \`${as}\`: list all keys for this path in that entry`,
      );
  }
  return all;
}

function loadRetire(
  { after, destroy = false }: NonNullable<KeyTermsDocument['retire']>,
  i: number,
  report: Report,
): RetirePolicy {
  const afterMs = milliseconds(after) ?? 0;
  if (afterMs < 1000 || afterMs > LONGEST_WAIT_MS)
    report.refuse(['keys', i, 'retire', 'after'], '`after` must be 1s to 3650d');
  return { afterMs, destroy };
}

function loadPublication(
  { as, maxAge, verifiers }: NonNullable<KeyTermsDocument['publish']>,
  i: number,
  report: Report,
): Publication {
  const maxAgeMs = parseDuration(maxAge) ?? 0;
  if (maxAgeMs < MIN_AGE_MS || maxAgeMs > DAY_MS)
    report.refuse(['keys', i, 'publish', 'maxAge'], '`maxAge` must be 10s to 1d');
  const audiences = verifiers.map(({ audience }) => audience);
  for (const [j, audience] of audiences.entries()) {
    if (audiences.indexOf(audience) < j)
      report.refuse(
        ['keys', i, 'publish', 'verifiers', j, 'audience'],
        `the audience \`${audience}\` is listed twice`,
      );
  }
  return {
    as,
    maxAgeMs,
    verifiers: verifiers.map(({ audience, algorithms }) => ({
      audience,
      algorithms: [...new Set(algorithms.map(canonicalAlgorithmName))],
    })),
  };
}

/** @param shortestMs the minimum overlap: how long verifiers may cache keys without the next version */
function loadRotation(
  {
    every,
    afterUses,
    windows,
    overlap,
    keep,
    waitLimit,
    lookback,
    afterLimit,
    spread,
    needs,
    confirmedBy,
  }: NonNullable<KeyTermsDocument['rotation']>,
  shortestMs: number,
  i: number,
  report: Report,
): RotationPolicy {
  const everyMs = milliseconds(every);
  const overlapMs = milliseconds(overlap);
  const keepMs = milliseconds(keep);
  const path = (field: string): readonly (string | number)[] => ['keys', i, 'rotation', field];
  if (overlapMs !== undefined && overlapMs < shortestMs)
    report.refuse(
      path('overlap'),
      '`overlap` must be at least `maxAge`, or verifiers may not have the next version in time',
    );
  // Rotations of one key cannot overlap, so each must finish before the next is due.
  const wholeMs = (overlapMs ?? DAY_MS) + (keepMs ?? 0);
  if (everyMs !== undefined && everyMs <= Math.max(DAY_MS, wholeMs))
    report.refuse(path('every'), '`every` must be longer than 1d, and longer than `overlap` plus `keep`');
  const lookbackMs = milliseconds(lookback);
  if (lookbackMs !== undefined && lookbackMs > MAX_LOOKBACK_MS)
    report.refuse(
      path('lookback'),
      '`lookback` must be at most 90d, the time for which the broker remembers workloads',
    );
  if (windows !== undefined && every === undefined && afterUses === undefined)
    report.refuse(
      path('windows'),
      '`windows` applies only to automatic rotation: set `every` or `afterUses`',
    );
  if (confirmedBy !== undefined && needs === undefined)
    report.refuse(
      path('confirmedBy'),
      '`confirmedBy` has no effect alone: set `needs` to `certificate` or `distribution`',
    );
  return {
    everyMs,
    afterUses,
    overlapMs,
    keepMs,
    waitLimitMs: milliseconds(waitLimit),
    lookbackMs,
    afterLimit,
    ...(spread === undefined ? {} : { spread }),
    ...(needs && {
      needs,
      confirmedBy: loadPatterns(confirmedBy ?? [], parseSpiffeIdPattern, path('confirmedBy'), report),
    }),
  };
}

function milliseconds(text: string | undefined): number | undefined {
  return text === undefined ? undefined : (parseDuration(text) ?? 0);
}

/** Returns a lookup of the entry that matches a key. Reserved `lastmile/` keys never match. */
export function termsByKey(all: readonly LoadedKeyTerms[]): PolicySet['keyTerms'] {
  const index = new PatternIndex();
  for (const [i, { keys }] of all.entries()) for (const pattern of keys) index.add(pattern, i);
  const terms = all.map(withWindows);
  return (key) => {
    if (!isKeyName(key) || isReservedKeyName(key)) return undefined;
    const [only = -1] = index.find(key.split('/'));
    const found = terms[only];
    // A pool key's claimant has published its public key, and rolls over by claiming another key.
    return found !== undefined && isPoolKeyName(key) ? withoutAutomaticRotation(found) : found;
  };
}

function withWindows({ windows, ...terms }: LoadedKeyTerms): KeyPolicy {
  if (windows.length === 0) return terms;
  const schedule = { windows, notBefore: undefined, notAfter: undefined };
  const isOpen = (now: number, uncertaintyMs: number): boolean =>
    isDefinitelyOpen(schedule, now, uncertaintyMs, MAX_CLOCK_UNCERTAINTY_MS);
  const text = windows.map((window) => window.text).join(' or ');
  const anyOpensAgain = (from: number): boolean => windows.some((window) => opensAgain(window, from));
  return { ...terms, rotation: { ...terms.rotation, windows: { text, isOpen, opensAgain: anyOpensAgain } } };
}
