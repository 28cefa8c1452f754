/** Defines `lastmile cluster found`. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { instanceOption, jsonOption } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, write } from '../../shared/output.ts';
import { type DatabaseFlags, databaseOptions } from '../init/kubernetes-flags.ts';

interface FoundFlags extends DatabaseFlags {
  readonly instance: string;
  readonly json?: boolean;
}

export function addFound(cluster: Command, context: CliContext): void {
  const command = cluster
    .command('found')
    .description(
      "Turn one broker's Kubernetes overlay into a cluster's. It creates a cluster key for each pod and edits the overlay. The broker keeps its keys, policy and audit log, and seeds the database when it restarts.",
    );
  for (const option of databaseOptions()) command.addOption(option);
  command
    .addOption(instanceOption(context))
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExample:\n  lastmile cluster found --instance overlay --database db.example.org --database-password-file database.password\n',
    )
    .action(async (flags: FoundFlags) => {
      const { foundInOverlay } = await import('./pods.ts');
      const directory = resolve(context.cwd, flags.instance);
      const next = await foundInOverlay(context, directory, flags);
      const changed = next.length > 0;
      const text = fields([
        [changed ? 'edited' : 'unchanged', directory],
        ['next', next],
      ]);
      await write(context.stdout, flags.json === true ? json({ directory, next, changed }) : text);
    });
}
