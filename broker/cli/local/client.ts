/** Defines `lastmile client`, which creates identities with the development CA or the bootstrap CA. */

import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { lastmileLine } from '../../common/command-hint.ts';
import { type CaFlags, withCaOptions } from '../ca/own-ca.ts';
import { instanceOption, jsonOption } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { fields, json, write } from '../shared/output.ts';
import { tasks } from './tasks.ts';

interface AddFlags extends CaFlags {
  readonly instance: string;
  readonly spiffeId: string;
  readonly json?: boolean;
}

export function addClientCommands(program: Command, context: CliContext): void {
  const client = program
    .command('client')
    .description(
      'Manage the identities of a development or --own-ca instance, for use with --as. Otherwise, your SPIFFE issuer supplies identities: see docs/guides/client-profiles.md.',
    );
  withCaOptions(client.command('add'))
    .description(
      'Create an identity for a workload, operator or approver. Writes an X.509-SVID from the development or bootstrap CA and a client profile for --as, and never overwrites a file. Grant it permissions in policy.yaml.',
    )
    .argument('<name>', 'client profile name, for use with --as')
    .requiredOption('--spiffe-id <spiffe-id>', "SPIFFE ID in the instance's trust domain")
    .addOption(instanceOption(context))
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile client add shipping --spiffe-id spiffe://example.org/ns/shipping/sa/labels\n  lastmile client add erin --spiffe-id spiffe://example.org/human/erin\n',
    )
    .action(async (name: string, { instance, spiffeId, ...flags }: AddFlags) => {
      const wanted = { directory: resolve(context.cwd, instance), name, spiffeId };
      const isProduction = existsSync(resolve(wanted.directory, 'svid/svid_bundle.pem'));
      const files = isProduction
        ? await tasks.addOwnClient(context, flags, wanted)
        : await tasks.addClient(wanted);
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
            ])}\nIt has no permissions until a rule or role matches it. To list its keys: ${lastmileLine`keys mine --as ${name}`}\n`,
      );
    });
}
