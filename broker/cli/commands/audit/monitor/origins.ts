/** Implements `lastmile audit origins`, which signs the list of all audit logs. */

import { createPrivateKey, createPublicKey, type KeyObject, sign } from 'node:crypto';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { TlogError } from '../../../../audit/tlog/hash.ts';
import { formatOriginList, type ListedLog } from '../../../../audit/tlog/heads/origins.ts';
import {
  formatNote,
  formatVerifierKey,
  makeVerifierKey,
  parseVerifierKey,
} from '../../../../audit/tlog/note.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { seconds } from '../../../input/arguments.ts';
import { readPemArgument, writeOutput } from '../../../input/files.ts';
import { timeOrAgo } from '../../../input/time.ts';
import { readVerifierKeys } from '../../../input/verifier-key.ts';
import { jsonOption } from '../../../shared/common-options.ts';
import type { CliContext } from '../../../shared/context.ts';
import { json, table, write } from '../../../shared/output.ts';

const MAX_KEY_BYTES = 16_384;

type Times = ReadonlyMap<string, string>;

interface Flags {
  readonly name: string;
  readonly signingKey: string;
  readonly from?: Times;
  readonly until?: Times;
  /** Seconds. */
  readonly validFor: number;
  readonly out: string;
  readonly json?: boolean;
}

export function addAuditOrigins(audit: Command, context: CliContext): void {
  audit
    .command('origins')
    .summary("sign the list of all brokers' logs")
    .description(
      'Sign the list of all audit logs, which lets bundle verifiers and monitors detect a missing broker. Needs no broker. Prints the key that verifiers pin with --origins-key.',
    )
    .argument('<vkey...>', 'the verifier key of each log, or @FILE')
    .requiredOption('--name <name>', 'name of the signer, such as example.org/security')
    .requiredOption('--signing-key <file>', 'an Ed25519 private key in PEM that no broker can access')
    .option('--from <origin=time>', 'when that broker entered service; repeatable', timeOfOrigin)
    .option('--until <origin=time>', 'when that broker left service; repeatable', timeOfOrigin)
    .addOption(
      new Option('--valid-for <duration>', 'time until the list expires')
        .argParser(seconds)
        .default(90 * 86_400, '90d'),
    )
    .requiredOption('--out <file>', 'output file for the signed list')
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExample:\n  lastmile audit origins @a.vkey @b.vkey --name example.org/security --signing-key origins.pem --out origins.txt > origins.vkey\n',
    )
    .action(async (given: string[], flags: Flags) => {
      try {
        await signList(context, listedLogs((await readVerifierKeys(context, given)) ?? [], flags), flags);
      } catch (cause) {
        throw cause instanceof TlogError ? new CliError(EXIT.usage, cause.message, { cause }) : cause;
      }
    });
}

function timeOfOrigin(text: string, previous: Times | undefined): Times {
  const at = text.lastIndexOf('=');
  if (at < 1) throw new InvalidArgumentError('Write it as ORIGIN=TIME.');
  return new Map(previous).set(text.slice(0, at), timeOrAgo(text.slice(at + 1)));
}

function listedLogs(verifierKeys: readonly string[], { from, until }: Flags): ListedLog[] {
  const logs = verifierKeys.map((verifierKey) => {
    const origin = parseVerifierKey(verifierKey).name;
    return { origin, verifierKey, from: from?.get(origin), until: until?.get(origin) };
  });
  for (const [origin] of [...(from ?? []), ...(until ?? [])])
    if (!logs.some((log) => log.origin === origin))
      throw new CliError(EXIT.usage, `no verifier key of ${origin} is given`);
  return logs;
}

async function signList(context: CliContext, logs: readonly ListedLog[], flags: Flags): Promise<void> {
  const privateKey = await signingKey(context, flags.signingKey);
  const key = makeVerifierKey(
    flags.name,
    createPublicKey(privateKey).export({ format: 'der', type: 'spki' }).subarray(-32),
  );
  const now = Date.now();
  const list = {
    issued: new Date(now).toJSON(),
    expires: new Date(now + flags.validFor * 1000).toJSON(),
    logs,
  };
  const text = formatOriginList(list);
  const note = formatNote({
    text,
    signatures: [{ ...key, signature: sign(null, Buffer.from(text), privateKey) }],
  });
  await writeOutput(context, flags.out, [Buffer.from(note)]);
  const originsKey = formatVerifierKey(key);
  if (flags.json === true) return await write(context.stdout, json({ ...list, originsKey }));
  const rows = logs.map(({ origin, from = '-', until = '-' }) => [origin, from, until]);
  await write(
    context.stderr,
    `${table(['ORIGIN', 'FROM', 'UNTIL'], rows)}The list expires at ${list.expires}.\n`,
  );
  await write(context.stdout, `${originsKey}\n`);
}

async function signingKey(context: CliContext, file: string): Promise<KeyObject> {
  const pem = await readPemArgument(context, file, MAX_KEY_BYTES);
  try {
    const key = createPrivateKey(pem);
    if (key.asymmetricKeyType !== 'ed25519') throw new TypeError(`its type is ${key.asymmetricKeyType}`);
    return key;
  } catch (cause) {
    throw new CliError(EXIT.usage, `${file} is not an unencrypted Ed25519 private key in PEM`, {
      advice: 'create one with openssl genpkey -algorithm ed25519',
      cause,
    });
  }
}
