/** Describes an open history and each of its logs, with the broker or the files behind it. */

import type { History } from '../../audit/history/history.ts';
import type { NamedLog } from '../../audit/query/multi-log.ts';
import type { PublishedLog } from '../../audit/tlog/published.ts';
import type { ControlClient } from '../../client/control-client.ts';
import type { Broker, ClusterClient } from './cluster-client.ts';

export interface OpenLog extends NamedLog {
  /** Undefined for a copy. */
  readonly client?: ControlClient | undefined;
  readonly files: ReadableEntries;
  /** Entries before this leaf index come from an archive. */
  readonly archivedBefore?: number;
  /** True for a copy of a former member's log, if one is recorded as final. */
  readonly isFinal?: boolean;
}

export interface ReadableEntries extends PublishedLog {
  treeSize(): Promise<number>;
  /** The hint to print if a file is missing. The remaining files cannot show why it is missing. */
  readonly missingFileHint: string;
}

export interface OpenHistory {
  readonly history: History<OpenLog>;
  /** The running brokers among the logs. */
  readonly brokers: readonly Broker[];
  /** Reads from all of `brokers`. Undefined if the first log is a copy. */
  readonly client: ClusterClient | undefined;
}
