/** Defines what the detector has learned about one workload, and merges what other brokers have learned into it. */

import { z } from 'zod';
import { accept, type Baseline, SLOTS } from './baseline.ts';

/** The signals that compare a value with those that the workload has used, and how many values they keep. */
export const NOVELTIES = {
  'first-use': { noun: 'key', max: 256 },
  'new-issuer': { noun: 'issuer', max: 32 },
  'new-network': { noun: 'network', max: 32 },
  'new-measurement': { noun: 'measurement', max: 32 },
} as const;
export type Novelty = keyof typeof NOVELTIES;

/** Each broker of a cluster may have learned other values. */
const CLUSTER_FACTOR = 4;

export function capacityOf({ elsewhere }: Workload, signal: Novelty): number {
  return NOVELTIES[signal].max * (elsewhere ? CLUSTER_FACTOR : 1);
}

export interface Workload extends Baseline {
  readonly id: string;
  /** The time of the first allowed request, at any broker. */
  since: number | null;
  lastAt: number;
  /** The expected pattern that covered its first request, so that nobody has reviewed it. */
  pattern?: string | undefined;
  /** Null if the workload had too many values to learn, which turns the signal off for it. */
  readonly known: Record<Novelty, string[] | null>;
}

export const learnedSchema = z.object({
  id: z.string(),
  since: z.number().nullable(),
  activeHours: z.number(),
  known: z.record(z.string(), z.array(z.string()).nullable()),
  accepted: z.record(z.string(), z.object({ count: z.number(), at: z.number() })),
  brokers: z.record(z.string(), z.object({ at: z.number(), peaks: z.array(z.number()).length(SLOTS) })),
});
export type Learned = z.infer<typeof learnedSchema>;

/** Includes other brokers' peaks, so that they outlive those brokers. */
export function learnedOf(workload: Workload, origin: string): Learned {
  const { id, since, activeHours, known, accepted = {}, elsewhere, peaks, lastAt } = workload;
  const own = peaks.some(Boolean) && { [origin]: { at: lastAt, peaks } };
  return { id, since, activeHours, known, accepted, brokers: { ...elsewhere, ...own } };
}

/** Returns true if the workload has gained something to pass on. A value that replaces another is not, or it would circulate. */
export function mergeLearned(workload: Workload, learned: Learned, sender: string, self: string): boolean {
  const summary = () => JSON.stringify([workload.since, valueCount(workload), workload.elsewhere]);
  const before = summary();
  if (learned.since !== null) workload.since = Math.min(workload.since ?? learned.since, learned.since);
  workload.activeHours = Math.max(workload.activeHours, learned.activeHours);
  for (const signal of Object.keys(NOVELTIES) as Novelty[]) {
    const [own, other = []] = [workload.known[signal], learned.known[signal]];
    workload.known[signal] =
      own && other && [...new Set([...own, ...other])].slice(-NOVELTIES[signal].max * CLUSTER_FACTOR);
  }
  for (const [slot, { count, at }] of Object.entries(learned.accepted))
    accept(workload, Number(slot), count, at);
  for (const [origin, share] of Object.entries(learned.brokers)) {
    const known = workload.elsewhere?.[origin];
    if (origin === self) {
      // This broker has lost its snapshot.
      if (!workload.peaks.some(Boolean)) workload.peaks.splice(0, SLOTS, ...share.peaks);
    } else if (share.at + Number(origin === sender) > (known?.at ?? -1))
      workload.elsewhere = {
        ...workload.elsewhere,
        [origin]: { ...(known?.at === share.at && known), ...share },
      };
  }
  return summary() !== before;
}

export function valueCount({ known }: Workload): number {
  return Object.values(known).reduce((sum, values) => sum + (values?.length ?? 0), 0);
}
