/** Defines `lastmile keys pool`, which fills key pools and shows who has claimed their keys. */

import { isUtf8 } from 'node:buffer';
import type { Command } from 'commander';
import { canonicalAlgorithmName, usesRsaKey } from '../../../../hsm-adapters/algorithms.ts';
import { isKeyName, isReservedKeyName } from '../../../../policy/names/key-name.ts';
import {
  POOL_KEY_TYPES,
  parsePoolKeyName,
  poolKeyName,
  poolKeyType,
} from '../../../../policy/names/pool-key-name.ts';
import { KEY_GENERATION_SECONDS } from '../../../base/methods.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { PoolKeyStatus__Output } from '../../../proto/gen/lastmile/v1/PoolKeyStatus.ts';
import { collect, positiveInteger } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { table, write } from '../../shared/output.ts';
import { createKeyIfAbsent } from './create-if-absent.ts';
import { reportPlacement } from './key-settings.ts';

const DEFAULT_SIZE = 8;
/** Guards a token's memory against a typing mistake. */
const MAX_SIZE = 1000;

const FILL_OPTIONS = {
  '--algorithm <name>': {
    help: 'JOSE algorithm name (repeatable for RSA keys)',
    parse: collect,
    default: [],
    required: true,
  },
  '--size <n>': { help: 'number of unused keys to have', parse: positiveInteger, default: DEFAULT_SIZE },
  '--modulus-bits <n>': { help: 'RSA key size: 2048 (default), 3072 or 4096', parse: positiveInteger },
  '--token <name>': {
    help: 'token to create them on (repeatable); at most one for Ed25519',
    parse: collect,
    default: [],
  },
} as const;

type FillFlags = FlagsOf<typeof FILL_OPTIONS>;

/** What `fill` tops up. */
interface Wanted {
  readonly pool: string;
  readonly type: string;
  readonly size: number;
  readonly algorithms: string[];
  readonly modulusBits: number;
  readonly tokens: string[];
}

export function addKeyPool(keys: Command, context: CliContext): void {
  const pool = keys.command('pool').description('Manage pools of keys for programs that generate their own.');
  addFill(pool, context);
  addList(pool, context);
}

function addFill(parent: Command, context: CliContext): void {
  commandsOf(parent, context)('fill', {
    summary: 'top up a pool with unused keys',
    description:
      'Create signing keys until a pool has enough unused ones. Idempotent. A workload claims them under a rule with `claim-key`. For operators.',
    arguments: { '<pool>': 'name prefix, such as dns/keys' },
    options: FILL_OPTIONS,
    examples: ['lastmile keys pool fill dns/keys --algorithm ES256 --size 4'],
    connection: CONTROL,
    timeoutSeconds: KEY_GENERATION_SECONDS,
    prepare: ({ args, flags }) => wantedBy(args.pool, flags),
    run: (client, { flags, prepared }) =>
      fill(context, client, prepared, async (position) => {
        if (context.stderr.isTTY === true) context.onProgress?.(position);
        else if (flags.json !== true) await write(context.stderr, `generating key ${position}\n`);
      }),
    json: (result, { prepared: { pool } }) => ({ pool, ...result, changed: result.created.length > 0 }),
    text: ({ unused, created }, { prepared: { pool, type } }) =>
      `${pool} has ${unused} unused ${type} keys (${created.length} new)\n`,
  });
}

function wantedBy(given: string, flags: FillFlags): Wanted {
  const pool = given.replace(/\/$/, '');
  const { size } = flags;
  const algorithms = flags.algorithm.map(canonicalAlgorithmName);
  const [first = ''] = algorithms;
  const modulusBits = flags.modulusBits ?? (usesRsaKey(first) ? 2048 : 0);
  const type = poolKeyType(first, modulusBits);
  if (type === undefined) {
    throw new CliError(EXIT.usage, `check --algorithm and --modulus-bits: ${POOL_KEY_TYPES}`);
  }
  const name = poolKeyName({ pool, type, number: 1 });
  if (!isKeyName(name) || isReservedKeyName(name)) {
    throw new CliError(
      EXIT.usage,
      `a pool needs a key name of at most 108 characters outside lastmile/, such as dns/keys, not ${JSON.stringify(given)}`,
    );
  }
  if (size > MAX_SIZE) throw new CliError(EXIT.usage, `--size must be at most ${MAX_SIZE}`);
  return { pool, type, size, algorithms, modulusBits, tokens: [...flags.token] };
}

/** Names are consecutive, so a run that follows an approval, or runs beside another, asks for the same key. */
async function fill(
  context: CliContext,
  client: ControlClient,
  wanted: Wanted,
  onKey: (position: string) => Promise<void>,
): Promise<{ unused: number; created: string[] }> {
  const { pool, type, size, algorithms, modulusBits, tokens } = wanted;
  const { keys, poolKeys } = await client.admin('ListKeyVersions', {});
  const suitable = new Set(
    keys.filter((one) => algorithms.every((name) => one.algorithms.includes(name))).map(({ key }) => key),
  );
  let unused = 0;
  let number = 0;
  for (const { key, state } of poolKeys) {
    const name = parsePoolKeyName(key);
    if (name?.pool !== pool || name.type !== type) continue;
    number = Math.max(number, name.number);
    if (state === 'unclaimed' && suitable.has(key)) unused++;
  }
  const created: string[] = [];
  while (unused < size) {
    await onKey(`${unused + 1} of ${size}`);
    const key = poolKeyName({ pool, type, number: ++number });
    const request = { key, purpose: 'sign', algorithms, modulusBits, tokens };
    const result = await createKeyIfAbsent(client, request).catch(unlessNameOnTokens);
    if (result === undefined) continue;
    unused++;
    requireOnePublicKey(key, result.versions);
    if (created.length === 0) await reportPlacement(context, { key, version: 1 }, result.soleToken);
    if (result.created) created.push(key);
  }
  return { unused, created };
}

function requireOnePublicKey(key: string, versions: readonly { readonly publicKeys: number }[]): void {
  if (versions.some(({ publicKeys }) => publicKeys > 1)) {
    throw new CliError(EXIT.failed, `${key} is a different key on each token, so it cannot be claimed`, {
      advice: 'select one token with --token, or use an algorithm that the tokens can replicate',
    });
  }
}

/** A key that a restore has lost keeps its name. @throws any other error */
function unlessNameOnTokens(error: unknown): undefined {
  if (Object(error).metadata?.['name_on_tokens'] === undefined) throw error;
  return undefined;
}

function addList(parent: Command, context: CliContext): void {
  commandsOf(parent, context)('list', {
    summary: 'list pool keys and their claims',
    description: "List pool keys, with each claim's workload and the program's ID and label. For operators.",
    arguments: { '[pool]': 'name prefix; defaults to all pools' },
    examples: ['lastmile keys pool list'],
    connection: CONTROL,
    async run(client, { args: { pool } }) {
      const { poolKeys } = await client.admin('ListKeyVersions', {});
      const prefix = pool === undefined ? '' : pool.replace(/\/?$/, '/');
      return poolKeys.filter(({ key }) => key.startsWith(prefix));
    },
    text: claimTable,
  });
}

function claimTable(keys: readonly PoolKeyStatus__Output[]): string {
  return table(
    ['KEY', 'STATE', 'WORKLOAD', 'ID', 'LABEL'],
    keys.map(({ key, state, workload, id, label }) => [key, state, workload, id, labelText(label)]),
  );
}

function labelText(hex: string): string {
  const bytes = Buffer.from(hex, 'hex');
  return isUtf8(bytes) ? bytes.toString() : `0x${hex}`;
}
