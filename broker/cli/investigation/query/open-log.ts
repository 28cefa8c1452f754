/** Describes one log of a command's history, with the broker or the files behind it. */

import type { NamedLog } from '../../../audit/query/multi-log.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import type { ReadableEntries } from '../../input/log-entries.ts';

export interface OpenLog extends NamedLog {
  /** Undefined for a copy. */
  readonly client?: ControlClient | undefined;
  readonly files: ReadableEntries;
  /** Entries before this leaf index come from an archive. */
  readonly archivedBefore?: number;
  /** True for a copy of a former member's log, if one is recorded as final. */
  readonly isFinal?: boolean;
}
