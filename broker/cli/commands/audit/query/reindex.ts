/** Implements `lastmile audit reindex`, which rebuilds the query index from the entries. */

import type { Command } from 'commander';
import type { ControlClient } from '../../../../client/control-client.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { logFromDirectory } from '../../../input/log-entries.ts';
import { withIndexedCopy } from '../../../investigation/query/log-copy.ts';
import {
  type HistoryFlags,
  rejectUnusedLogOptions,
  withLogOptions,
} from '../../../investigation/query/open-history.ts';
import { withControlClient } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { json, write } from '../../../shared/output.ts';
import { positionText } from '../../../shared/progress.ts';

export function addAuditReindex(audit: Command, context: CliContext): void {
  const command = audit
    .command('reindex')
    .summary('rebuild the query index')
    .description(
      "Rebuild the query index from the audit log. Operators can rebuild a broker's index while it keeps serving requests and queries. With --directory, rebuild the index of a copy.",
    )
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile audit reindex\n  lastmile audit reindex --directory /mnt/evidence/log --index log.index\n',
    )
    .action(async (flags: HistoryFlags) => {
      if (flags.directory !== undefined && flags.index === undefined)
        throw new CliError(
          EXIT.usage,
          'the index of a copy needs its own file, because the copy is never modified',
          {
            advice: 'give --index FILE',
          },
        );
      rejectUnusedLogOptions(command, flags);
      const begun = performance.now();
      const logSize = await rebuild(context, flags);
      const seconds = Math.round((performance.now() - begun) / 100) / 10;
      await write(
        context.stdout,
        flags.json === true
          ? json({ logSize, seconds })
          : `rebuilt the index of a log of ${logSize} entries in ${seconds} s\n`,
      );
    });
  withLogOptions(command, context);
}

/** Returns the size of the log. */
function rebuild(context: CliContext, flags: HistoryFlags): Promise<number> {
  if (flags.directory === undefined) {
    return withControlClient(context, flags, (client) => rebuildAtBroker(context, client));
  }
  const files = logFromDirectory(context, flags.directory);
  return withIndexedCopy(context, files, flags.index, async ({ index, source }) => {
    await index.rebuild(source);
    return source.size();
  });
}

async function rebuildAtBroker(context: CliContext, client: ControlClient): Promise<number> {
  for (let fromLeaf = 0; ; ) {
    const { continueFrom, logSize } = await client.admin('RebuildAuditIndex', { fromLeaf });
    if (continueFrom === 0) return logSize;
    if (context.stderr.isTTY === true) context.onProgress?.(positionText(continueFrom, logSize));
    else await write(context.stderr, `${continueFrom} of ${logSize} entries\n`);
    fromLeaf = continueFrom;
  }
}
