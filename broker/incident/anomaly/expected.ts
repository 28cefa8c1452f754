/** Holds the patterns that operators have marked as expected, and decides which findings they cover. */

import { z } from 'zod';
import { compileScope } from '../../../policy/rule/scope.ts';
import { DAY_MS } from './baseline.ts';
import { isVolume } from './severity.ts';
import type { Finding } from './signals.ts';

/** `ExpectedPattern` in audit.proto. */
export const patternSchema = z.object({
  id: z.string(),
  signals: z.array(z.string()),
  workloads: z.array(z.string()),
  max: z.number(),
  since: z.string(),
  until: z.string(),
  by: z.string(),
  reason: z.string(),
});
export type ExpectedPattern = z.infer<typeof patternSchema>;

export const MAX_PATTERN_MS: number = 400 * DAY_MS;

export interface PatternState {
  readonly patterns: readonly ExpectedPattern[];
  /** By pattern, the times of the novelties that it has covered on this broker lately. */
  readonly matches: Record<string, number[]>;
}

export function matchText({ id, reason }: ExpectedPattern): string {
  return `matches ${id}: ${reason}`;
}

/** Returns the pattern's id from a result of `matchText`. */
export function matchedPattern(text = ''): string | undefined {
  return /^matches (\S+): /.exec(text)?.[1];
}

export class ExpectedPatterns {
  /** Returns the number of novelties that a pattern has covered on other brokers in the last 24 hours. */
  usedElsewhere: (id: string) => number = () => 0;
  onChange: (id: string) => void = () => undefined;
  readonly #byId = new Map<string, ExpectedPattern>();
  #matches: PatternState['matches'] = {};

  get(id: string): ExpectedPattern | undefined {
    return this.#byId.get(id);
  }

  active(time: number): ExpectedPattern[] {
    return [...this.#byId.values()].filter(({ until }) => time < Date.parse(until));
  }

  isActive(id: string, time: number): boolean {
    return time < Date.parse(this.get(id)?.until ?? '');
  }

  /** The earliest expiry wins, so a stale copy cannot revive an ended pattern. Returns true if anything changed. */
  put(pattern: ExpectedPattern): boolean {
    const known = this.get(pattern.id);
    if (known !== undefined && known.until <= pattern.until) return false;
    this.#byId.set(pattern.id, pattern);
    this.onChange(pattern.id);
    return true;
  }

  /** Returns the pattern that covers a new finding, and counts a novelty against its bound. */
  cover({ signal, workload, count, lastAt }: Finding): ExpectedPattern | undefined {
    if (signal === 'canary') return undefined;
    const pattern = this.active(lastAt).find(
      ({ id, signals, workloads, since, max }) =>
        signals.includes(signal) &&
        Date.parse(since) <= lastAt &&
        compileScope({ workloads })({ subject: workload }) &&
        (isVolume(signal) ? count : this.matchesOf(id, lastAt).length + this.usedElsewhere(id) + 1) <= max,
    );
    if (pattern && !isVolume(signal))
      this.#matches[pattern.id] = [...this.matchesOf(pattern.id, lastAt), lastAt];
    return pattern;
  }

  /** False if `more` requests at `time` would take a covered finding beyond its pattern's bound or expiry. */
  stillCovers({ pattern: id = '', signal, count, peaks }: Finding, more: number, time: number): boolean {
    if (!this.isActive(id, time)) return false;
    return !isVolume(signal) || Math.max(count, ...Object.values(peaks)) + more <= this.get(id)!.max;
  }

  matchesOf(id: string, time: number): number[] {
    return (this.#matches[id] ?? []).filter((at) => time - at < DAY_MS);
  }

  /** An ended pattern is kept until every copy of it has expired. */
  exportState(time: number): PatternState {
    const matches = Object.fromEntries(this.active(time).map(({ id }) => [id, this.matchesOf(id, time)]));
    return { patterns: this.active(time - MAX_PATTERN_MS), matches };
  }

  importState({ patterns, matches }: PatternState): void {
    for (const pattern of patterns) this.put(pattern);
    this.#matches = matches;
  }
}
