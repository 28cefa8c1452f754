/** Defines `lastmile client`, which creates identities in a development instance. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { lastmileLine } from '../../common/command-hint.ts';
import { instanceOption, jsonOption } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { fields, json, write } from '../shared/output.ts';
import { tasks } from './tasks.ts';

interface AddFlags {
  readonly instance: string;
  readonly spiffeId: string;
  readonly json?: boolean;
}

export function addClientVerbs(program: Command, context: CliContext): void {
  const client = program
    .command('client')
    .description(
      'Identities of a development instance, for --as. In production they come from your SPIFFE issuer: deploy/clients.md.',
    );
  client
    .command('add')
    .description(
      'Makes an identity for one more workload, operator or approver: an X.509-SVID of the development CA, and a profile for --as. What it may do is said in policy.yaml. Writes over nothing.',
    )
    .argument('<name>', 'what --as calls it')
    .requiredOption('--spiffe-id <spiffe-id>', 'who it is, in the trust domain of the instance')
    .addOption(instanceOption(context))
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile client add shipping --spiffe-id spiffe://example.org/ns/shipping/sa/labels\n  lastmile client add erin --spiffe-id spiffe://example.org/human/erin\n',
    )
    .action(async (name: string, { instance, spiffeId, ...flags }: AddFlags) => {
      const files = await tasks.addClient({ directory: resolve(context.cwd, instance), name, spiffeId });
      await write(
        context.stdout,
        flags.json === true
          ? json({ name, spiffeId, ...files })
          : `${fields([
              ['name', name],
              ['SPIFFE ID', spiffeId],
              ['certificate', files.certificate],
              ['private key', files.key],
              ['profile', files.profile],
            ])}\nNo rule and no role names it yet, unless by a pattern. What it may use: ${lastmileLine`keys mine --as ${name}`}\n`,
      );
    });
}
