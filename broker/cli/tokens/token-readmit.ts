/** Defines `lastmile tokens readmit`, which returns a token and its keys to service. Every step is idempotent. */

import { setTimeout as pause } from 'node:timers/promises';
import type { Command } from 'commander';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { GetReadmissionResponse__Output as Readmission } from '../../proto/gen/lastmile/v1/GetReadmissionResponse.ts';
import { delay } from '../input/arguments.ts';
import { confirm } from '../shared/confirm.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { json, printable, write } from '../shared/output.ts';
import { type Outcome, outcomeLines, shortKeys } from './readmission-report.ts';

interface ReadmitFlags extends ConnectionFlags {
  readonly reason: string;
  readonly accept?: string;
  readonly overlap?: number;
  readonly keep?: number;
  readonly wait: boolean;
  readonly replace: boolean;
}

interface Run {
  readonly context: CliContext;
  readonly client: ControlClient;
  readonly token: string;
  readonly flags: ReadmitFlags;
}

const LOOK_AGAIN_MS = 200;
/** How long a token may stay down before the command fails. It exceeds the broker's reconnect interval. */
const DOWN_MS = 10_000;
/** Five minutes at the default `--timeout`. Key generation queues behind the work of all earlier rotations. */
const MAX_TRIES = 60;

export function addReadmit(tokens: Command, context: CliContext): void {
  const command = tokens
    .command('readmit')
    .description(
      'Brings a token back after maintenance or an exchange. Compares serial, firmware and mode with what they were, and asks before a device that differs gets the PIN. Then proves its keys, binds what a restore has brought, ends its drain, and rotates the keys that it has lost. Can be run again at any point.',
    )
    .argument('<token>', 'its name in lastmile.yaml')
    .requiredOption('--reason <text>', 'goes into the log')
    .option(
      '--accept <serial/firmware/mode>',
      'the device that may get the PIN, as a run without this option shows it',
    )
    .option('--no-replace', 'stop after proving and binding: end no drain, rotate nothing')
    .option(
      '--overlap <duration>',
      'between the making of a new version and its use, as 15m or 8h; default as for any rotation; a published key gets at least its maxAge',
      delay,
    )
    .option('--keep <duration>', 'how long the version before stays active for who names it', delay)
    .option('--no-wait', 'use new versions after the overlap, whoever does not know them')
    .addHelpText(
      'after',
      "\nExample:\n  lastmile tokens readmit b --overlap 1h --reason 'firmware updated, ticket 4711'\n",
    )
    .action(async (token: string, flags: ReadmitFlags) => {
      const outcome = await atControl(context, flags, (client) => readmit({ context, client, token, flags }));
      const lines = outcomeLines(outcome).map((line) => `${printable(line)}\n`);
      await write(context.stdout, flags.json === true ? json(outcome) : lines.join(''));
      if (outcome.failed.length > 0 || (flags.replace && shortKeys(outcome).length > 0))
        throw new CliError(EXIT.failed, `not every key of token ${printable(token)} is brought back`, {
          advice: 'see to what is named above, and run the same command again',
        });
    });
  withConnection(command, context);
}

async function readmit(run: Run): Promise<Outcome> {
  const { context, client, token, flags } = run;
  const { reason, overlap, keep } = flags;
  const [bound, refused, replaced]: [string[], string[], string[]] = [[], [], []];
  const failed: { key: string; why: string }[] = [];
  for (const { key, version } of (await logIn(run)).missing) {
    const error = await refusalOf(run, () => client.admin('BindKeyVersion', { key, version, token, reason }));
    if (error === undefined) bound.push(`${key}@${version}`);
    else if (error.reason !== 'KEY_UNUSABLE') failed.push({ key, why: error.message });
    else if (error.metadata['found'] !== 'nothing') refused.push(error.message);
  }
  if (flags.replace) {
    const { state, toReplace } = await settled(run);
    if (state === 'draining') await client.admin('UndrainToken', { token, reason });
    // Do not replace a key whose binding failed. It may still be on the token, or its binding may be awaiting approval.
    const keys = toReplace.filter((key) => !failed.some((one) => one.key === key));
    if (keys.length > 0) await write(context.stderr, `keys that get a new version: ${keys.length}\n`);
    const terms = {
      ...(overlap === undefined ? {} : { overlapSeconds: overlap }),
      ...(keep === undefined ? {} : { keepSeconds: keep }),
      noWait: !flags.wait,
    };
    for (const key of keys) {
      const error = await refusalOf(run, () => client.admin('ReplenishKey', { key, reason, ...terms }));
      if (error === undefined) replaced.push(key);
      else failed.push({ key, why: error.message });
    }
  }
  // List rotations first. In the other order, one that ends between the two calls would leave its key reported as
  // missing.
  const { rotations } = await client.admin('ListRotations', {});
  return { token, ...(await settled(run)), bound, refused, replaced, failed, rotations };
}

/**
 * Makes the broker re-read the device's identity, and asks the user to accept it if it changed.
 *
 * @throws CliError if the broker does not log in to the token
 */
async function logIn(run: Run): Promise<Readmission> {
  const { context, client, token, flags } = run;
  const ask = async (accept: string): Promise<Readmission> => {
    await client
      .admin('ReadmitToken', { token, reason: flags.reason, accept })
      .catch(async (error: unknown) => {
        if (!(error instanceof LastmileError) || error.reason !== 'DEADLINE_EXCEEDED') throw error;
        // Self-tests of many keys can outlast the deadline. If none is running, the broker may never have started the
        // request.
        const { state, proving } = await client.admin('GetReadmission', { token });
        if (state !== 'starting' && !proving) throw error;
      });
    return settled(run, accept === '');
  };
  const { known, found, needsAcceptance } = await ask('');
  const advice = printable(`if it is the device that you have put there, add --accept ${found}`);
  if (needsAcceptance) {
    const lines = [
      `token ${token} has changed, and has not been sent the PIN (serial/firmware/mode):`,
      `  it was  ${known}`,
      `  it is   ${found}`,
    ];
    await write(context.stderr, lines.map((line) => `${printable(line)}\n`).join(''));
    const isAgreed = flags.accept !== undefined;
    await confirm(context, { isAgreed, question: 'Send it the PIN?', otherwise: 'not readmitted', advice });
  }
  const now = await (needsAcceptance ? ask(flags.accept ?? found) : settled(run));
  if (flags.accept !== undefined && flags.accept !== now.found)
    throw new CliError(EXIT.failed, printable(`token ${token} is ${now.found}, not ${flags.accept}`));
  return now;
}

/**
 * Waits until the token has finished its self-tests or, if `mayDiffer` is true, until it needs acceptance.
 *
 * @throws CliError if the token is blocked for another reason, or stays down
 */
async function settled({ client, token }: Run, mayDiffer = false): Promise<Readmission> {
  for (const since = performance.now(); ; await pause(LOOK_AGAIN_MS)) {
    const now = await client.admin('GetReadmission', { token });
    const { state } = now;
    if (mayDiffer && now.needsAcceptance) return now;
    if (state === 'blocked' || (state === 'down' && performance.now() - since > DOWN_MS))
      throw notBack(token, now);
    if (state !== 'starting' && state !== 'down' && !now.proving) return now;
  }
}

function notBack(token: string, { state, advice }: Readmission): CliError {
  return new CliError(EXIT.failed, printable(`token ${token} is ${state}: ${advice}`), {
    advice: `${lastmile`tokens status ${token}`} shows more`,
  });
}

/**
 * Runs one step for one key, and returns the broker's error, or undefined on success. Retries after a timeout, because
 * a token operation can outlast the request deadline.
 *
 * @throws if the broker or the token is unavailable, which would fail every other key too
 */
async function refusalOf(run: Run, step: () => Promise<unknown>): Promise<LastmileError | undefined> {
  for (let tries = 1; ; tries++) {
    try {
      await step();
      return undefined;
    } catch (error) {
      if (!(error instanceof LastmileError)) throw error;
      if (error.reason !== 'KEY_UNUSABLE') await settled(run);
      if (error.reason !== 'DEADLINE_EXCEEDED' || tries === MAX_TRIES) return error;
    }
  }
}
