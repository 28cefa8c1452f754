/** Implements `lastmile backup`, which creates and verifies backups of the state and the audit log. */

import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import type { ControlClient } from '../../client/control-client.ts';
import type { BackupReport } from '../../server/backup/reports.ts';
import { positiveInteger } from '../input/arguments.ts';
import { readVerifierKeys, verifierKeyOptions } from '../input/verifier-key.ts';
import type { Connection } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { jsonOption } from '../shared/common-options.ts';
import { asOperator, type ConnectionFlags, openControlClient, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { tasks } from '../shared/local-tasks.ts';
import { addOptions } from '../shared/options.ts';
import { fields, json, write } from '../shared/output.ts';
import { rejectUnusedOptions } from '../shared/unused-options.ts';

/** Long enough to snapshot several gigabytes of state. */
const SNAPSHOT_SECONDS = 600;

const SIGNED = {
  'log and state': 'log and state, by the given key',
  log: 'the log, by the given key; no checkpoint covers the state',
  'not checked': 'not checked: no --verifier-key was given',
} as const;

type Created = BackupReport | Awaited<ReturnType<typeof tasks.addBackupToSeries>>;

/** Reads the client profile at the first use, and keeps its credentials for a process that then gives up root. */
function snapshotClient(context: CliContext, flags: ConnectionFlags) {
  const opened = new AsyncDisposableStack();
  let client: ControlClient | undefined;
  const open = async (): Promise<ControlClient> => {
    client ??= opened.use(await asOperator(() => openControlClient(context, flags)));
    return client;
  };
  const snapshot = async () => {
    await using _closing = opened;
    const { file, log } = await asOperator(async () => (await open()).admin('SnapshotState', {}));
    return { file, leafIndex: log?.leafIndex ?? 0 };
  };
  return { open, snapshot, [Symbol.asyncDispose]: () => opened.disposeAsync() };
}

const SNAPSHOTS: Connection<ConnectionFlags, ReturnType<typeof snapshotClient>> = {
  addOptions: withConnection,
  async open(context, flags, use) {
    await using broker = snapshotClient(context, flags);
    return await use(broker);
  },
};

export function addBackup(program: Command, context: CliContext): void {
  const backup = program
    .command('backup')
    .description(
      'Create and verify backups of the state and the audit log. Backups contain no keys or PINs. See docs/guides/backup-restore.md.',
    );

  commandsOf(backup, context)('create', {
    summary: 'back up the state and the audit log',
    description:
      "Copy the state and the audit log to a new directory while the broker runs, and verify the copy. Run it on the broker's host, as a user who can read both. For operators.",
    arguments: { '<directory>': 'directory to create; its parent must exist' },
    options: {
      '--config <file>': "configuration file; default: the instance's lastmile.yaml",
      '--stopped': 'back up a stopped broker, which cannot start until the backup ends',
      '--keep <n>': {
        help: "create a dated backup inside the directory, then delete all but this log's newest n",
        parse: positiveInteger,
      },
    },
    examples: ['lastmile backup create sunday.backup'],
    connection: SNAPSHOTS,
    timeoutSeconds: SNAPSHOT_SECONDS,
    prepare({ flags, command }) {
      if (flags.stopped !== true) return;
      rejectUnusedOptions(
        command,
        ['as', 'target', 'control', 'brokerId', 'certificate', 'privateKey', 'trustBundle'],
        '--stopped does not contact a broker',
      );
      rejectUnusedOptions(command, ['keep'], 'a series holds only backups of a running broker');
    },
    run(broker, { args: { directory }, flags }): Promise<Created> {
      const options = {
        configPath: resolve(context.cwd, flags.config ?? `${flags.instance}/lastmile.yaml`),
        directory: resolve(context.cwd, directory),
        snapshot: flags.stopped === true ? undefined : broker.snapshot,
        loadCredentials: flags.stopped === true ? undefined : broker.open,
      };
      if (flags.keep === undefined) return tasks.createBackup(options);
      return tasks.addBackupToSeries({ ...options, keep: flags.keep });
    },
    text(report, { args: { directory } }) {
      if (!('deleted' in report)) return fields(rowsOf(directory, report));
      return fields([
        ...rowsOf(join(directory, report.name), report),
        ['deleted', report.deleted.join(', ')],
      ]);
    },
  });

  addOptions(
    backup.command('verify'),
    verifierKeyOptions(
      'verifier key of the log, or @FILE; without it, damage is detected but forgery is not',
    ),
  )
    .summary('verify a backup')
    .description(
      'Verify a backup without restoring it: check the files against the manifest, recompute the audit log from its entries, and compare the state with its digest in the log. Needs no broker and writes nothing. Exit code 4 if anything was modified, 5 if anything is missing.',
    )
    .argument('<directory>', 'the backup directory')
    .addOption(jsonOption())
    .addHelpText('after', '\nExample:\n  lastmile backup verify sunday.backup\n')
    .action(async (directory: string, flags: { readonly verifierKey: string[]; readonly json?: boolean }) => {
      const keys = await readVerifierKeys(context, flags.verifierKey);
      const report = await tasks.verifyBackup(resolve(context.cwd, directory), keys);
      const text = fields([
        ...rowsOf(directory, report),
        ['signed', SIGNED[report.signed]],
        ['result', 'valid'],
      ]);
      await write(context.stdout, flags.json === true ? json(report) : text);
    });
}

function rowsOf(directory: string, report: BackupReport): (readonly [string, string])[] {
  const { origin, createdAt, entries, prunedBefore, files, bytes } = report;
  return [
    ['backup', directory],
    ['created', createdAt],
    ['log', `${origin}, ${entries} entries`],
    ['pruned', prunedBefore === 0 ? '' : `${prunedBefore} of them, which only the archive has`],
    ['files', `${files}, ${bytes} bytes`],
  ];
}
