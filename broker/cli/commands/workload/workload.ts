/** Defines `lastmile workload`, which grants and removes a workload's access to keys. */

import type { Command } from 'commander';
import { ANSWER } from '../../runner/answer.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { ADMINISTRATOR } from './administrator.ts';
import { ADD_OPTIONS, REMOVE_OPTIONS, workloadName } from './flags.ts';

const addWorkload = lazy(async () => (await import('./add.ts')).addWorkload);
const removeWorkload = lazy(async () => (await import('./remove.ts')).removeWorkload);

export function addWorkloadCommands(program: Command, context: CliContext): void {
  const workload = program.command('workload').description("Grant or remove a workload's access to keys.");
  const declare = commandsOf(workload, context);
  declare('add', {
    description:
      "Give a workload access to a key. Prints a plan, then creates the key, the rule and the client profile, unless they exist. A repeat adds operations and missing terms, and never loosens the rule. Names any other rule that covers the request, and changes nothing if that rule denies it or would be voided. A rule for sign-jwt allows JWTs of at most an hour. By default the identity is a new certificate from the instance's CA. Under `governance` or in a cluster, proposes the rule. --target sets the address in the new profile. For operators.",
    arguments: { '<name>': { help: 'name of the workload and its client profile', parse: workloadName } },
    options: ADD_OPTIONS,
    examples: [
      'lastmile workload add orders --key orders/jwt --allow sign',
      'lastmile workload add orders --key orders/jwt --allow sign --network 10.0.8.0/24',
      "lastmile workload add release --key release/app --allow sign --quorum security=1,engineering=1 --window 'mon-fri 08:00-18:00 Europe/Berlin' --limit 10000/month",
    ],
    connection: ADMINISTRATOR,
    timeoutSeconds: 30,
    prepare({ flags, command }) {
      if (flags.quorum === undefined) rejectUnusedOptions(command, ['within'], '--quorum is not set');
      if ((flags.github ?? flags.gitlab) !== undefined) return;
      rejectUnusedOptions(
        command,
        ['ownerId', 'repositoryId', 'ref'],
        'neither --github nor --gitlab is set',
      );
      if (flags.kubernetes !== undefined) return;
      rejectUnusedOptions(command, ['issuer', 'jwksFile'], 'no CI or Kubernetes identity is set');
    },
    run: addWorkload,
    ...ANSWER,
  });
  declare('remove', {
    description:
      "Remove a workload's access. Ends at once and permanently the certificates that Lastmile's CAs issued to it, unless another workload shares its SPIFFE ID, and removes the rules that `workload add` wrote. Keeps the keys, and exits 5 if another rule still admits the workload. If the removal of the rules needs votes, or in a cluster, proposes it. For operators.",
    arguments: { '<name>': { help: 'name of the workload', parse: workloadName } },
    options: REMOVE_OPTIONS,
    examples: ['lastmile workload remove orders'],
    connection: CONTROL,
    timeoutSeconds: 30,
    run: removeWorkload,
    ...ANSWER,
  });
}
