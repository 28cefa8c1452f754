/** Defines `lastmile workload`, which grants and removes a workload's access to keys. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { ALGORITHMS } from '../../../../hsm-adapters/algorithms.ts';
import { withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { withCaOptions } from '../ca/authority/own-ca.ts';
import type { AddFlags, RemoveFlags } from './flags.ts';

const addWorkload = lazy(async () => (await import('./add.ts')).addWorkload);
const removeWorkload = lazy(async () => (await import('./remove.ts')).removeWorkload);

const IDENTITIES = ['csr', 'spiffeId', 'kubernetes', 'github', 'gitlab'];

const matching =
  (pattern: RegExp, expected: string) =>
  (text: string): string => {
    if (!pattern.test(text)) throw new InvalidArgumentError(`Give ${expected}.`);
    return text;
  };
const workloadName = matching(
  /^(?!operator$|auditor$)[a-z0-9][a-z0-9-]{0,39}$/,
  'a name of 1 to 40 of a-z, 0-9 and dash, other than operator and auditor',
);
const numericId = matching(/^[1-9]\d{0,19}$/, 'the numeric ID');

function identity(flags: string, description: string, pattern: RegExp, expected: string): Option {
  const option = new Option(flags, description).argParser(matching(pattern, expected));
  return option.conflicts(IDENTITIES.filter((other) => other !== option.attributeName()));
}

export function addWorkloadCommands(program: Command, context: CliContext): void {
  const workload = program.command('workload').description("Grant or remove a workload's access to keys.");
  const add = workload
    .command('add')
    .description(
      "Give a workload access to a key. Prints a plan, then creates the key, the rule and the client profile, unless they exist. By default the identity is a new certificate from the instance's CA. Under `governance` or in a cluster, proposes the rule. --target sets the address in the new profile. For operators.",
    )
    .argument('<name>', 'name of the workload and its client profile', workloadName)
    .requiredOption('--key <name>', 'key name, such as orders/jwt')
    .requiredOption(
      '--allow <operations>',
      'comma-separated operations, such as sign,verify (repeatable)',
      (text, earlier: string[] = []) => [...earlier, ...text.split(/\s*,\s*/)],
    )
    .addOption(
      new Option('--algorithm <name>', 'algorithm of a new key (default: ES256, A256GCM or HS256)').choices(
        ALGORITHMS,
      ),
    )
    .option('--csr <file>', "certify the workload's own key instead of generating one")
    .addOption(
      identity(
        '--spiffe-id <spiffe-id>',
        'use an identity from your SPIFFE agent',
        /^spiffe:\/(\/[\w.-]+){2,}$/,
        'one SPIFFE ID',
      ),
    )
    .addOption(
      identity(
        '--kubernetes <namespace/account>',
        'use a Kubernetes service account',
        /^[a-z0-9-]+\/[a-z0-9.-]+$/,
        'NAMESPACE/ACCOUNT',
      ),
    )
    .addOption(
      identity(
        '--github <owner/repo>',
        'use a GitHub Actions repository',
        /^[\w.-]+\/[\w.-]+$/,
        'OWNER/REPO',
      ),
    )
    .addOption(
      identity(
        '--gitlab <group/project>',
        'use a GitLab CI project',
        /^[\w.-]+(\/[\w.-]+)+$/,
        'GROUP/PROJECT',
      ),
    )
    .option('--owner-id <n>', 'ID of the GitHub owner or GitLab group', numericId)
    .option('--repository-id <n>', 'ID of the GitHub repository or GitLab project', numericId)
    .option(
      '--ref <ref>',
      'branch or tag that CI runs on; may end in * (default: refs/heads/main)',
      matching(/^refs\/(heads|tags)\/(?=.)[\w./+@-]*\*?$/, 'refs/heads/BRANCH or refs/tags/TAG'),
    )
    .option('--issuer <url>', 'the `iss` claim of the Kubernetes cluster or self-hosted CI service')
    .option('--jwks-file <file>', "a new issuer's JWK Set, if the broker should not fetch it")
    .option(
      '--at-once',
      'in a cluster without `governance`, also activate the rule, without a staged rollout',
    )
    .addHelpText('after', '\nExample:\n  lastmile workload add orders --key orders/jwt --allow sign\n')
    .action(async (name: string, flags: AddFlags, asGiven: Command) => {
      if ((flags.github ?? flags.gitlab) === undefined) {
        rejectUnusedOptions(
          asGiven,
          ['ownerId', 'repositoryId', 'ref'],
          'neither --github nor --gitlab is set',
        );
        if (flags.kubernetes === undefined)
          rejectUnusedOptions(asGiven, ['issuer', 'jwksFile'], 'no CI or Kubernetes identity is set');
      }
      const { target: _, ...control } = flags;
      const { withAdministrator } = await import('../ca/authority/ca-connection.ts');
      await withAdministrator(context, control, (client) => addWorkload(context, client, name, flags));
    });
  const remove = workload
    .command('remove')
    .description(
      'Remove the rules that `workload add` wrote. If a key loses its last typed signing rule, denies `sign` for it, unless it allows raw signing. Keeps the keys, and lists any other rule that still matches the workload. Under `governance` or in a cluster, proposes the change. For operators.',
    )
    .argument('<name>', 'name of the workload', workloadName)
    .addHelpText('after', '\nExample:\n  lastmile workload remove orders\n')
    .action((name: string, flags: RemoveFlags) =>
      withControlClient(context, flags, (client) => removeWorkload(context, client, name, flags)),
    );
  for (const command of [withCaOptions(add), remove])
    withConnection(command.option('--dry-run', 'print the plan and change nothing'), context, 30);
}
