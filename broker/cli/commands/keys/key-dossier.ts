/** Defines `lastmile keys dossier`, which reports how a key was protected through its life. */

import { basename } from 'node:path';
import { type Command, Option } from 'commander';
import { isKeyName } from '../../../../policy/names/key-name.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { collect } from '../../input/arguments.ts';
import { alsoOption, type HistoryFlags, withHistory } from '../../investigation/query/open-history.ts';
import { assess } from '../../reports/dossier/assess.ts';
import { collectFacts } from '../../reports/dossier/collect.ts';
import { type Dossier, dossierDocument } from '../../reports/dossier/dossier-document.ts';
import { fetchReceipts } from '../../reports/dossier/receipts.ts';
import { type ReportFlags, withReportOptions, writeReport } from '../../reports/report-output.ts';
import { withConnection } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';

export function addKeyDossier(keys: Command, context: CliContext): void {
  const command: Command = keys
    .command('dossier')
    .description(
      'Report how a key was protected through its life. Covers the origin, attributes, tokens, custody, lifecycle, users and reconciliation of all versions, with receipts that verify offline, and states what it cannot prove. Exit code 5 if the dossier is incomplete.',
    )
    .argument('<key>', 'key name')
    .addOption(alsoOption())
    .addOption(
      new Option(
        '--archive <dir>',
        'the archive of one of the logs, to include its pruned entries; repeatable',
      )
        .argParser(collect)
        .default([], "the client profile's `archive`"),
    )
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile keys dossier payments/jwt\n  lastmile keys dossier payments/jwt --out dossier.html\n',
    )
    .action(async (key: string, flags: HistoryFlags & ReportFlags) => {
      if (!isKeyName(key))
        throw new CliError(EXIT.usage, `\`${key}\` is not a key name`, {
          advice: 'give a name such as payments/jwt, without a version',
        });
      const dossier = await withHistory(context, flags, command, ({ history, client }) =>
        history.report(async (logs): Promise<Dossier> => {
          const facts = await collectFacts(client!, logs, key);
          const receipts = await fetchReceipts(context, logs, facts);
          return { createdAt: new Date().toISOString(), ...assess(facts), ...facts, receipts };
        }),
      );
      const { out = '-' } = flags;
      const document = dossierDocument(dossier, out === '-' ? 'FILE' : basename(out));
      await writeReport(context, flags, dossier, document);
    });
  withConnection(withReportOptions(command), context, 30);
}
