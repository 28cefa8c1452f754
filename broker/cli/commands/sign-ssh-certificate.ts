/** Defines `lastmile sign-ssh-certificate`, which issues an OpenSSH user or host certificate. */

import type { Command } from 'commander';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { collect, optionalVersion, seconds } from '../input/arguments.ts';
import { readTextInput } from '../input/files.ts';
import { ALGORITHM, KEY_VERSION } from '../input/key-options.ts';
import { callWithApproval, KEY_USE_OPTIONS } from '../input/request-options.ts';
import { WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { OUT } from '../shared/common-options.ts';
import type { CliContext } from '../shared/context.ts';

const MAX_INPUT_BYTES = 8192;

export function addSignSshCertificate(program: Command, context: CliContext): void {
  commandsOf(program, context)('sign-ssh-certificate', {
    description:
      'Issue an OpenSSH certificate for a public key. Rules limit its principals, lifetime, extensions and critical options.',
    arguments: {
      '<key>': "name of the CA's key, such as ssh/user-ca",
      '[file]': 'OpenSSH or RFC 4716 public key to certify (default or -: standard input)',
    },
    options: {
      '--principal <name>': {
        help: 'user or host name that may use it (required; repeatable)',
        parse: collect,
        default: [],
      },
      '--lifetime <duration>': { help: 'time until it expires, such as 1h', parse: seconds, required: true },
      '--host': 'issue a host certificate instead of a user certificate',
      '--key-id <text>': 'identifier that sshd logs (default: your SPIFFE ID)',
      '--extension <name[=value]>': {
        help: 'add an extension, such as permit-pty (repeatable)',
        parse: collect,
        default: [],
      },
      '--critical-option <name[=value]>': {
        help: 'add a critical option, such as source-address=10.0.0.0/8 (repeatable)',
        parse: collect,
        default: [],
      },
      ...ALGORITHM,
      ...KEY_VERSION,
      ...OUT,
      ...KEY_USE_OPTIONS,
    },
    examples: [
      'lastmile sign-ssh-certificate ssh/user-ca id_ed25519.pub --principal deploy --lifetime 1h --extension permit-pty --as payments --out id_ed25519-cert.pub',
    ],
    connection: WORKLOAD,
    async prepare({ args: { key, file }, flags }) {
      if (flags.principal.length === 0) {
        throw new CliError(EXIT.usage, 'an SSH certificate needs a principal', {
          advice: 'give --principal',
        });
      }
      return {
        key,
        ...optionalVersion(flags.keyVersion),
        algorithm: flags.algorithm ?? '',
        publicKey: await readTextInput(context, file ?? '-', MAX_INPUT_BYTES),
        type: flags.host === true ? 'host' : 'user',
        principals: flags.principal,
        lifetimeSeconds: flags.lifetime,
        keyId: flags.keyId ?? '',
        extensions: flags.extension,
        criticalOptions: flags.criticalOption,
      } as const;
    },
    run: (client, { flags, prepared }) =>
      callWithApproval(context, flags, (options) => client.signSshCertificate(prepared, options)),
    data: ({ certificate }) => Buffer.from(`${certificate}\n`),
    json: (signed, { args: { key } }) => ({ key, ...signed }),
  });
}
