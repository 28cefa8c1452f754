/** Defines `lastmile tokens move`, which rotates a token's keys onto another token. It continues wherever it stopped. */

import type { Command } from 'commander';
import { isLogKeyName } from '../../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../../policy/names/pool-key-name.ts';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { KEY_GENERATION_SECONDS } from '../../../base/methods.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { currentVersion } from '../../../keys/current-version.ts';
import { type KeyState, stateNeedsToken } from '../../../keys/key-state.ts';
import type { KeyVersion__Output as Version } from '../../../proto/gen/lastmile/v1/KeyVersion.ts';
import type { Rotation__Output as Rotation } from '../../../proto/gen/lastmile/v1/Rotation.ts';
import { delay } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printable } from '../../shared/output.ts';
import { type FailedKey, failedKey, failureLines } from './failed-key.ts';
import { lineFormatter, REPLACE_POOL_KEYS } from './readmission-report.ts';

const GENERATING = { deadlineMs: KEY_GENERATION_SECONDS * 1000 };

const OPTIONS = {
  '--to <token>': { help: 'name of the token that takes over', required: true },
  ...REASON,
  '--overlap <duration>': {
    help: 'time between creating a new version and activating it, such as 15m or 8h (default: as for `keys rotate`)',
    parse: delay,
  },
  '--keep <duration>': {
    help: 'how long the previous version stays active for requests that pin it',
    parse: delay,
  },
  '--no-wait': 'activate new versions after the overlap even if workloads have not fetched them',
} as const;

interface Move extends FlagsOf<typeof OPTIONS> {
  readonly client: ControlClient;
  readonly from: string;
}

interface Outcome {
  /** The keys whose rotation this run has started. */
  readonly rotated: readonly string[];
  readonly failed: readonly FailedKey[];
  /** The versions that need a token, and are on the old token but not on the new one. */
  readonly remaining: readonly { readonly key: string; readonly version: number; readonly advice: string }[];
}

export function addMove(tokens: Command, context: CliContext): void {
  commandsOf(tokens, context)('move', {
    description:
      "Rotate a token's keys, including the log key, onto another token. Each key gets a new version, and keeps its other tokens. Keys that are already on both tokens are skipped. Lists the versions that still need the old token, and the next step for each. It is safe to run again at any point.",
    arguments: { '<token>': 'name of the token to retire' },
    options: OPTIONS,
    examples: ["lastmile tokens move a --to b --overlap 1d --keep 7d --reason 'a is retired, ticket 4711'"],
    connection: CONTROL,
    prepare({ args, flags }) {
      if (args.token === flags.to) throw new CliError(EXIT.usage, '--to must name another token');
    },
    run: (client, { args, flags }) => moveKeys({ ...flags, client, from: args.token }),
    text: (outcome, { args, context }) =>
      outcomeLines(context, args.token, outcome).map((line) => `${printable(line)}\n`),
    verdict(outcome, { args: { token: from } }) {
      if (outcome.failed.length === 0) return;
      throw new CliError(EXIT.failed, `not all keys of token ${printable(from)} were rotated`, {
        advice: 'fix the problems listed above, then run the same command again',
      });
    },
  });
}

async function moveKeys(move: Move): Promise<Outcome> {
  await requireKnownTokens(move);
  const rotated: string[] = [];
  const failed: FailedKey[] = [];
  const before = await readKeys(move);
  for (const [key, versions] of Map.groupBy(before.versions, (version) => version.key)) {
    try {
      if (await rotateIfNeeded(move, versions, before.logKey, before.rotations.get(key))) rotated.push(key);
    } catch (error) {
      if (!(error instanceof LastmileError || error instanceof CliError)) throw error;
      failed.push(failedKey(key, error));
    }
  }
  const { versions, rotations } = await readKeys(move);
  const hasFailed = new Set(failed.map(({ key }) => key));
  const remaining = versions
    .filter((one) => one.rolledBack || stateNeedsToken(stateOf(one), one.purpose))
    .filter((one) => isLeftBehind(move, one))
    .map((one) => ({
      key: one.key,
      version: one.version,
      advice: hasFailed.has(one.key)
        ? 'their rotation has not started'
        : nextStep(one, rotations.get(one.key)),
    }));
  return { rotated, failed, remaining };
}

/** Otherwise a misspelt token would seem to have no keys left. */
async function requireKnownTokens({ client, from, to }: Move): Promise<void> {
  const { tokens } = await client.admin('ListTokens', {});
  const unknown = [from, to].find((wanted) => !tokens.some(({ name }) => name === wanted));
  if (unknown === undefined) return;
  throw new CliError(EXIT.failed, `there is no token ${printable(unknown)}`, {
    advice: `${lastmile`tokens list`} shows their names`,
  });
}

async function readKeys({ client }: Move) {
  // List rotations first. Otherwise one that ends between the two calls would be started again.
  const { rotations } = await client.admin('ListRotations', {});
  const { keys, logKey } = await client.admin('ListKeyVersions', {});
  return { versions: keys, logKey, rotations: new Map(rotations.map((one) => [one.key, one])) };
}

/** Returns true if it started a rotation. The broker applies the roles and approvals of each step. */
async function rotateIfNeeded(
  move: Move,
  versions: readonly Version[],
  logKey: string,
  rotation?: Rotation,
): Promise<boolean> {
  const { client, from, to, reason, overlap, keep } = move;
  const active = currentVersion(versions);
  if (active === undefined || !isLeftBehind(move, active)) return false;
  const { key } = active;
  if (isPoolKeyName(key)) return false;
  const prepared = versions.findLast((one) => stateOf(one) === 'pre-activation');
  if (prepared !== undefined && isLeftBehind(move, prepared)) {
    throw new CliError(
      EXIT.failed,
      `its next version is on ${from}: finish or roll back that rotation first`,
    );
  }
  if (prepared !== undefined && prepared.version === rotation?.version) return false;
  const terms = { reason, noWait: !move.wait, ...(overlap !== undefined && { overlapSeconds: overlap }) };
  // A broker that names no log key has no renewal CA.
  if (isLogKeyName(key, logKey || key)) {
    await client.admin('RotateLogKey', { ...terms, token: to }, GENERATING);
    return true;
  }
  if (prepared === undefined) {
    const others = active.tokens.filter((name) => name !== from && name !== to);
    await client.admin('PrepareKeyVersion', { key, tokens: [...others, to], reason }, GENERATING);
  }
  await client.admin(
    'RotateKey',
    { ...terms, key, ...(keep !== undefined && { keepSeconds: keep }) },
    GENERATING,
  );
  return true;
}

function isLeftBehind({ from, to }: Move, { replicas }: Version): boolean {
  if (!replicas.some(({ token }) => token === from)) return false;
  return !replicas.some(({ token, state }) => token === to && state !== 'unusable');
}

/** Drops the suffix of a frozen key. */
function stateOf({ state }: Version): KeyState {
  return state.split(',')[0] as KeyState;
}

function nextStep(version: Version, rotation: Rotation | undefined): string {
  if (isPoolKeyName(version.key)) return REPLACE_POOL_KEYS;
  if (rotation !== undefined) return `wait for their rotations, which ${lastmile`keys rotation list`} shows`;
  const state = stateOf(version);
  if (state === 'suspended') return 'they are suspended: resume or deactivate them, and repeat this command';
  if (state === 'active' || state === 'pre-activation') {
    return `run ${commandName('keys deactivate')} once no request pins them`;
  }
  if (version.purpose === 'encrypt') {
    return `run ${commandName('re-encrypt')} on their data, then ${commandName('keys destroy')}`;
  }
  return `run ${commandName('keys destroy')} once nobody verifies with them`;
}

function outcomeLines(
  context: CliContext,
  from: string,
  { rotated, failed, remaining }: Outcome,
): readonly string[] {
  const line = lineFormatter(context);
  return [
    ...line('rotated', rotated),
    ...failed.flatMap(failureLines),
    ...[...Map.groupBy(remaining, ({ advice }) => advice)].flatMap(([advice, versions]) =>
      line(
        `still on ${from}`,
        versions.map(({ key, version }) => `${key}@${version}`),
        advice,
      ),
    ),
    ...(remaining.length === 0 ? [`no key version needs token ${from} any more`] : []),
  ];
}
