/** Defines `lastmile public-key`, which prints a public key as PEM, JWK, JWKS or OpenSSH lines. */

import type { Command } from 'commander';
import { SshReader } from '../../../policy/load/ssh-key.ts';
import { lastmile } from '../../base/command-hint.ts';
import type { LastmileClient, PublicKey } from '../../client/client.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { sshKeyBlob } from '../../proto/ssh-format.ts';
import { collect, optionalVersion } from '../input/arguments.ts';
import { STATEMENT_OPTIONS } from '../input/context-options.ts';
import { KEY_VERSION } from '../input/key-options.ts';
import { WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { OUT } from '../shared/common-options.ts';
import type { ConnectionFlags } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';
import { json } from '../shared/output.ts';
import { rejectUnusedOptions } from '../shared/unused-options.ts';

const OPTIONS = {
  ...KEY_VERSION,
  '--format <name>': {
    help: 'output format; jwks and openssh include every public key of a version that has several',
    choices: ['pem', 'jwk', 'jwks', 'openssh'],
    default: 'pem',
  },
  '--all': 'with --format pem or --json: print every public key of a version that has several',
  '--with-next':
    'with --format jwks or openssh: include the next version; a rotation waits until you have fetched it',
  '--with-previous':
    'print every version that a verifier should accept, as jwks (the default then) or openssh; implies --with-next',
  '--accepts <algorithm>': {
    help: 'report to operators that your verifier accepts this algorithm (repeatable)',
    parse: collect,
    default: [],
  },
  ...OUT,
  ...STATEMENT_OPTIONS,
} as const;

type Flags = FlagsOf<typeof OPTIONS> & ConnectionFlags;

export function addPublicKey(program: Command, context: CliContext): void {
  commandsOf(program, context)('public-key', {
    description: 'Print the public key of a key that you may use.',
    arguments: { '<key>': 'key name, such as payments/jwt' },
    options: OPTIONS,
    examples: [
      'lastmile public-key payments/jwt --as payments --out public.pem',
      'lastmile public-key payments/jwt --as payments --format jwks --with-previous --accepts ES256 --accepts ES384',
      'lastmile public-key ssh/user-ca --as payments --format openssh --out user-ca.pub',
    ],
    connection: WORKLOAD,
    prepare({ flags, command }) {
      if (flags.withPrevious === true) checkKeySetOptions(flags, command);
      else if (isOnlyJson(flags)) rejectUnusedOptions(command, ['format'], '--json prints every format');
      else if (!holdsSeveralKeys(flags)) requireOneVersion(flags, command);
    },
    run(client, { args: { key }, flags }) {
      if (flags.withPrevious === true) return fetchKeySet(context, client, key, flags);
      return fetchVersion(client, key, flags);
    },
    data: ({ content }) => Buffer.from(content),
    json: ({ about }, { args: { key } }) => ({ key, ...about }),
  });
}

interface PublicKeys {
  /** The keys in the chosen format. */
  readonly content: string;
  /** What `--json` prints beside the key's name. */
  readonly about: object;
}

const isOnlyJson = (flags: Flags): boolean => flags.json === true && flags.out === undefined;
const holdsSeveralKeys = ({ format }: Flags): boolean => format === 'jwks' || format === 'openssh';

async function fetchVersion(client: LastmileClient, key: string, flags: Flags): Promise<PublicKeys> {
  const { accepts, withNext = false } = flags;
  const publicKey = await client.getPublicKey({
    key,
    all: true,
    accepts,
    withNext,
    ...optionalVersion(flags.keyVersion),
  });
  const { pem, jwk, otherJwks } = publicKey;
  if (otherJwks.length > 0 && flags.all !== true && !holdsSeveralKeys(flags)) {
    throw severalKeys(key, publicKey);
  }
  if (isOnlyJson(flags)) return { content: '', about: publicKey };
  const keys = [jwk, ...otherJwks, ...(withNext ? (publicKey.next?.jwks ?? []) : [])];
  const forms = {
    pem: () => pem,
    jwk: () => json(jwk),
    jwks: () => json({ keys }),
    openssh: () => keys.map((one) => opensshLine(key, one)).join(''),
  };
  return { content: forms[flags.format](), about: { kid: publicKey.kid, version: publicKey.version } };
}

function severalKeys(key: string, { version, otherJwks }: PublicKey): CliError {
  const all = lastmile`public-key ${key} --key-version ${String(version)} --format jwks`;
  return new CliError(
    EXIT.failed,
    `${key}@${version} has ${otherJwks.length + 1} key pairs, one on each token, so one public key verifies only some of its signatures`,
    {
      advice: `give verifiers all of them with ${all}, or with --all. For a single key, an operator runs ${lastmile`keys rotate ${key} --token TOKEN --reason '…'`}`,
    },
  );
}

function requireOneVersion(flags: Flags, asGiven: Command): void {
  rejectUnusedOptions(asGiven, ['withNext'], 'only --format jwks or openssh can hold two versions');
  if (flags.all === true && flags.format === 'jwk') {
    throw new CliError(EXIT.usage, '--format jwk can hold only one key', {
      advice: 'use --format jwks to get all keys',
    });
  }
}

function checkKeySetOptions(flags: Flags, asGiven: Command): void {
  const { format } = flags;
  rejectUnusedOptions(asGiven, ['keyVersion'], '--with-previous prints every accepted version');
  const isFormatChosen = asGiven.getOptionValueSource('format') !== 'default';
  if (isFormatChosen && ['pem', 'jwk'].includes(format)) {
    throw new CliError(EXIT.usage, '--format would have no effect: --with-previous prints jwks or openssh');
  }
  if (isOnlyJson(flags) && format === 'openssh') {
    rejectUnusedOptions(asGiven, ['format'], '--json prints JWKs');
  }
}

async function fetchKeySet(
  context: CliContext,
  client: LastmileClient,
  key: string,
  flags: Flags,
): Promise<PublicKeys> {
  const { keys } = await client.getKeySet({ key, accepts: flags.accepts });
  if (keys.length === 0) context.warn?.(`the key set is empty: no version of ${key} may be trusted`);
  const isOpenssh = flags.format === 'openssh' && !isOnlyJson(flags);
  const content = isOpenssh ? keys.map((one) => opensshLine(key, one)).join('') : json({ keys });
  return { content, about: { keys } };
}

function opensshLine(key: string, jwk: object): string {
  const blob = sshKeyBlob({ ...jwk });
  if (blob === undefined)
    throw new CliError(EXIT.usage, `OpenSSH does not support the type of ${key}`, {
      advice: 'use --format pem',
    });
  return `${new SshReader(blob).text()} ${blob.toString('base64')} ${key}\n`;
}
