/** Opens several audit logs for one query, as selected by `--also`. */

import { type Command, Option } from 'commander';
import type { NamedLog } from '../../../audit/query/multi-log.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { collect } from '../../input/arguments.ts';
import { logFromDirectory } from '../../input/log-entries.ts';
import { flagsForOtherBroker } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { type LogFlags, withQueryableLog } from './open-log.ts';

const BACKUP_MARKER = 'backup';

export interface MultiLogFlags extends LogFlags {
  readonly also: readonly string[];
}

export function alsoOption(): Option {
  return new Option(
    '--also <log>',
    "another log to include, such as another broker's or one from before a restore: host:port of a control listener, a client profile, or a directory (must contain a slash); repeatable",
  )
    .argParser(collect)
    .default([], 'none');
}

/** @throws CliError if a log is named twice, or as `withQueryableLog` does */
export function withQueryableLogs<T>(
  context: CliContext,
  flags: MultiLogFlags,
  command: Command,
  ask: (logs: readonly NamedLog[]) => Promise<T>,
): Promise<T> {
  const connection = { ...flags, directory: undefined, index: undefined };
  const all: readonly LogFlags[] = [
    flags,
    ...flags.also.map((name) =>
      name.includes('/') ? { ...connection, directory: name } : flagsForOtherBroker(connection, name),
    ),
  ];
  const open = (logs: readonly NamedLog[]): Promise<T> => {
    const next = all[logs.length];
    if (next === undefined) return ask(logs);
    // Check for unused options only on the first log: an option that a later log ignores may be meant for it.
    return withQueryableLog(context, next, logs.length === 0 ? command : undefined, async (log) => {
      const origin =
        next.directory === undefined
          ? (await log.page({}, { before: 0, limit: 1 })).origin
          : await originIn(context, next.directory);
      const name = origin || (flags.also[logs.length - 1] ?? next.directory ?? 'the first');
      if (logs.some((other) => other.origin === name))
        throw new CliError(EXIT.usage, `the log of ${name} is named twice: its entries would count twice`);
      const isBackup =
        next.directory !== undefined &&
        (await logFromDirectory(context, next.directory).read(BACKUP_MARKER)) !== undefined;
      return open([...logs, { origin: name, log, isBackup }]);
    });
  };
  return open([]);
}

/** Reads the origin, which is the first line of the tree head or checkpoint. */
async function originIn(context: CliContext, directory: string): Promise<string | undefined> {
  const { read } = logFromDirectory(context, directory);
  const head = (await read('treehead')) ?? (await read('checkpoint'));
  return head && Buffer.from(head).toString().split('\n', 1)[0];
}
