/** Converts bulk rotation plans and their forecasts to the messages that operators see. */

import { nextKey } from '../../../keys/new-key-request.ts';
import { estimateCompletion, type KeyGenerationTime } from '../../../keys/rotation/bulk/estimate.ts';
import type { KeyForecast } from '../../../keys/rotation/bulk/forecast.ts';
import { isLate, type Progress } from '../../../keys/rotation/bulk/progress.ts';
import { type LossSources, tokenLossImpact } from '../../../keys/tokens/token-loss-impact.ts';
import type { PlannedKeys } from '../../../proto/gen/lastmile/v1/PlannedKeys.ts';
import type { RotationForecast } from '../../../proto/gen/lastmile/v1/RotationForecast.ts';
import type { RotationPlan } from '../../../proto/gen/lastmile/v1/RotationPlan.ts';
import { changesOf } from '../../../state/tables/rotation-rows.ts';

export function describeForecast(
  {
    keys,
    generationTime,
  }: { readonly keys: readonly KeyForecast[]; readonly generationTime: KeyGenerationTime },
  atMost: number,
  services: LossSources & { readonly clock: { now(): number } },
): RotationForecast {
  const taken = keys.flatMap(({ version, rotation }) => {
    if (rotation === undefined) return [];
    const { spec } = nextKey(version, changesOf(rotation));
    const measured = generationTime({ ...version, spec });
    return {
      id: `${version.name}@${version.version}`,
      overlapMs: rotation.overlapMs,
      measured,
      makingMs: measured ?? 0,
    };
  });
  return {
    order: taken.map(({ id }) => id),
    groups: grouped(
      keys.map(({ version: { name, version }, outlook, why }) => ({
        key: name,
        version,
        state: outlook,
        why,
      })),
    ),
    makingMillis: Math.round(taken.reduce((sum, { makingMs }) => sum + makingMs, 0)),
    unmeasured: taken.filter(({ measured }) => measured === undefined).length,
    endsAt: formatTime(estimateCompletion(taken, [], atMost, services.clock.now())),
    outages: [...tokenLossImpact(services)].map(([{ name }, { capacity, soleKeys }]) => ({
      token: name,
      capacityLeftPercent: Math.round(100 * (1 - capacity)),
      stranded: soleKeys.length,
    })),
  };
}

export function describePlan(plan: Progress, detail: 'with its keys' | 'in short'): RotationPlan {
  const { id, by, reason, keys, open } = plan;
  return {
    id,
    by,
    reason,
    open,
    selectors: [...plan.selectors],
    startedAt: formatTime(plan.startedAt),
    deadline: formatTime(plan.deadline),
    endsAt: open === 0 ? '' : formatTime(plan.endsAt),
    late: isLate(plan),
    paused: plan.isPaused,
    keys: keys.length,
    replaced: keys.filter(({ state }) => state === 'replaced').length,
    groups: detail === 'in short' ? [] : grouped(keys),
  };
}

function grouped(
  keys: readonly { key: string; version: number; state: string; why: string }[],
): PlannedKeys[] {
  return [...Map.groupBy(keys, ({ state, why }) => `${state} ${why}`).values()].map((same) => ({
    state: same[0]!.state,
    why: same[0]!.why,
    versions: same.map(({ key, version }) => `${key}@${version}`),
  }));
}

function formatTime(ms: number): string {
  return ms === 0 ? '' : new Date(ms).toISOString();
}
