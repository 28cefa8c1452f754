/** Defines `lastmile keys`, which creates, imports and lists keys and manages their lifecycle. */

import { type Command, Option } from 'commander';
import { lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { ImportKeyRequest } from '../../proto/gen/lastmile/v1/ImportKeyRequest.ts';
import type { KeyVersion__Output } from '../../proto/gen/lastmile/v1/KeyVersion.ts';
import type { Replica__Output } from '../../proto/gen/lastmile/v1/Replica.ts';
import { collect, positiveInteger } from '../input/arguments.ts';
import { readTextFile, readWhole } from '../input/files.ts';
import { asWorkload, atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { refuseGiven } from '../shared/dropped.ts';
import { fields, json, printable, table, write } from '../shared/output.ts';
import { addKeyBind } from './key-bind.ts';
import { addKeyConsumers } from './key-consumers.ts';
import { addKeyCsr } from './key-csr.ts';
import { addKeyDestruction } from './key-destruction.ts';
import { addKeyLifecycle } from './key-lifecycle.ts';
import { addKeyRotation } from './key-rotation.ts';
import { addKeyWatch } from './key-watch.ts';
import { addMinDecryptVersion } from './min-decrypt-version.ts';

interface CreateFlags extends ConnectionFlags {
  readonly purpose: string;
  readonly algorithm: readonly string[];
  readonly token: readonly string[];
  readonly modulusBits?: number;
  readonly verify?: string;
  readonly rawSigning?: boolean;
}

interface ImportFlags extends ConnectionFlags {
  readonly purpose: string;
  readonly algorithm: readonly string[];
  readonly token: string;
  readonly ckaId?: string;
  readonly label?: string;
  readonly wrapped?: string;
  readonly unwrappingKey?: string;
  readonly mechanism?: string;
  readonly publicKey?: string;
  readonly narrow?: boolean;
  readonly next?: boolean;
  readonly verify?: string;
  readonly rawSigning?: boolean;
}

const MAX_WRAPPED_BYTES = 64 * 1024;

export function addKeys(program: Command, context: CliContext): void {
  const keys = program.command('keys').description('Keys on tokens.');
  addList(keys, context);
  addMine(keys, context);
  addKeyWatch(keys, context);
  addShow(keys, context);
  addKeyConsumers(keys, context);
  addCreate(keys, context);
  addImport(keys, context);
  addKeyRotation(keys, context);
  addKeyLifecycle(keys, context);
  addKeyDestruction(keys, context);
  addMinDecryptVersion(keys, context);
  addKeyCsr(keys, context);
  addKeyBind(keys, context);
  addTakeOff(keys, context);
}

function addList(keys: Command, context: CliContext): void {
  const command = keys
    .command('list')
    .description('All keys and their versions. For operators.')
    .addHelpText('after', '\nExample:\n  lastmile keys list\n')
    .action(async (flags: ConnectionFlags) => {
      const { keys: versions } = await atControl(context, flags, (client) =>
        client.admin('ListKeyVersions', {}),
      );
      await write(context.stdout, flags.json === true ? json(versions) : keyTable(versions));
    });
  withConnection(command, context);
}

function addMine(keys: Command, context: CliContext): void {
  const command = keys
    .command('mine')
    .alias('usable')
    .summary('the keys that you may use, as a workload')
    .description('The keys that a workload may use, and what for. For workloads.')
    .addHelpText('after', '\nExample:\n  lastmile keys mine --as payments\n')
    .action(async (flags: ConnectionFlags) => {
      const usable = await asWorkload(context, flags, (client) => client.listKeys());
      const rows = usable.map((k) => [
        k.key,
        k.activeVersion,
        k.purpose,
        k.algorithms.join(','),
        k.operations.join(','),
      ]);
      const text = table(['KEY', 'VERSION', 'PURPOSE', 'ALGORITHMS', 'OPERATIONS'], rows);
      await write(context.stdout, flags.json === true ? json(usable) : text);
    });
  withConnection(command, context);
}

function addShow(keys: Command, context: CliContext): void {
  const command = keys
    .command('show')
    .description('One key with all its versions. For operators.')
    .argument('<key>', 'key name')
    .addHelpText('after', '\nExample:\n  lastmile keys show payments/jwt\n')
    .action(async (key: string, flags: ConnectionFlags) => {
      const { versions } = await atControl(context, flags, (client) => client.admin('GetKey', { key }));
      await write(context.stdout, flags.json === true ? json(versions) : versions.map(keyText).join('\n'));
    });
  withConnection(command, context);
}

function purposeOption(): Option {
  return new Option('--purpose <name>', 'what it is for, and nothing else')
    .choices(['sign', 'encrypt', 'mac'])
    .makeOptionMandatory();
}

function verifyOption(): Option {
  return new Option(
    '--verify <mode>',
    'of every result, in the broker; less than always only for ECDSA and symmetric keys',
  ).choices(['always', 'sampled', 'never']);
}

function rawSigningOption(): Option {
  return new Option(
    '--raw-signing',
    'sign bare messages and digests too, although a rule of typed signing names the key',
  );
}

function addCreate(keys: Command, context: CliContext): void {
  const command = keys
    .command('create')
    .description('Makes a key on tokens. It cannot leave them. For operators.')
    .argument('<key>', 'key name, such as payments/jwt')
    .addOption(purposeOption())
    .requiredOption('--algorithm <name>', 'JOSE name; RSA keys may have several', collect, [])
    .option(
      '--token <name>',
      'where; repeat for several; default all that can; Ed25519 and ML-DSA are another key on each',
      collect,
      [],
    )
    .option('--modulus-bits <n>', 'RSA: 2048 (default), 3072 or 4096', positiveInteger)
    .addOption(verifyOption())
    .addOption(rawSigningOption())
    .addHelpText(
      'after',
      '\nExample:\n  lastmile keys create orders/receipts --purpose sign --algorithm ES256\n',
    )
    .action(async (key: string, flags: CreateFlags) => {
      const { versions, log } = await atControl(context, flags, (client) =>
        client.admin('CreateKey', {
          key,
          purpose: flags.purpose,
          algorithms: [...flags.algorithm],
          tokens: [...flags.token],
          modulusBits: flags.modulusBits ?? 0,
          verify: flags.verify ?? '',
          rawSigning: flags.rawSigning === true,
        }),
      );
      await write(
        context.stdout,
        flags.json === true ? json({ versions, log }) : versions.map(keyText).join('\n'),
      );
      const [created] = versions;
      if (created !== undefined && created.publicKeys > 1)
        await write(
          context.stderr,
          `note: the tokens cannot replicate ${printable(created.algorithms.join(', '))}, so ${printable(created.key)} is ${created.publicKeys} keys, one a token. Give verifiers all of them: ${lastmile`public-key ${created.key} --format jwks`}. An issuer of certificates needs a certificate of each. One key: name one token with --token.\n`,
        );
    });
  withConnection(command, context);
}

function addImport(keys: Command, context: CliContext): void {
  const command = keys
    .command('import')
    .description(
      'Binds an object that is on a token already, or unwraps a blob that was wrapped to the token. No key in the clear passes through. For operators.',
    )
    .argument('<key>', 'key name to give it')
    .addOption(purposeOption())
    .requiredOption('--algorithm <name>', 'JOSE name; RSA keys may have several', collect, [])
    .requiredOption('--token <name>', 'which token')
    .option('--cka-id <hex>', 'the object, by CKA_ID')
    .option('--label <label>', 'the object, by CKA_LABEL')
    .option('--wrapped <file>', 'the blob')
    .option('--unwrapping-key <hex>', 'CKA_ID of the key that opens the blob')
    .addOption(
      new Option('--mechanism <name>', 'how the blob is wrapped').choices([
        'rsa-oaep-sha1',
        'rsa-oaep-sha256',
        'aes-kw',
        'aes-kwp',
      ]),
    )
    .option(
      '--public-key <file>',
      'PEM, of a private key that is wrapped, or beside which the token has no public key object and no certificate: what the import is proven against',
    )
    .option(
      '--narrow',
      'take away for good what an object that is there may do beyond the purpose, where it can be modified',
    )
    .option(
      '--next',
      'as the next version of a key that is there: proven, and used for nothing before it is activated',
    )
    .addOption(verifyOption())
    .addOption(rawSigningOption())
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile keys import legacy/sign --purpose sign --algorithm RS256 --token a --label old-signing-key --narrow\n  lastmile keys import legacy/mint --purpose sign --algorithm ES256 --token a --cka-id b003 --public-key key.pem\n  lastmile keys import moved/sign --purpose sign --algorithm ES256 --token a --wrapped key.bin --unwrapping-key 01a0 --mechanism aes-kwp --public-key key.pem\n',
    )
    .action(async (key: string, flags: ImportFlags, asGiven: Command) => {
      const source = await importSource(context, flags, asGiven);
      const { version, log } = await atControl(context, flags, (client) =>
        client.admin('ImportKey', {
          key,
          purpose: flags.purpose,
          algorithms: [...flags.algorithm],
          token: flags.token,
          verify: flags.verify ?? '',
          rawSigning: flags.rawSigning === true,
          next: flags.next === true,
          ...source,
        }),
      );
      await write(context.stdout, flags.json === true ? json({ version, log }) : keyText(version));
    });
  withConnection(command, context);
}

interface TakeOffFlags extends ConnectionFlags {
  readonly key: readonly string[];
  readonly reason: string;
}

function addTakeOff(keys: Command, context: CliContext): void {
  const command = keys
    .command('take-off')
    .description(
      'Takes a token that is gone for good off its keys: nothing is expected of it any more. A key whose only replica it had keeps it. What it has signed still verifies. For operators.',
    )
    .argument('<serial>', 'of the token that is gone')
    .option('--key <name>', 'only this key; repeat for several; default all', collect, [])
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile keys take-off 91aa03c4f6b27e58 --reason "HSM 2 returned to its maker, ticket 4711"\n',
    )
    .action(async (serial: string, flags: TakeOffFlags) => {
      const { takenOff, kept, log } = await atControl(context, flags, (client) =>
        client.admin('TakeOffReplicas', {
          tokenSerial: serial,
          keys: [...flags.key],
          reason: flags.reason,
        }),
      );
      await write(
        context.stdout,
        flags.json === true
          ? json({ takenOff, kept, log })
          : fields([
              ['taken off', takenOff.join(', ') || 'none'],
              ['kept, as their only replica', kept.join(', ')],
            ]),
      );
    });
  withConnection(command, context);
}

async function importSource(
  context: CliContext,
  flags: ImportFlags,
  asGiven: Command,
): Promise<Pick<ImportKeyRequest, 'ckaId' | 'label' | 'wrapped' | 'narrow' | 'publicKeyPem'>> {
  const { ckaId, label, wrapped, unwrappingKey, mechanism, narrow = false } = flags;
  if ([ckaId, label, wrapped].filter((source) => source !== undefined).length !== 1) {
    throw new CliError(EXIT.usage, 'give exactly one of --cka-id, --label and --wrapped');
  }
  const publicKeyPem =
    flags.publicKey === undefined ? '' : await readTextFile(context, flags.publicKey, MAX_WRAPPED_BYTES);
  if (wrapped === undefined) {
    refuseGiven(asGiven, ['unwrappingKey', 'mechanism'], 'an object that is on the token is not unwrapped');
    return { ...(ckaId === undefined ? { label: label! } : { ckaId }), narrow, publicKeyPem };
  }
  refuseGiven(asGiven, ['narrow'], 'what is unwrapped has the usages of its purpose and no others');
  if (unwrappingKey === undefined || mechanism === undefined) {
    throw new CliError(EXIT.usage, '--wrapped needs --unwrapping-key and --mechanism');
  }
  const blob = await readWhole(context, wrapped, MAX_WRAPPED_BYTES);
  return { wrapped: { blob, unwrappingKey, mechanism, publicKeyPem } };
}

function keyTable(versions: readonly KeyVersion__Output[]): string {
  return table(
    ['KEY', 'VERSION', 'PURPOSE', 'ALGORITHMS', 'STATE', 'REPLICAS', 'TOKENS', 'PROVENANCE'],
    versions.map((v) => [
      v.key,
      v.version,
      v.purpose,
      v.algorithms.join(','),
      v.state,
      `${v.replicas.filter(({ state }) => state === 'live').length}/${v.madeWith}`,
      v.replicas
        .filter(({ state }) => state !== 'taken-off')
        .toSorted((one, other) => Number(other.state === 'live') - Number(one.state === 'live'))
        .map(replicaCell)
        .join(', '),
      v.provenance,
    ]),
  );
}

/** Formats a replica as `a`, `b (away)` or `91aa03c4 (gone)`. */
function replicaCell({ token, serial, state }: Replica__Output): string {
  const name = token === '' ? serial : token;
  return state === 'live' ? name : `${name} (${state})`;
}

function replicaText({ token, serial, state, why }: Replica__Output): string {
  const name = token === '' ? `serial ${serial}` : `${token} (serial ${serial})`;
  return `${name}: ${state}${why === '' ? '' : `, ${why}`}`;
}

function keyText(v: KeyVersion__Output | null | undefined): string {
  if (!v) return '';
  const live = v.replicas.filter(({ state }) => state === 'live').length;
  const text = fields([
    ['key', v.key],
    ['version', v.version],
    ['purpose', v.purpose],
    ['algorithms', v.algorithms.join(', ')],
    ['state', v.state],
    ['created', v.createdAt],
    ['provenance', v.provenance],
    ...v.replicas.map((replica) => ['replica', replicaText(replica)] as const),
    [
      'replicas to use',
      `${live} of the ${v.madeWith} it was made with${live === 0 ? ': it cannot be used now' : ''}`,
    ],
    ['verify', v.verify],
    ['kid', v.kid],
    ['published at', v.publishedAt],
    ['destroyed from', v.destroyAt],
    ['encryptions', v.encryptionsReserved === 0 ? '' : `${v.encryptionsReserved} of 4294967296 reserved`],
    [
      'min decrypt version',
      `${v.minDecryptVersion || ''}${v.version < v.minDecryptVersion ? ': this one decrypts nothing' : ''}`,
    ],
    ['decrypt only', v.decryptOnly ? 'yes' : ''],
    ['raw signing', v.rawSigning ? 'yes, whatever rules of typed signing say' : ''],
  ]);
  if (v.publicKeys < 2) return v.publicKeyPem === '' ? text : `${text}${pemText(v.publicKeyPem)}`;
  return `${text}\nIt is another key on each of its tokens, and each of them signs. A verifier needs all ${v.publicKeys}:\n${v.replicas
    .map(({ token, serial, kid, publicKeyPem }) => {
      const name = printable(token === '' ? `serial ${serial}` : token);
      return `\n${name}, kid ${printable(kid)}:\n${pemText(publicKeyPem)}`;
    })
    .join('')}`;
}

/** Replaces characters other than printable ASCII and newlines, which valid PEM never contains. */
function pemText(pem: string): string {
  return `${pem.replace(/[^\n -~]/g, '?').trimEnd()}\n`;
}
