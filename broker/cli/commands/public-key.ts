/** Defines `lastmile public-key`, which prints a public key as PEM, JWK, JWKS or OpenSSH lines. */

import { type Command, Option } from 'commander';
import { SshReader } from '../../../policy/load/ssh-key.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { sshKeyBlob } from '../../proto/ssh-format.ts';
import { collect, optionalVersion, positiveInteger } from '../input/arguments.ts';
import { withStatementOptions } from '../input/context-options.ts';
import { writeOutput } from '../input/files.ts';
import { type ConnectionFlags, withConnection, withWorkloadClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { json, write } from '../shared/output.ts';
import { rejectUnusedOptions } from '../shared/unused-options.ts';

interface Flags extends ConnectionFlags {
  readonly keyVersion?: number;
  readonly format: 'pem' | 'jwk' | 'jwks' | 'openssh';
  readonly all?: boolean;
  readonly withNext?: boolean;
  readonly withPrevious?: boolean;
  readonly accepts: readonly string[];
  readonly out?: string;
}

export function addPublicKey(program: Command, context: CliContext): void {
  const command = program
    .command('public-key')
    .description(
      'Print the public key of a key that you may use. A key that the tokens cannot replicate (Ed25519) is different on each token, and any of them may sign. Give verifiers all of them with --format jwks or --all.',
    )
    .argument('<key>', 'key name, such as payments/jwt')
    .option('--key-version <n>', 'key version to use (default: the active version)', positiveInteger)
    .addOption(
      new Option(
        '--format <name>',
        'output format; jwks and openssh include every public key if the key differs per token',
      )
        .choices(['pem', 'jwk', 'jwks', 'openssh'])
        .default('pem'),
    )
    .option('--all', "with --format pem: print every token's public key as a separate block")
    .option(
      '--with-next',
      'with --format jwks or openssh: include the next version; a rotation waits until you have fetched it',
    )
    .option(
      '--with-previous',
      'print every version that a verifier should accept, as jwks (the default then) or openssh; implies --with-next',
    )
    .option(
      '--accepts <algorithm>',
      'report to operators that your verifier accepts this algorithm (repeatable)',
      collect,
      [],
    )
    .option('--out <file>', 'output file (default: standard output)')
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile public-key payments/jwt --as payments --out key.pem\n  lastmile public-key payments/jwt --as payments --format jwks --with-previous --accepts ES256 --accepts ES384\n  lastmile public-key ssh/user-ca --as payments --format openssh --out user-ca.pub\n',
    )
    .action((key: string, flags: Flags, asGiven: Command) => {
      const print = flags.withPrevious === true ? printKeySet : printVersion;
      return print(context, key, flags, asGiven);
    });
  withConnection(withStatementOptions(command), context);
}

async function printVersion(context: CliContext, key: string, flags: Flags, asGiven: Command): Promise<void> {
  const isAllForms = flags.json === true && flags.out === undefined;
  const isKeySet = flags.format === 'jwks' || flags.format === 'openssh';
  if (isAllForms) rejectUnusedOptions(asGiven, ['format'], '--json prints every format');
  else if (!isKeySet) requireOneVersion(flags, asGiven);
  const { accepts, withNext = false } = flags;
  const all = flags.all === true || (isKeySet && !isAllForms);
  const publicKey = await withWorkloadClient(context, flags, (client) =>
    client.getPublicKey({ key, all, accepts, withNext, ...optionalVersion(flags.keyVersion) }),
  );
  if (isAllForms) {
    await write(context.stdout, json({ key, ...publicKey }));
    return;
  }
  const { pem, jwk, otherJwks } = publicKey;
  if (otherJwks.length > 0 && !all)
    context.warn?.(
      `${key} differs per token: this is one of ${otherJwks.length + 1} public keys, and it verifies only some signatures; get all with --format jwks or --all`,
    );
  const keys = [jwk, ...otherJwks, ...(withNext ? (publicKey.next?.jwks ?? []) : [])];
  const forms = {
    pem: () => pem,
    jwk: () => json(jwk),
    jwks: () => json({ keys }),
    openssh: () => keys.map((one) => opensshLine(key, one)).join(''),
  };
  await writeOutput(context, flags.out, [Buffer.from(forms[flags.format]())]);
  if (flags.json === true)
    await write(context.stdout, json({ key, kid: publicKey.kid, version: publicKey.version }));
}

function requireOneVersion(flags: Flags, asGiven: Command): void {
  rejectUnusedOptions(asGiven, ['withNext'], 'only --format jwks or openssh can hold two versions');
  if (flags.all === true && flags.format === 'jwk') {
    throw new CliError(EXIT.usage, '--format jwk can hold only one key', {
      advice: 'use --format jwks to get all keys',
    });
  }
}

async function printKeySet(context: CliContext, key: string, flags: Flags, asGiven: Command): Promise<void> {
  const { format, accepts, out } = flags;
  rejectUnusedOptions(asGiven, ['keyVersion'], '--with-previous prints every accepted version');
  const isOnlyJson = flags.json === true && out === undefined;
  const isFormatChosen = asGiven.getOptionValueSource('format') !== 'default';
  if (isFormatChosen && ['pem', 'jwk'].includes(format)) {
    throw new CliError(EXIT.usage, '--format would have no effect: --with-previous prints jwks or openssh');
  }
  if (isOnlyJson && format === 'openssh') rejectUnusedOptions(asGiven, ['format'], '--json prints JWKs');
  const { keys } = await withWorkloadClient(context, flags, (client) => client.getKeySet({ key, accepts }));
  if (keys.length === 0) context.warn?.(`the key set is empty: no version of ${key} may be trusted`);
  if (!isOnlyJson) {
    const text = format === 'openssh' ? keys.map((one) => opensshLine(key, one)).join('') : json({ keys });
    await writeOutput(context, out, [Buffer.from(text)]);
  }
  if (flags.json === true) await write(context.stdout, json({ key, keys }));
}

function opensshLine(key: string, jwk: object): string {
  const blob = sshKeyBlob({ ...jwk });
  if (blob === undefined)
    throw new CliError(EXIT.usage, `OpenSSH does not support the type of ${key}`, {
      advice: 'use --format pem',
    });
  return `${new SshReader(blob).text()} ${blob.toString('base64')} ${key}\n`;
}
