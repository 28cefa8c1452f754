/** Defines `lastmile keys bind`, which registers replicas that a vendor's tool restored to a token. */

import type { Command } from 'commander';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { eachOf } from '../shared/each-of.ts';
import { printable } from '../shared/output.ts';
import { versionOfKey } from './key-lifecycle.ts';

interface BindFlags extends ConnectionFlags {
  readonly token: string;
  readonly reason: string;
}

export function addKeyBind(keys: Command, context: CliContext): void {
  const bind = keys
    .command('bind')
    .description(
      "Uses the copy of a version that a vendor's restore or cloning has put on a token: found by its CKA_ID, its attributes checked, and proven by use to be the same key. For operators.",
    )
    .argument('<key@version...>', 'one or several, such as payments/jwt@2')
    .requiredOption('--token <name>', 'that has the copy')
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText(
      'after',
      "\nExample:\n  lastmile keys bind payments/data@1 --token b --reason 'restored from the backup'\n",
    )
    .action(async (ids: readonly string[], { token, reason, ...flags }: BindFlags) => {
      const wanted = new Map(ids.map((id) => [id, versionOfKey(id)]));
      await atControl(context, flags, (client) =>
        eachOf(
          context,
          flags.json === true,
          [...wanted.keys()],
          (id) => client.admin('BindKeyVersion', { ...wanted.get(id)!, token, reason }),
          ({ version }, id) =>
            printable(`${id} is bound on ${token}; it is proven on: ${version?.provenOn.join(', ')}`),
        ),
      );
    });
  withConnection(bind, context);
}
