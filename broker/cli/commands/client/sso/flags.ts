/** The options of `lastmile client sso`, and the names of what it creates. */

import { InvalidArgumentError } from 'commander';
import type { ConnectionFlags } from '../../../shared/connection.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { DRY_RUN } from '../../workload/flags.ts';

export const PEOPLE_KEY = 'people/ca';
export const PERSON_PROFILE = 'person';

export interface GroupRole {
  readonly group: string;
  readonly role: string;
}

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

export const SSO_OPTIONS = {
  '--issuer <url>': { help: "the `iss` claim of the provider's ID tokens", parse: issuerUrl, required: true },
  '--client-id <id>': { help: "the application's client ID at the provider", required: true },
  '--role <group=role>': {
    help: 'give a group a role: auditor, operator, approver, or the ID of a role in the policy (repeatable)',
    parse: groupRoles,
    required: true,
  },
  '--groups-claim <name>': { help: "claim that lists a person's groups", default: 'groups' },
  '--scope <name>': {
    help: 'scope to request in addition to openid, profile and email (repeatable)',
    parse: (text: string, earlier: string[] = []): string[] => [...earlier, text],
  },
  '--issuer-ca <file>': "CA certificates that verify the provider's TLS certificate (PEM)",
  '--client-secret-file <file>':
    "secret to put in the profiles, if native clients need one: text, or Google's JSON file",
  '--redirect-port <port>': {
    help: 'fixed port, if the provider compares the whole redirect URI',
    parse: port,
  },
  ...DRY_RUN,
} as const;

export type SsoFlags = ConnectionFlags & FlagsOf<typeof SSO_OPTIONS>;
