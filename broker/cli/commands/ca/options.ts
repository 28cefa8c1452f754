/** Declares the options of the `ca` commands whose code is loaded on demand. */

import { positiveInteger } from '../../input/arguments.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { CA_OPTIONS } from './authority/own-ca.ts';

export const RENEW_OPTIONS = {
  ...CA_OPTIONS,
  '--days <n>': { help: 'lifetime in days (default: as before)', parse: positiveInteger },
  '--export <file>': {
    help: 'if the CA is on another machine, write the certificates for `ca sign`',
    conflicts: ['import', 'days'],
  },
  '--import <file>': { help: 'install the certificates that `ca sign` wrote', conflicts: ['days'] },
  '--new-key': {
    help: 'also replace the private key; a frozen identity must be named',
    conflicts: ['export', 'import'],
  },
  '--csr <file>': {
    help: 'the new key of one identity that keeps its key elsewhere',
    conflicts: ['export', 'import'],
  },
  '--if-due': {
    help: 'renew only certificates in the last third of their lifetime; if there are none, succeed without the CA',
    conflicts: ['import', 'csr'],
  },
} as const;

export const AUTO_RENEW_OPTIONS = {
  '--off': 'turn renewal off for these workloads, whose renewed certificates stop working at once',
  '--dry-run': 'print the plan and change nothing',
} as const;

export const REPLACE_OPTIONS = {
  '--ca-passphrase-file <file>':
    "file that contains the new CA's passphrase (default: $LASTMILE_CA_PASSPHRASE_FILE, or a prompt)",
  '--until <step>': {
    help: 'last step to run (default: trust if other machines may connect, otherwise retire)',
    choices: ['trust', 'move', 'retire'],
  },
  '--dry-run': 'list the certificates, and change nothing',
  '--move-renewals':
    'let hosts that renew their own certificates move to the new CA; omit it if the old CA may have leaked',
  '--force': 'continue even if that locks out clients that have not moved',
  '--yes': 'do not ask for confirmation',
} as const;

export type RenewFlags = ConnectionFlags & FlagsOf<typeof RENEW_OPTIONS>;
export type AutoRenewFlags = ConnectionFlags & FlagsOf<typeof AUTO_RENEW_OPTIONS>;
export type ReplaceFlags = ConnectionFlags & FlagsOf<typeof REPLACE_OPTIONS>;
