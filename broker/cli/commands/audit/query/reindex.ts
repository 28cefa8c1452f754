/** Implements `lastmile audit reindex`, which rebuilds the query index from the entries. */

import type { Command } from 'commander';
import type { ControlClient } from '../../../../client/control-client.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { logFromDirectory } from '../../../input/log-entries.ts';
import { withIndexedCopy } from '../../../investigation/query/log-copy.ts';
import {
  HISTORY,
  type HistoryFlags,
  rejectUnusedLogOptions,
} from '../../../investigation/query/open-history.ts';
import { CONTROL, type Connection, onDemand } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import { write } from '../../../shared/output.ts';
import { positionText } from '../../../shared/progress.ts';

/** Has the options of a history, but opens none: the index may be too damaged for that. */
const INDEX_HOLDER: Connection<HistoryFlags, ControlClient> = { ...CONTROL, addOptions: HISTORY.addOptions };

export function addAuditReindex(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('reindex', {
    summary: 'rebuild the query index',
    description:
      "Rebuild the query index from the audit log. Operators can rebuild a broker's index while it keeps serving requests and queries. With --directory, rebuild the index of a copy.",
    examples: [
      'lastmile audit reindex',
      'lastmile audit reindex --directory /mnt/evidence/log --index log.index',
    ],
    connection: onDemand(INDEX_HOLDER),
    prepare({ flags, command }) {
      if (flags.directory !== undefined && flags.index === undefined) {
        const message = 'the index of a copy needs its own file, because the copy is never modified';
        throw new CliError(EXIT.usage, message, { advice: 'give --index FILE' });
      }
      rejectUnusedLogOptions(command, flags);
    },
    async run(connect, { flags: { directory, index } }) {
      const begun = performance.now();
      const logSize =
        directory === undefined
          ? await connect((client) => rebuildAtBroker(context, client))
          : await rebuildCopy(context, directory, index);
      return { logSize, seconds: Math.round((performance.now() - begun) / 100) / 10 };
    },
    text: ({ logSize, seconds }) => `rebuilt the index of a log of ${logSize} entries in ${seconds} s\n`,
  });
}

/** Returns the size of the log. */
function rebuildCopy(context: CliContext, directory: string, file: string | undefined): Promise<number> {
  return withIndexedCopy(context, logFromDirectory(context, directory), file, async ({ index, source }) => {
    await index.rebuild(source);
    return source.size();
  });
}

async function rebuildAtBroker(context: CliContext, client: ControlClient): Promise<number> {
  for (let fromLeaf = 0; ;) {
    const { continueFrom, logSize } = await client.admin('RebuildAuditIndex', { fromLeaf });
    if (continueFrom === 0) return logSize;
    if (context.stderr.isTTY === true) context.onProgress?.(positionText(continueFrom, logSize));
    else await write(context.stderr, `${continueFrom} of ${logSize} entries\n`);
    fromLeaf = continueFrom;
  }
}
