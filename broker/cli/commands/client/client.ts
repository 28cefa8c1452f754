/** Defines `lastmile client`, which creates identities with the development CA or the bootstrap CA. */

import type { Command } from 'commander';
import { withConnection } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { withCaOptions } from '../ca/authority/own-ca.ts';
import type { ClientFlags } from '../workload/flags.ts';
import { addSsoCommand } from './sso/command.ts';

const addClient = lazy(async () => (await import('./add-client.ts')).addClient);

export function addClientCommands(program: Command, context: CliContext): void {
  const client = program
    .command('client')
    .description(
      'Manage the identities of a development or --own-ca instance, for use with --as. Otherwise, your SPIFFE issuer supplies identities: see docs/guides/client-profiles.md.',
    );
  const add = client
    .command('add')
    .description(
      "Create an identity for a person or a workload. Writes an X.509-SVID from the development or bootstrap CA and a client profile for --as, and never overwrites them. With --role, --csr or --target, it needs the running broker, prints a plan and writes a portable profile. --target sets the profile's address: with --role, that of the control listener. Under `governance` or in a cluster, proposes the role.",
    )
    .argument('<name>', 'client profile name, for use with --as')
    .option(
      '--role <id>',
      'role to grant: administrators, operators, auditors, backups, or another role of the policy',
    )
    .option(
      '--spiffe-id <spiffe-id>',
      "SPIFFE ID in the instance's trust domain (default with --role: the path /human/NAME, or /job/NAME for backups)",
    )
    .option('--csr <file>', "certify the holder's own key instead of generating one")
    .option('--dry-run', 'print the plan and change nothing')
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile client add erin --role auditors --csr erin.csr --target lastmile.example.org:7444\n  lastmile client add shipping --spiffe-id spiffe://example.org/ns/shipping/sa/labels\n',
    )
    .action((name: string, flags: ClientFlags) => addClient(context, name, flags));
  withConnection(withCaOptions(add), context, 30);
  addSsoCommand(client, context);
}
