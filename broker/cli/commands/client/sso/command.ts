/** Defines `lastmile client sso`, which sets up single sign-on. */

import type { Command } from 'commander';
import { ANSWER } from '../../../runner/answer.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import { lazy } from '../../../shared/lazy.ts';
import { OPERATOR } from '../../workload/administrator.ts';
import { SSO_OPTIONS } from './flags.ts';

const setUpSso = lazy(async () => (await import('./set-up.ts')).setUpSso);

export function addSsoCommand(client: Command, context: CliContext): void {
  commandsOf(client, context)('sso', {
    description:
      'Set up single sign-on with an OpenID provider. Prints a plan, then creates the people CA, the issuer, the roles, the rules and a client profile for each role, unless they exist. Under `governance` or in a cluster, prints the settings and proposes the policy. --target and --control set the addresses in the profiles. For operators.',
    options: SSO_OPTIONS,
    examples: [
      'lastmile client sso --issuer https://login.example.org --client-id lastmile-cli --role security=auditor',
    ],
    connection: OPERATOR,
    timeoutSeconds: 30,
    run: setUpSso,
    ...ANSWER,
  });
}
