/** Defines `lastmile keys bind`, which registers replicas that a vendor's tool restored to a token. */

import type { Command } from 'commander';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';
import { distinctVersions, parseKeyVersionArgument } from './key-lifecycle.ts';

export function addKeyBind(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('bind', {
    description:
      "Register a restored or cloned copy of a key version as a replica. Run it after the vendor's tools have copied the key to the token. The broker finds the object by its CKA_ID, checks its attributes, and runs a self-test to confirm that it is the same key. For operators.",
    arguments: { '<key@version...>': 'key versions, such as payments/jwt@2' },
    options: { '--token <name>': { help: 'token that holds the copy', required: true }, ...REASON },
    examples: ["lastmile keys bind payments/data@1 --token b --reason 'restored from the backup'"],
    connection: CONTROL,
    prepare: ({ args }) => distinctVersions(args['key@version']),
    run(client, input) {
      const { token, reason } = input.flags;
      return changeEach(input, input.prepared, {
        change: (id) => client.admin('BindKeyVersion', { ...parseKeyVersionArgument(id), token, reason }),
        line: ({ version }, id) =>
          printable(`${id} is bound on ${token}; self-test passed on: ${version?.provenOn.join(', ')}`),
      });
    },
    ...EACH_OUTCOME,
  });
}
