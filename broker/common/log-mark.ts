/** Defines what a heartbeat says about its sender's audit log, which the other members also store. */

import { z } from 'zod';

const count = z.int().nonnegative();

/** `root` covers the `treeSize` published entries, and `durableRoot` all `size` durable ones. A stored report may lack the latter. */
export const LOG_REPORT = z.object({
  size: count,
  treeSize: count,
  root: z.string(),
  durableRoot: z.string().optional(),
});

/** A heartbeat's number, its time in Unix milliseconds, and its report. */
export const LOG_MARK = z.object({ beat: count, time: z.number(), log: LOG_REPORT });
export type LogMark = z.infer<typeof LOG_MARK>;
