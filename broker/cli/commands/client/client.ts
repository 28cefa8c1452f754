/** Defines `lastmile client`, which adds and removes people, and creates identities with the instance's CA. */

import type { Command } from 'commander';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { ANSWER } from '../../runner/answer.ts';
import { CONTROL, onDemand } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { ADMINISTRATOR } from '../workload/administrator.ts';
import { CLIENT_OPTIONS } from '../workload/flags.ts';
import { REMOVE_OPTIONS } from './remove/flags.ts';
import { addSsoCommand } from './sso/command.ts';

const addClient = lazy(async () => (await import('./add-client.ts')).addClient);
const removeClient = lazy(async () => (await import('./remove/remove-client.ts')).removeClient);

export function addClientCommands(program: Command, context: CliContext): void {
  const client = program
    .command('client')
    .description(
      'Add and remove people and other clients. A development or --own-ca instance creates their identities, for use with --as. Otherwise, your SPIFFE issuer supplies identities: see docs/guides/client-profiles.md.',
    );
  commandsOf(client, context)('add', {
    description:
      "Create an identity for a person or a workload. Writes an X.509-SVID from the development or bootstrap CA and a client profile for --as, and never overwrites them. --group enrols the person as an approver, with their public key. With --role, --group, --csr or --target, it needs the running broker, prints a plan and writes a portable profile. --target sets the profile's address: for a person, that of the control listener. If the change needs votes, or in a cluster, proposes it.",
    arguments: { '<name>': 'client profile name, for use with --as' },
    options: CLIENT_OPTIONS,
    examples: [
      'lastmile client add erin --role auditors --csr erin.csr --target lastmile.example.org:7444',
      'lastmile client add sam --group security --ssh-key sam.key.pub',
      'lastmile client add shipping --spiffe-id spiffe://example.org/ns/shipping/sa/labels',
    ],
    connection: onDemand(ADMINISTRATOR),
    timeoutSeconds: 30,
    prepare({ flags }) {
      if (flags.group !== undefined) return;
      if ((flags.sshKey ?? flags.jwsKey ?? flags.passkey) === undefined) return;
      throw new CliError(EXIT.usage, "an approver's key would have no effect: --group is not set", {
        advice: 'name the group that they join; for a further key, name one of their groups',
      });
    },
    run: addClient,
    ...ANSWER,
  });
  commandsOf(client, context)('remove', {
    description:
      "Remove a person's access. Freezes their approver ID and SPIFFE IDs, removes them from roles, groups, approvers, tenants' owners and `administrators`, and lists what is left. Under `governance` or in a cluster, proposes the policy, and leaves lastmile.yaml to you. Exits 5 while the person is still an administrator or a tenant's only owner. Changes nothing, and exits 1, if the proposal needs their vote, or if the last administrator or a quorum would go. Safe to repeat. For operators.",
    arguments: { '<name>': 'the name that `client add` took, an approver ID or a SPIFFE ID' },
    options: REMOVE_OPTIONS,
    examples: [
      'lastmile client remove erin --reason "left the company" --dry-run',
      'lastmile client remove erin --also spiffe://example.org/login/u1 --reason "left the company"',
    ],
    connection: CONTROL,
    timeoutSeconds: 30,
    run: removeClient,
    ...ANSWER,
  });
  addSsoCommand(client, context);
}
