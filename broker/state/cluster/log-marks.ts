/** Defines what a heartbeat says about its sender's audit log, and how a member consults its own log. */

import { z } from 'zod';
import type { StartRefusal } from '../start-refusal.ts';

const count = z.int().nonnegative();

/** `root` covers the `treeSize` published entries, and `durableRoot`, which 0.5.0 lacks, all `size` durable ones. */
export const LOG_REPORT = z.object({
  size: count,
  treeSize: count,
  root: z.string(),
  durableRoot: z.string().optional(),
});

/** A heartbeat's number, its time in Unix milliseconds, and its report. */
export const LOG_MARK = z.object({ beat: count, time: z.number(), log: LOG_REPORT });
export type LogMark = z.infer<typeof LOG_MARK>;

export interface OwnLog {
  report(): LogMark['log'];
  /** Returns why the broker must not run, if the log lacks entries of `mark` and does not record that loss. */
  refusalFor(mark: LogMark): Promise<StartRefusal | undefined>;
  /** Returns the heartbeat number up to which the log records a loss, or 0. Later heartbeats must have higher ones. */
  acceptedBeat(): Promise<number>;
  /** Returns the saved marks by origin, or none if they belong to another cluster. */
  loadMarks(cluster: string): Promise<Map<string, LogMark>>;
  /** Durable on return. */
  saveMarks(cluster: string, marks: ReadonlyMap<string, LogMark>): Promise<void>;
}
