/** Dry-runs a bulk rotation: lists the keys, their order, and what each would wait for. */

import { needsKeyPerToken } from '../../../../hsm-adapters/algorithms.ts';
import { isLogKeyName } from '../../../../policy/names/key-name.ts';
import type { VersionUse } from '../../../audit/entry/version-use.ts';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { isRolledBack } from '../../../state/tables/key-rows.ts';
import type { PlanRow } from '../../../state/tables/plan-rows.ts';
import { isSupersedable, type RotationRow } from '../../../state/tables/rotation-rows.ts';
import { problemText } from '../../blockers/blocker.ts';
import type { KeyVersion } from '../../key-catalog.ts';
import { unsuspendedState } from '../../key-state.ts';
import { newestOwn, nextKey } from '../../new-key-request.ts';
import { earliestUse } from '../../provenance.ts';
import { mayServe, replicasOf } from '../../replicas.ts';
import type { FirmwareHistory } from '../../tokens/firmware-history.ts';
import { LOOKBACK_MS } from '../consumer-wait.ts';
import { planRotation, type RotationRequest } from '../plan-rotation.ts';
import { outputOfVersion, type VersionOutput } from '../version-output.ts';
import { affectedToken, type Selection } from './selectors.ts';
import { type PlanSources, rotationBlocker } from './sources.ts';

/** In start order. `left-out` keys are never started. */
const OUTLOOKS = ['by-itself', 'waits', 'needs-person', 'left-out'] as const;

export interface KeyForecast {
  readonly version: KeyVersion;
  readonly outlook: (typeof OUTLOOKS)[number];
  /** Identical for all keys with the same cause, so that the output can group them. */
  readonly why: string;
  /** Undefined if the key is left out. */
  readonly rotation?: RotationRow | undefined;
}

export interface ForecastQuery {
  readonly selection: Selection;
  /** Include keys for which it is unknown whether they are affected. */
  readonly withUnknown: boolean;
  /** Include keys that a plan with the same selectors has already rotated. */
  readonly isAgain: boolean;
  /** Returns a key's rotation request and the approval that it needs. Throws Failure if it is not allowed. */
  readonly requestFor: (key: string) => RotationRequest & { readonly agreement?: string | undefined };
}

interface ForecastSources extends PlanSources {
  readonly history: FirmwareHistory;
  readonly earlier: readonly PlanRow[];
  /** Unix milliseconds from which this broker's log has every use. Infinite in a cluster. */
  readonly allUsesSince: number;
}

/**
 * Returns every affected version that can still produce output, including those that the plan cannot replace. Sorts by
 * least waiting, then by risk: most missing replicas, most used, oldest.
 */
export async function forecast(
  query: ForecastQuery,
  known: ForecastSources,
  signal: AbortSignal,
): Promise<readonly KeyForecast[]> {
  const { catalog, reader, keys, earlier } = known;
  const same = earlier.filter(({ selectors }) => selectors.join('\n') === query.selection.texts.join('\n'));
  const planned = new Map(
    same.flatMap(({ id, keys: its }) => its.map(({ key, version }) => [key, { id, version }] as const)),
  );
  const ranked: { readonly one: KeyForecast; readonly rank: readonly number[] }[] = [];
  for (const key of catalog.names()) {
    if (!query.selection.isNamed(key)) continue;
    signal.throwIfAborted();
    const uses = await reader.versionUses(key);
    for (const one of forecastKey(key, uses, query.isAgain ? undefined : planned.get(key), query, known)) {
      const { version, outlook } = one;
      const live = replicasOf(version, keys).filter(mayServe).length;
      ranked.push({
        one,
        rank: [
          OUTLOOKS.indexOf(outlook),
          live - version.madeWith,
          -outputOfVersion(version, uses).count,
          Date.parse(version.createdAt),
        ],
      });
    }
    // Yield between keys, so that workload requests are served.
    await new Promise(setImmediate);
  }
  return ranked
    .sort((a, b) => a.rank.map((value, i) => value - b.rank[i]!).find(Boolean) ?? 0)
    .map(({ one }) => one);
}

/** @param planned the version of this key that the last plan with the same selectors targeted */
function* forecastKey(
  key: string,
  uses: readonly VersionUse[],
  planned: { readonly id: string; readonly version: number } | undefined,
  query: ForecastQuery,
  known: ForecastSources,
): Generator<KeyForecast> {
  const { catalog, history } = known;
  const { selection } = query;
  const isAffected = (version: KeyVersion): boolean | undefined => {
    const usedOn = uses.flatMap((use) =>
      use.version === version.version ? history.usedOn(use.token, use.generation) : [],
    );
    const earliest = earliestUse(version);
    const predatesLog = earliest === '' || Date.parse(earliest) < known.allUsesSince;
    const hasUnseenUses = version.state !== 'pre-activation' && predatesLog;
    return selection.holds({ version, usedOn, hasUnseenUses, bornOn: history.bornOn(version) });
  };
  const exclusionReason = (version: KeyVersion, isSure: boolean): string | undefined => {
    const rotation = known.rotations().of(key);
    const next = newestOwn(catalog.versions(key))!;
    if (isLogKeyName(key, catalog.logKey)) {
      return `the log's key, which has its own command: ${lastmile`audit rotate-key --reason '…'`}`;
    }
    if (version.state === 'suspended' || isRolledBack(version))
      return `${isRolledBack(version) ? 'rolled back' : 'suspended'}: ${lastmile`keys compromise KEY@VERSION --reason '…'`} prevents it from being resumed`;
    if (version.state === 'pre-activation')
      return `not in use yet, and a rotation would activate it: revoke it with ${lastmile`keys compromise KEY@VERSION --reason '…'`}`;
    if (version !== catalog.find(key, 0))
      return `already replaced, but still active for callers that pin it: ${lastmile`keys deactivate KEY@VERSION --reason '…'`}`;
    if (planned !== undefined && planned.version < version.version && !(isSure && selection.isOfPast)) {
      return `plan ${planned.id} with the same selectors has replaced it; ${commandName('rotate start --again')} does it once more`;
    }
    if (!isSure && !query.withUnknown) {
      return `cannot tell whether it is affected: it was created elsewhere, another log may have its uses, or its token reported too little; ${commandName('rotate start --with-unknown')} includes it`;
    }
    if (next.state === 'pre-activation' && selection.isOfPast && isAffected(next) === true)
      return `its next version already exists and is affected too: revoke it with ${lastmile`keys compromise KEY@VERSION --reason '…'`}`;
    if (rotation === undefined || isSupersedable(rotation)) return undefined;
    return rotation.plan === ''
      ? `already rotating: ${lastmile`keys rotation list`}`
      : `plan ${rotation.plan} has it: ${lastmile`rotate status ${rotation.plan}`}`;
  };
  const inUse = catalog.find(key, 0);
  // If the active version is affected, its line also covers the next version.
  const isNextListed = inUse === undefined || isAffected(inUse) === false;
  for (const version of catalog.versions(key)) {
    const state = unsuspendedState(version);
    const answer =
      (state === 'active' || isRolledBack(version) || (state === 'pre-activation' && isNextListed)) &&
      isAffected(version);
    if (answer === false) continue;
    const why = exclusionReason(version, answer === true);
    yield why === undefined
      ? outlookOf(version, outputOfVersion(version, uses), query, known)
      : { version, outlook: 'left-out', why };
  }
}

function outlookOf(
  version: KeyVersion,
  { pinnedAt }: VersionOutput,
  { requestFor, selection }: ForecastQuery,
  known: ForecastSources,
): KeyForecast {
  const { name: key } = version;
  const now = known.clock.now();
  let request: ReturnType<typeof requestFor>;
  let rotation: RotationRow;
  try {
    refuseWallet(version, known);
    request = requestFor(key);
    rotation = planRotation(request, now, known, known.rotations().of(key));
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return { version, outlook: 'left-out', why: error.message };
  }
  const since = now - (known.terms(key)?.rotation.lookbackMs ?? LOOKBACK_MS);
  const { workloads, hasOthers } = known.consumers.unawareOf(key, version.version + 1, since);
  const who = [...workloads.slice(0, 3), ...(hasOthers || workloads.length > 3 ? ['others'] : [])].join(', ');
  const needs = rotation.waitMs !== undefined && known.terms(key)?.rotation.needs;
  const people = [
    request.agreement,
    needs &&
      `its next version needs ${needs === 'certificate' ? 'a certificate' : needs}, then ${lastmile`keys confirm KEY@VERSION --reason '…'`}`,
    known.isIssuer(version) && `a CA's key: have its next version certified, ${lastmile`keys csr KEY`}`,
    pinnedAt >= since &&
      `a workload names this version and has to be given the next: ${lastmile`keys consumers KEY`}`,
  ].filter(Boolean);
  const waits = [
    problemText(rotationBlocker(rotation, affectedToken(selection.texts), known.history, known)),
    rotation.waitMs !== undefined && who !== '' && `${who} to see the next version`,
  ].filter(Boolean);
  const outlook = people.length > 0 ? 'needs-person' : waits.length > 0 ? 'waits' : 'by-itself';
  return {
    version,
    rotation,
    outlook,
    why: [...people, ...waits, ...placementNotes(version, request)].join('; '),
  };
}

function refuseWallet(version: KeyVersion, { isWallet }: ForecastSources): void {
  if (!isWallet(version)) return;
  const why = `a secp256k1 key, whose rotation changes a wallet's address: ${lastmile`keys rotate KEY --reason '…'`}`;
  throw new Failure('REQUEST_INVALID', why);
}

function placementNotes(version: KeyVersion, { changes = {} }: RotationRequest): readonly string[] {
  if (changes.tokens !== undefined || version.objects.length < 2 || needsKeyPerToken(version.spec)) return [];
  if (!needsKeyPerToken(nextKey(version, changes).spec)) return [];
  return ['its next version cannot be replicated, and goes on one token'];
}
