/** Defines `lastmile client`, which creates identities with the development CA or the bootstrap CA. */

import type { Command } from 'commander';
import { ANSWER } from '../../runner/answer.ts';
import { onDemand } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { ADMINISTRATOR } from '../workload/administrator.ts';
import { CLIENT_OPTIONS } from '../workload/flags.ts';
import { addSsoCommand } from './sso/command.ts';

const addClient = lazy(async () => (await import('./add-client.ts')).addClient);

export function addClientCommands(program: Command, context: CliContext): void {
  const client = program
    .command('client')
    .description(
      'Manage the identities of a development or --own-ca instance, for use with --as. Otherwise, your SPIFFE issuer supplies identities: see docs/guides/client-profiles.md.',
    );
  commandsOf(client, context)('add', {
    description:
      "Create an identity for a person or a workload. Writes an X.509-SVID from the development or bootstrap CA and a client profile for --as, and never overwrites them. With --role, --csr or --target, it needs the running broker, prints a plan and writes a portable profile. --target sets the profile's address: with --role, that of the control listener. Under `governance` or in a cluster, proposes the role.",
    arguments: { '<name>': 'client profile name, for use with --as' },
    options: CLIENT_OPTIONS,
    examples: [
      'lastmile client add erin --role auditors --csr erin.csr --target lastmile.example.org:7444',
      'lastmile client add shipping --spiffe-id spiffe://example.org/ns/shipping/sa/labels',
    ],
    connection: onDemand(ADMINISTRATOR),
    timeoutSeconds: 30,
    run: addClient,
    ...ANSWER,
  });
  addSsoCommand(client, context);
}
