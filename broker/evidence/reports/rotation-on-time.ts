/** Tells a rotation that keeps its schedule from one that has stalled. A key is due when its rotation starts, not when it ends. */

import type { Rotation__Output } from '../../proto/gen/lastmile/v1/Rotation.ts';

const DAY_MS = 86_400_000;
/** Covers the wait for workloads, and for a window, which repeats every week. */
const WAIT_MS = 7 * DAY_MS;

/** Returns why a rotation needs a person. A pause hides a problem, because no step is tried until it ends. */
export function stallOf({
  paused,
  problem,
}: Pick<Rotation__Output, 'paused' | 'problem'>): 'paused' | 'blocked' | undefined {
  if (paused) return 'paused';
  return problem ? 'blocked' : undefined;
}

/**
 * True if the next version is published and nothing but a planned wait delays its activation.
 * @param versions those of the rotation's key
 * @param overlapMs the policy's, so that a rotation with a longer one cannot hide an overdue key
 */
export function isRotationOnTime(
  rotation: Pick<Rotation__Output, 'version' | 'step' | 'paused' | 'problem'> | undefined,
  versions: readonly { readonly version: number; readonly createdAt: string }[],
  now: number,
  overlapMs: number = DAY_MS,
): boolean {
  if (rotation?.step !== 'activate') return false;
  if (stallOf(rotation) !== undefined) return false;
  const next = versions.find(({ version }) => version === rotation.version);
  return next !== undefined && now < Date.parse(next.createdAt) + overlapMs + WAIT_MS;
}
