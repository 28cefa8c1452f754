/** Reports the end of the audit log in each heartbeat, which later shows whether a copy of that log is complete. */

import { z } from 'zod';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';

/** `size` counts the durable entries. `root` covers only the `treeSize` published ones, which keeps it cheap. */
export const LOG_REPORT = z.object({ size: z.number(), treeSize: z.number(), root: z.string() });

/** The report is never withdrawn, so that a stopped broker's last heartbeat has it. */
export function reportLog(
  cluster: Pick<Cluster, 'report'>,
  reader: Pick<LogReader, 'size' | 'treeSize' | 'unpublishedRoot'>,
): void {
  let tree = { treeSize: -1, root: '' };
  cluster.report('log', (): z.infer<typeof LOG_REPORT> => {
    const { size, treeSize } = reader;
    if (tree.treeSize !== treeSize) tree = { treeSize, root: reader.unpublishedRoot(treeSize) };
    return { size, ...tree };
  });
}
