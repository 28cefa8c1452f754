/** The options of `lastmile workload` and `lastmile client add`. */

import { InvalidArgumentError } from 'commander';
import { ALGORITHMS } from '../../../../hsm-adapters/algorithms.ts';
import { parseNetwork } from '../../../../policy/names/network.ts';
import { ENVELOPE_OPERATIONS } from '../../../client/envelope/operations.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { CA_OPTIONS } from '../ca/authority/own-ca.ts';
import { TERM_OPTIONS } from './term-flags.ts';

const IDENTITIES = ['csr', 'spiffeId', 'kubernetes', 'github', 'gitlab'];

const matching =
  (pattern: RegExp, expected: string) =>
  (text: string): string => {
    if (!pattern.test(text)) throw new InvalidArgumentError(`Give ${expected}.`);
    return text;
  };
export const workloadName = matching(
  /^(?!operator$|auditor$)[a-z0-9][a-z0-9-]{0,39}$/,
  'a name of 1 to 40 of a-z, 0-9 and dash, other than operator and auditor',
);
const groupId = matching(
  /^[A-Za-z0-9][\w.-]{0,63}$/,
  'one name of 1 to 64 letters, digits, dots, dashes and underscores',
);
const numericId = matching(/^[1-9]\d{0,19}$/, 'the numeric ID');

function identity(name: string, help: string, pattern: RegExp, expected: string) {
  return {
    help,
    parse: matching(pattern, expected),
    conflicts: IDENTITIES.filter((other) => other !== name),
  };
}

function operationsIn(list: string): string[] {
  const byCall = new Map(Object.entries(ENVELOPE_OPERATIONS));
  return list.split(/\s*,\s*/).map((name) => byCall.get(name) ?? name);
}

function networkOf(text: string): string {
  const network = parseNetwork(text);
  if (typeof network === 'string') throw new InvalidArgumentError(`${JSON.stringify(text)} ${network}.`);
  return network.text;
}

const AT_ONCE = { '--at-once': 'in a cluster, also activate the change, without a staged rollout' } as const;
export const DRY_RUN = { '--dry-run': 'print the plan and change nothing' } as const;
export const DRY_RUN_TEXT = '\nDry run: nothing was changed.\n';

export const ADD_OPTIONS = {
  '--key <name>': { help: 'key name, such as orders/jwt', required: true },
  '--allow <operations>': {
    help: 'comma-separated operations, such as sign,verify; seal, open and rewrap stand for the operations that those library calls need (repeatable)',
    parse: (text: string, earlier: string[] = []): string[] => [...earlier, ...operationsIn(text)],
    required: true,
  },
  '--network <prefixes>': {
    help: "comma-separated IPv4 or IPv6 networks or addresses, such as 10.0.0.0/24, from which the workload may use the key (repeatable; default: those of the workload's first rule, or any address)",
    parse: (text: string, earlier: string[] = []): string[] => [
      ...new Set([...earlier, ...text.split(/\s*,\s*/).map(networkOf)]),
    ],
  },
  ...TERM_OPTIONS,
  '--algorithm <name>': {
    help: 'algorithm of a new key (default: ES256, A256GCM or HS256)',
    choices: ALGORITHMS,
  },
  '--csr <file>': "certify the workload's own key instead of generating one",
  '--spiffe-id <spiffe-id>': identity(
    'spiffeId',
    'use an identity from your SPIFFE agent',
    /^spiffe:\/(\/[\w.-]+){2,}$/,
    'one SPIFFE ID',
  ),
  '--kubernetes <namespace/account>': identity(
    'kubernetes',
    'use a Kubernetes service account',
    /^[a-z0-9-]+\/[a-z0-9.-]+$/,
    'NAMESPACE/ACCOUNT',
  ),
  '--github <owner/repo>': identity(
    'github',
    'use a GitHub Actions repository',
    /^[\w.-]+\/[\w.-]+$/,
    'OWNER/REPO',
  ),
  '--gitlab <group/project>': identity(
    'gitlab',
    'use a GitLab CI project',
    /^[\w.-]+(\/[\w.-]+)+$/,
    'GROUP/PROJECT',
  ),
  '--owner-id <n>': { help: 'ID of the GitHub owner or GitLab group', parse: numericId },
  '--repository-id <n>': { help: 'ID of the GitHub repository or GitLab project', parse: numericId },
  '--ref <ref>': {
    help: 'branch or tag that CI runs on; may end in * (default: refs/heads/main)',
    parse: matching(/^refs\/(heads|tags)\/(?=.)[\w./+@-]*\*?$/, 'refs/heads/BRANCH or refs/tags/TAG'),
  },
  '--issuer <url>': 'the `iss` claim of the Kubernetes cluster or self-hosted CI service',
  '--jwks-file <file>': "a new issuer's JWK Set, if the broker should not fetch it",
  ...AT_ONCE,
  ...CA_OPTIONS,
  ...DRY_RUN,
} as const;

const APPROVER_KEYS = ['sshKey', 'jwsKey', 'passkey'];

function approverKey(name: string, help: string) {
  return { help: `with --group: ${help}`, conflicts: APPROVER_KEYS.filter((other) => other !== name) };
}

export const CLIENT_OPTIONS = {
  '--role <id>': 'role to grant: administrators, operators, auditors, backups, or another role of the policy',
  '--group <id>': {
    help: 'enrol the person as an approver in this group, which is created on first use (repeatable)',
    parse: (text: string, earlier: string[] = []): string[] => [...new Set([...earlier, groupId(text)])],
  },
  '--ssh-key <file>': approverKey('sshKey', "the approver's SSH public key, such as id_ed25519.pub"),
  '--jws-key <file>': approverKey('jwsKey', "the approver's public key for JWS votes, as a JWK or in PEM"),
  '--passkey <file>': approverKey('passkey', 'the entry that the page /enrol printed for the approver'),
  '--spiffe-id <spiffe-id>':
    "SPIFFE ID in the instance's trust domain (default with --role or --group: the path /human/NAME, or /job/NAME for backups)",
  '--csr <file>': "certify the holder's own key instead of generating one",
  ...AT_ONCE,
  ...DRY_RUN,
  ...CA_OPTIONS,
} as const;

export const REMOVE_OPTIONS = { ...AT_ONCE, ...DRY_RUN } as const;

export type AddFlags = ConnectionFlags & FlagsOf<typeof ADD_OPTIONS>;
export type RemoveFlags = ConnectionFlags & FlagsOf<typeof REMOVE_OPTIONS>;
export type ClientFlags = ConnectionFlags & FlagsOf<typeof CLIENT_OPTIONS>;
/** The options that decide a client's files. */
export type FileFlags = Omit<ClientFlags, 'role' | 'group'>;
