/** Defines `lastmile keys`, which creates, imports and lists keys and manages their lifecycle. */

import { createPublicKey } from 'node:crypto';
import type { Command } from 'commander';
import { lastmile } from '../../../base/command-hint.ts';
import { KEY_GENERATION_SECONDS } from '../../../base/methods.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { currentText, currentVersion } from '../../../keys/current-version.ts';
import type { ImportKeyRequest } from '../../../proto/gen/lastmile/v1/ImportKeyRequest.ts';
import type { KeyVersion__Output } from '../../../proto/gen/lastmile/v1/KeyVersion.ts';
import type { Replica__Output } from '../../../proto/gen/lastmile/v1/Replica.ts';
import { collect } from '../../input/arguments.ts';
import { readBinaryFile } from '../../input/binary-input.ts';
import { readPemArgument } from '../../input/files.ts';
import { CONTROL, WORKLOAD } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext, Invocation } from '../../shared/context.ts';
import { groupCommands, type HelpGroups } from '../../shared/help-groups.ts';
import { warnAboutImport } from '../../shared/import-warnings.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { fields, json, printable, table, write } from '../../shared/output.ts';
import { addSubcommands, type Subcommands } from '../../shared/subcommands.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { createKeyIfAbsent, findImported } from './create-if-absent.ts';
import { KEY_SETTINGS, reportPlacement } from './key-settings.ts';
import { scheduleText } from './rotation-schedule.ts';

const KEY_TYPE = {
  '--purpose <name>': {
    help: "the key's only permitted purpose",
    choices: ['sign', 'encrypt', 'mac'],
    required: true,
  },
  '--algorithm <name>': { ...KEY_SETTINGS['--algorithm <name>'], required: true },
} as const;

const KEY_CHECKS = {
  '--verify <mode>': KEY_SETTINGS['--verify <mode>'],
  '--raw-signing': KEY_SETTINGS['--raw-signing'],
} as const;

const IMPORT_OPTIONS = {
  ...KEY_TYPE,
  '--token <name>': { help: 'token that holds or will unwrap the key', required: true },
  '--cka-id <hex>': 'select an existing object by CKA_ID',
  '--label <label>': 'select an existing object by CKA_LABEL',
  '--wrapped <file>': 'file that contains the wrapped key (binary, hex or base64)',
  '--unwrapping-key <hex>': 'CKA_ID of the unwrapping key',
  '--mechanism <name>': {
    help: 'key wrapping mechanism',
    choices: ['rsa-oaep-sha1', 'rsa-oaep-sha256', 'aes-kw', 'aes-kwp'],
  },
  '--public-key <file>':
    'PEM public key to verify the import against; needed for a wrapped private key, or if the token has no matching public key object or certificate',
  '--narrow':
    "permanently remove an existing object's usages that exceed --purpose, if the object is modifiable",
  '--dry-run': 'with --narrow: print the changes, and neither make them nor import the key',
  '--as-is': {
    help: "accept an existing object's usages that exceed --purpose, and leave it unchanged; the broker still allows only --purpose",
    conflicts: ['narrow', 'wrapped'],
  },
  '--next': 'import as the next version of an existing key; it is self-tested, but unused until activated',
  '--if-absent': {
    help: 'succeed if this object was already imported under this name',
    conflicts: ['dryRun'],
  },
  ...KEY_CHECKS,
} as const;

type ImportFlags = FlagsOf<typeof IMPORT_OPTIONS>;

const MAX_WRAPPED_BYTES = 64 * 1024;

const HELP_GROUPS: HelpGroups = {
  'Inspect:': ['list', 'mine', 'watch', 'show', 'consumers', 'dossier', 'uses', 'unused'],
  'Create and import:': ['create', 'import', 'pool'],
  'Rotate:': ['rotate', 'rotation', 'prepare', 'confirm', 'activate', 'csr'],
  'Respond to an incident:': ['suspend', 'resume', 'compromise'],
  'Retire old versions:': ['deactivate', 'retire', 'outstanding', 'destroy', 'min-decrypt-version'],
  'Repair after a restore or a lost token:': ['bind', 'unknown', 'take-off'],
};

const ROTATION_HELP = `
When to use each rotation command:
  keys rotate                  The usual choice: you name the keys, and the broker runs the steps.
  keys rotation                A rotation has started, and you want to check, pause or roll it back.
  keys csr, keys confirm       A rotation waits for you to certify or distribute the next version.
  keys prepare, keys activate  You want to run each step yourself, as in a maintenance window.
  lastmile rotate              An incident or advisory affects many keys, such as all on one token.
`;

const SUBCOMMANDS: readonly Subcommands[] = [
  [['list'], async () => addList],
  [['mine'], async () => addMine],
  [['watch'], async () => (await import('./key-watch.ts')).addKeyWatch],
  [['show'], async () => addShow],
  [['consumers'], async () => (await import('./key-consumers.ts')).addKeyConsumers],
  [['dossier'], async () => (await import('./key-dossier.ts')).addKeyDossier],
  [['unused'], async () => (await import('./unused/command.ts')).addKeyUnused],
  [['create'], async () => addCreate],
  [['import'], async () => addImport],
  [['pool'], async () => (await import('./key-pool.ts')).addKeyPool],
  [['rotate', 'rotation'], async () => (await import('./key-rotation.ts')).addKeyRotation],
  [
    ['prepare', 'confirm', 'activate', 'suspend', 'resume', 'deactivate', 'compromise', 'uses'],
    async () => (await import('./key-lifecycle.ts')).addKeyLifecycle,
  ],
  [['retire'], async () => (await import('./key-retirement.ts')).addKeyRetirement],
  [['outstanding', 'destroy'], async () => (await import('./key-destruction.ts')).addKeyDestruction],
  [['min-decrypt-version'], async () => (await import('./min-decrypt-version.ts')).addMinDecryptVersion],
  [['csr'], async () => (await import('./key-csr.ts')).addKeyCsr],
  [['bind'], async () => (await import('./key-bind.ts')).addKeyBind],
  [['unknown'], async () => (await import('./key-unknown.ts')).addKeyUnknown],
  [['take-off'], async () => addTakeOff],
];

export async function addKeys(program: Command, context: CliContext, { typed }: Invocation): Promise<void> {
  const keys = program.command('keys').description('Manage keys and their versions.');
  await addSubcommands(keys, context, SUBCOMMANDS, typed);
  groupCommands(keys, HELP_GROUPS);
  keys.addHelpText('after', ROTATION_HELP);
}

function addList(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('list', {
    description: 'List all keys and their versions. For operators.',
    examples: ['lastmile keys list'],
    connection: CONTROL,
    run: async (client) => (await client.admin('ListKeyVersions', {})).keys,
    json(versions) {
      const current = new Set(
        [...Map.groupBy(versions, ({ key }) => key).values()].map((same) => currentVersion(same)),
      );
      // Parsed again, because a protobuf message has its own `toJSON`.
      return versions.map((one) => ({ ...JSON.parse(json(one)), current: current.has(one) }));
    },
    text: keyTable,
  });
}

function addMine(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('mine', {
    summary: 'list the keys that your workload may use',
    description: 'List the keys that a workload may use, with the allowed operations. For workloads.',
    examples: ['lastmile keys mine --as payments'],
    connection: WORKLOAD,
    run: (client) => client.listKeys(),
    text: (usable) =>
      table(
        ['KEY', 'VERSION', 'PURPOSE', 'ALGORITHMS', 'OPERATIONS'],
        usable.map((k) => [
          k.key,
          k.activeVersion,
          k.purpose,
          k.algorithms.join(','),
          k.operations.join(','),
        ]),
      ),
  });
}

function addShow(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('show', {
    description: 'Show a key, its versions and its rotation schedule. For operators.',
    arguments: { '<key>': 'key name' },
    examples: ['lastmile keys show payments/jwt'],
    connection: CONTROL,
    run: (client, { args }) => client.admin('GetKey', args),
    json: ({ versions, rotationSchedule }) =>
      versions.map((version) => ({
        ...version,
        current: version === currentVersion(versions),
        rotationSchedule,
      })),
    text({ versions, rotationSchedule }, { args }) {
      const sections = versions.map((one) => keyText(one, currentText(one, versions)));
      if (rotationSchedule) sections.push(scheduleText(args.key, rotationSchedule));
      return sections.join('\n');
    },
  });
}

function addCreate(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('create', {
    description: 'Create a non-extractable key on one or more tokens. For operators.',
    arguments: { '<key>': 'key name, such as payments/jwt' },
    options: {
      ...KEY_SETTINGS,
      ...KEY_TYPE,
      '--if-absent': 'succeed if the key exists with the same purpose, algorithms and size',
    },
    notes:
      'By default, an RSA key has 2048 bits, and a key goes on all capable tokens, except software tokens beside an HSM. A key that cannot be replicated, such as Ed25519 or ML-DSA, goes on one token.',
    examples: ['lastmile keys create orders/receipts --purpose sign --algorithm ES256'],
    connection: CONTROL,
    timeoutSeconds: KEY_GENERATION_SECONDS,
    async run(client, { args: { key }, flags }) {
      const wanted = { ...settingsOf(key, flags), tokens: flags.token, modulusBits: flags.modulusBits ?? 0 };
      const result = await (flags.ifAbsent
        ? createKeyIfAbsent(client, wanted)
        : client.admin('CreateKey', wanted));
      const { versions, log } = result;
      if (log === null)
        await write(context.stderr, `note: ${printable(key)} exists already, and is unchanged\n`);
      const [created] = versions;
      if (created !== undefined) await reportPlacement(context, created, result.soleToken);
      return { ...result, versions, log, changed: log !== null };
    },
    text: ({ versions }) => versions.map((one) => keyText(one)).join('\n'),
  });
}

function settingsOf(key: string, flags: FlagsOf<typeof KEY_TYPE & typeof KEY_CHECKS>) {
  const { purpose, algorithm: algorithms, verify = '', rawSigning = false } = flags;
  return { key, purpose, algorithms, verify, rawSigning };
}

function addImport(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('import', {
    description:
      'Import an existing or wrapped key. Binds an object that is already on a token, or unwraps a key that was wrapped for that token. The broker never sees the plaintext key. For operators.',
    arguments: { '<key>': 'name for the imported key' },
    options: IMPORT_OPTIONS,
    examples: [
      'lastmile keys import legacy/sign --purpose sign --algorithm RS256 --token a --label old-signing-key --as-is',
      'lastmile keys import legacy/sign --purpose sign --algorithm RS256 --token a --label old-signing-key --narrow --dry-run',
      'lastmile keys import legacy/mint --purpose sign --algorithm ES256 --token a --cka-id b003 --public-key public.pem',
      'lastmile keys import moved/sign --purpose sign --algorithm ES256 --token a --wrapped key.bin --unwrapping-key 01a0 --mechanism aes-kwp --public-key key.pem',
    ],
    connection: CONTROL,
    timeoutSeconds: KEY_GENERATION_SECONDS,
    prepare: async ({ args, flags, command }) => ({
      ...settingsOf(args.key, flags),
      token: flags.token,
      next: flags.next === true,
      asIs: flags.asIs === true,
      ...(await importSource(context, flags, command)),
    }),
    async run(client, { flags, prepared: request }) {
      const earlier = flags.ifAbsent ? await findImported(client, request) : undefined;
      if (flags.wrapped !== undefined && earlier?.publicKeyPem === '') {
        context.warn?.(`keeping ${request.key}: a secret key cannot be compared with ${flags.wrapped}`);
      }
      const result = earlier
        ? { version: earlier, wouldNarrow: [], log: null }
        : await client.admin('ImportKey', request);
      if (!flags.dryRun) await warnAboutImport(context, result.version);
      return result;
    },
    json: ({ version, wouldNarrow, log }, { flags }) =>
      flags.dryRun ? { wouldNarrow, log } : { version, log, changed: log !== null },
    text: ({ version, wouldNarrow }, { flags }) =>
      flags.dryRun ? dryRunText(wouldNarrow) : keyText(version),
  });
}

function dryRunText(changes: readonly string[]): string {
  const lines = changes.map((change) =>
    change === 'CKA_SENSITIVE' || change === 'CKA_EXTRACTABLE'
      ? `  ${change}: ${change === 'CKA_SENSITIVE' ? 'false -> true' : 'true -> false'}\n`
      : `  CKA_${printable(change).toUpperCase().replace('-', '_')}: true -> false\n`,
  );
  const plan =
    lines.length === 0 ? 'would change nothing.\n' : `would permanently change:\n${lines.join('')}`;
  return `--narrow ${plan}Dry run: nothing was changed or imported.\n`;
}

function addTakeOff(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('take-off', {
    description:
      "Remove a decommissioned token from its keys' replica lists. A replica is kept if it is a key's only one. Signatures that the token made still verify. For operators.",
    arguments: { '<serial>': 'serial number of the decommissioned token' },
    options: {
      '--key <name>': {
        help: 'remove the replica of this key only (repeatable); defaults to all keys',
        parse: collect,
        default: [],
      },
      ...REASON,
    },
    examples: ['lastmile keys take-off 91aa03c4f6b27e58 --reason "HSM 2 returned to its maker, ticket 4711"'],
    connection: CONTROL,
    run: (client, { args, flags }) =>
      client.admin('TakeOffReplicas', { tokenSerial: args.serial, keys: flags.key, reason: flags.reason }),
    json: ({ takenOff, kept, log }) => ({ takenOff, kept, log }),
    text: ({ takenOff, kept }) =>
      fields([
        ['removed', takenOff.join(', ') || 'none'],
        ['kept (only replica)', kept.join(', ')],
      ]),
  });
}

async function importSource(
  context: CliContext,
  flags: ImportFlags,
  asGiven: Command,
): Promise<
  Pick<ImportKeyRequest, 'ckaId' | 'label' | 'wrapped' | 'narrow' | 'narrowDryRun' | 'publicKeyPem'>
> {
  const { ckaId, label, wrapped, unwrappingKey, mechanism, narrow = false } = flags;
  if ([ckaId, label, wrapped].filter((source) => source !== undefined).length !== 1) {
    throw new CliError(EXIT.usage, 'give exactly one of --cka-id, --label and --wrapped');
  }
  if (flags.dryRun === true && !narrow) throw new CliError(EXIT.usage, '--dry-run needs --narrow');
  const publicKeyPem =
    flags.publicKey === undefined ? '' : await readPemArgument(context, flags.publicKey, MAX_WRAPPED_BYTES);
  if (wrapped === undefined) {
    rejectUnusedOptions(
      asGiven,
      ['unwrappingKey', 'mechanism'],
      'an object that is already on the token is not unwrapped',
    );
    const object = ckaId === undefined ? { label: label! } : { ckaId };
    return flags.dryRun === true
      ? { narrowDryRun: object, publicKeyPem }
      : { ...object, narrow, publicKeyPem };
  }
  rejectUnusedOptions(asGiven, ['narrow'], 'an unwrapped key gets only the usages that its purpose needs');
  if (unwrappingKey === undefined || mechanism === undefined) {
    throw new CliError(EXIT.usage, '--wrapped needs --unwrapping-key and --mechanism');
  }
  const blob = await readBinaryFile(context, wrapped, 'wrapped key', MAX_WRAPPED_BYTES);
  return { wrapped: { blob, unwrappingKey, mechanism, publicKeyPem } };
}

function keyTable(versions: readonly KeyVersion__Output[]): string {
  const byKey = Map.groupBy(versions, ({ key }) => key);
  return table(
    ['KEY', 'VERSION', 'PURPOSE', 'ALGORITHMS', 'STATE', 'REPLICAS', 'TOKENS', 'PROVENANCE', 'CURRENT'],
    versions.map((v) => [
      v.key,
      v.version,
      v.purpose,
      v.algorithms.join(','),
      stateText(v),
      `${v.replicas.filter(({ state }) => state === 'live').length}/${v.madeWith}`,
      v.replicas
        .filter(({ state }) => state !== 'taken-off')
        .toSorted((one, other) => Number(other.state === 'live') - Number(one.state === 'live'))
        .map(replicaCell)
        .join(', '),
      v.provenance,
      currentText(v, byKey.get(v.key) ?? []),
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

function holdText({ key, version, destroyAt, destroyHeld }: KeyVersion__Output): string {
  if (!destroyHeld) return '';
  if (destroyAt === '') return destroyHeld;
  return `${destroyHeld}; ${lastmile`keys resume ${key}@${version} --reason '…'`} cancels the destruction`;
}

function keyText(v: KeyVersion__Output | null | undefined, current = ''): string {
  if (!v) return '';
  const live = v.replicas.filter(({ state }) => state === 'live').length;
  const text = fields([
    ['key', v.key],
    ['version', v.version],
    ['purpose', v.purpose],
    ['algorithms', v.algorithms.join(', ')],
    ['modulus bits', modulusBits(v)],
    ['state', stateText(v)],
    ['current', current],
    ['created', v.createdAt],
    ['provenance', v.provenance],
    ['once extractable', v.onceExtractable ? 'yes: a copy may exist outside the token' : ''],
    [
      'extra usages',
      v.extraUsages.length === 0
        ? ''
        : `${v.extraUsages.join(', ')} (on the token only; the broker refuses them)`,
    ],
    ...v.replicas.map((replica) => ['replica', replicaText(replica)] as const),
    ...v.replicas.map(
      ({ token, unverifiedAttributes: names }) =>
        ['unverified', names.length === 0 ? '' : `${names.join(', ')} (omitted on ${token})`] as const,
    ),
    [
      'usable replicas',
      `${live} of the original ${v.madeWith}${live === 0 ? ': this version is unavailable' : ''}`,
    ],
    ['verify', v.verify],
    ['kid', v.kid],
    ['published at', v.publishedAt],
    ['destroy after', v.destroyPostponed ? `${v.destroyAt} (${v.destroyPostponed})` : v.destroyAt],
    ['destruction held', holdText(v)],
    ['encryptions', v.encryptionsReserved === 0 ? '' : `${v.encryptionsReserved} of 4294967296 reserved`],
    [
      'min decrypt version',
      `${v.minDecryptVersion || ''}${v.version < v.minDecryptVersion ? ': this version cannot decrypt' : ''}`,
    ],
    ['decrypt only', v.decryptOnly ? 'yes' : ''],
    ['raw signing', v.rawSigning ? 'yes, as well as typed signing' : ''],
    ['raw signing', v.typedOnly ? 'never: the key has made a typed signature' : ''],
  ]);
  if (v.publicKeys < 2) return v.publicKeyPem === '' ? text : `${text}${pemText(v.publicKeyPem)}`;
  return `${text}\nEach token signs with a different key. Verifiers need all ${v.publicKeys}:\n${v.replicas
    .map(({ token, serial, kid, publicKeyPem }) => {
      const name = printable(token === '' ? `serial ${serial}` : token);
      return `\n${name}, kid ${printable(kid)}:\n${pemText(publicKeyPem)}`;
    })
    .join('')}`;
}

/** Replaces characters other than printable ASCII and newlines, which valid PEM never contains. */
function modulusBits({ algorithms, publicKeyPem }: KeyVersion__Output): number | '' {
  if (publicKeyPem === '' || !algorithms.some((name) => /^(RS|PS)/.test(name))) return '';
  return createPublicKey(publicKeyPem).asymmetricKeyDetails?.modulusLength ?? '';
}

function pemText(pem: string): string {
  return `${pem.replace(/[^\n -~]/g, '?').trimEnd()}\n`;
}

function stateText({ state, rolledBack, retired }: KeyVersion__Output): string {
  if (retired) return `${state} (retired)`;
  return rolledBack ? `${state} (rolled back)` : state;
}
