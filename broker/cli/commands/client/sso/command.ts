/** Defines `lastmile client sso`, which sets up single sign-on. */

import { type Command, InvalidArgumentError } from 'commander';
import { withConnection, withControlClient } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { lazy } from '../../../shared/lazy.ts';
import type { GroupRole, SsoFlags } from './flags.ts';

const setUpSso = lazy(async () => (await import('./set-up.ts')).setUpSso);

/** Splits at the last `=`, because a group may be an LDAP name. */
function groupRoles(text: string, earlier: GroupRole[] = []): GroupRole[] {
  const [, group, role] = /^([^\p{C}\p{Zl}\p{Zp}]{1,256})=([a-z0-9][\w.-]{0,63})$/iu.exec(text) ?? [];
  if (group === undefined || role === undefined)
    throw new InvalidArgumentError(
      'Give GROUP=ROLE, such as security=auditor. A group has 1 to 256 printable characters.',
    );
  if (earlier.some((one) => one.group === group && one.role === role)) return earlier;
  return [...earlier, { group, role }];
}

function issuerUrl(text: string): string {
  if (!/^https?:\/\/[^\s?#@]+$/.test(text) || text.includes('/.well-known/'))
    throw new InvalidArgumentError(
      'Give the `issuer` value of the discovery document, such as https://login.example.org.',
    );
  return text;
}

function port(text: string): number {
  if (!/^[1-9]\d*$/.test(text) || Number(text) > 65_535)
    throw new InvalidArgumentError('Give a port from 1 to 65535.');
  return Number(text);
}

export function addSsoCommand(client: Command, context: CliContext): void {
  const command = client
    .command('sso')
    .description(
      'Set up single sign-on with an OpenID provider. Prints a plan, then creates the people CA, the issuer, the roles, the rules and a client profile for each role, unless they exist. Under `governance` or in a cluster, prints the settings and proposes the policy. --target and --control set the addresses in the profiles. For operators.',
    )
    .requiredOption('--issuer <url>', "the `iss` claim of the provider's ID tokens", issuerUrl)
    .requiredOption('--client-id <id>', "the application's client ID at the provider")
    .requiredOption(
      '--role <group=role>',
      'give a group a role: auditor, operator, approver, or the ID of a role in the policy (repeatable)',
      groupRoles,
    )
    .option('--groups-claim <name>', "claim that lists a person's groups", 'groups')
    .option(
      '--scope <name>',
      'scope to request in addition to openid, profile and email (repeatable)',
      (text, earlier: string[] = []) => [...earlier, text],
    )
    .option('--issuer-ca <file>', "CA certificates that verify the provider's TLS certificate (PEM)")
    .option(
      '--client-secret-file <file>',
      "secret to put in the profiles, if native clients need one: text, or Google's JSON file",
    )
    .option('--redirect-port <port>', 'fixed port, if the provider compares the whole redirect URI', port)
    .option('--dry-run', 'print the plan and change nothing')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile client sso --issuer https://login.example.org --client-id lastmile-cli --role security=auditor\n',
    )
    .action(async (flags: SsoFlags) => {
      const { target: _, ...connection } = flags;
      await withControlClient(context, connection, (control) => setUpSso(context, control, flags));
    });
  withConnection(command, context, 30);
}
