/** Defines `lastmile tokens readmit`, which returns a token and its keys to service. Every step is idempotent. */

import { setTimeout as pause } from 'node:timers/promises';
import type { Command } from 'commander';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { KEY_GENERATION_SECONDS } from '../../../base/methods.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { GetReadmissionResponse__Output as Readmission } from '../../../proto/gen/lastmile/v1/GetReadmissionResponse.ts';
import type { PossibleCopy__Output as Copy } from '../../../proto/gen/lastmile/v1/PossibleCopy.ts';
import { delay } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import { confirm } from '../../shared/confirm.ts';
import type { CliContext } from '../../shared/context.ts';
import { logKeyFor } from '../../shared/log-key-name.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printable, write } from '../../shared/output.ts';
import { type FailedKey, failedKey } from './failed-key.ts';
import { type Outcome, outcomeLines, unreplacedKeys } from './readmission-report.ts';

const OPTIONS = {
  ...REASON,
  '--accept <serial/firmware/mode>':
    'allow the PIN to be sent to this device, as printed by a run without this option',
  '--no-replace': 'only self-test and bind keys; do not end the drain or rotate keys',
  '--overlap <duration>': {
    help: 'time between creating a new version and activating it, such as 15m or 8h (default: as for `keys rotate`); at least maxAge for a published key',
    parse: delay,
  },
  '--keep <duration>': {
    help: 'how long the previous version stays active for requests that pin it',
    parse: delay,
  },
  '--no-wait': 'activate new versions after the overlap even if workloads have not fetched them',
} as const;

interface Run {
  readonly context: CliContext;
  readonly client: ControlClient;
  readonly token: string;
  readonly flags: FlagsOf<typeof OPTIONS>;
}

const POLL_MS = 200;
/** How long a token may stay down before the command fails. It exceeds the broker's reconnect interval. */
const DOWN_MS = 10_000;
/** Five minutes at the default `--timeout`. A self-test queues behind the token's other work. */
const MAX_TRIES = 60;

export function addReadmit(tokens: Command, context: CliContext): void {
  commandsOf(tokens, context)('readmit', {
    description:
      "Return a token to service after maintenance, replacement or cloning. Compares its serial number, firmware and mode with the recorded values, and asks before sending the PIN to a device that differs. It then self-tests the token's keys, binds restored or cloned keys, ends the drain, and rotates the keys that the token has lost. It is safe to run again at any point.",
    arguments: { '<token>': 'token name from lastmile.yaml' },
    options: OPTIONS,
    examples: ["lastmile tokens readmit b --overlap 1h --reason 'firmware updated, ticket 4711'"],
    connection: CONTROL,
    async run(client, { args: { token }, flags }) {
      const outcome = await readmit({ context, client, token, flags });
      return { outcome, logKey: await logKeyFor(client, outcome.missing) };
    },
    json: ({ outcome }) => outcome,
    text: ({ outcome, logKey }, { context }) =>
      outcomeLines(context, outcome, logKey).map((line) => `${printable(line)}\n`),
    verdict({ outcome, logKey }, { args: { token }, flags }) {
      if (outcome.failed.length > 0 || (flags.replace && unreplacedKeys(outcome, logKey).length > 0)) {
        throw new CliError(EXIT.failed, `not all keys of token ${printable(token)} were restored`, {
          advice: 'fix the problems listed above, then run the same command again',
        });
      }
    },
  });
}

async function readmit(run: Run): Promise<Outcome> {
  const { context, client, token, flags } = run;
  const { reason, overlap, keep } = flags;
  const [bound, refused, replaced]: [string[], string[], string[]] = [[], [], []];
  const failed: FailedKey[] = [];
  const { missing } = await logIn(run);
  for (const { key, version } of [...missing, ...(await findCopies(run, refused))]) {
    const error = await tryStep(run, () => client.admin('BindKeyVersion', { key, version, token, reason }));
    if (error === undefined) bound.push(`${key}@${version}`);
    else if (error.reason !== 'KEY_UNUSABLE') failed.push(failedKey(key, error));
    else if (error.metadata['found'] !== 'nothing') refused.push(error.message);
  }
  if (flags.replace) {
    const { state, toReplace } = await waitUntilSettled(run);
    if (state === 'draining') await client.admin('UndrainToken', { token, reason });
    // Do not replace a key whose binding failed. It may still be on the token, or its binding may be awaiting approval.
    const keys = toReplace.filter((key) => !failed.some((one) => one.key === key));
    if (keys.length > 0) await write(context.stderr, `keys to rotate: ${keys.length}\n`);
    const terms = {
      ...(overlap === undefined ? {} : { overlapSeconds: overlap }),
      ...(keep === undefined ? {} : { keepSeconds: keep }),
      noWait: !flags.wait,
    };
    for (const key of keys) {
      const error = await tryStep(run, () =>
        client.admin(
          'ReplenishKey',
          { key, reason, ...terms },
          { deadlineMs: KEY_GENERATION_SECONDS * 1000 },
        ),
      );
      if (error === undefined) replaced.push(key);
      else failed.push(failedKey(key, error));
    }
  }
  // List rotations first. Otherwise one that ends between the two calls would leave its key reported as missing.
  const { rotations } = await client.admin('ListRotations', {});
  return { token, ...(await waitUntilSettled(run)), bound, refused, replaced, failed, rotations };
}

/** Searches the token for copies of other tokens' keys. Adds to `refused` why any must stay unbound. */
async function findCopies({ client, token }: Run, refused: string[]): Promise<readonly Copy[]> {
  const copies: Copy[] = [];
  let cursor = 0;
  try {
    do {
      const page = await client.admin('GetReadmission', { token, findCopies: true, cursor });
      copies.push(...page.copies);
      cursor = page.cursor;
    } while (cursor !== 0);
  } catch (error) {
    if (!(error instanceof LastmileError)) throw error;
    // A token that cannot be searched still gets its own keys back.
    refused.push(
      `the search for cloned keys is incomplete: ${error.message}; repeat this command, or use ${commandName('keys bind')}`,
    );
  }
  for (const { key, version, obstacle } of copies) {
    if (obstacle !== '') refused.push(`${key}@${version} is not bound: ${obstacle}`);
  }
  return copies.filter(({ obstacle }) => obstacle === '');
}

/** Makes the broker reread the device's identity, and asks the user to accept a change. @throws CliError */
async function logIn(run: Run): Promise<Readmission> {
  const { context, client, token, flags } = run;
  const ask = async (accept: string): Promise<Readmission> => {
    await client
      .admin('ReadmitToken', { token, reason: flags.reason, accept })
      .catch(async (error: unknown) => {
        if (!(error instanceof LastmileError) || error.reason !== 'DEADLINE_EXCEEDED') throw error;
        // Self-tests can outlast the deadline. If none is running, the broker may never have started the request.
        const { state, proving } = await client.admin('GetReadmission', { token });
        if (state !== 'starting' && !proving) throw error;
      });
    return waitUntilSettled(run, accept === '');
  };
  const { known, found, needsAcceptance } = await ask('');
  const advice = printable(`if this is the device that you installed, add --accept ${found}`);
  if (needsAcceptance) {
    const lines = [
      `token ${token} has changed, so the PIN was not sent (serial/firmware/mode):`,
      `  expected  ${known}`,
      `  found     ${found}`,
    ];
    await write(context.stderr, lines.map((line) => `${printable(line)}\n`).join(''));
    const isAgreed = flags.accept !== undefined;
    await confirm(context, { isAgreed, question: 'Send it the PIN?', otherwise: 'not readmitted', advice });
  }
  const now = await (needsAcceptance ? ask(flags.accept ?? found) : waitUntilSettled(run));
  if (flags.accept !== undefined && flags.accept !== now.found)
    throw new CliError(EXIT.failed, printable(`token ${token} is ${now.found}, not ${flags.accept}`));
  return now;
}

/** Waits for the self-tests or, with `mayDiffer`, until acceptance is needed. Throws if the token is blocked or down. */
async function waitUntilSettled({ client, token }: Run, mayDiffer = false): Promise<Readmission> {
  for (const since = performance.now(); ; await pause(POLL_MS)) {
    const now = await client.admin('GetReadmission', { token });
    const { state } = now;
    if (mayDiffer && now.needsAcceptance) return now;
    if (
      state === 'blocked' ||
      state === 'sealed' ||
      (state === 'down' && performance.now() - since > DOWN_MS)
    )
      throw unavailableError(token, now);
    if (state !== 'starting' && state !== 'down' && !now.proving) return now;
  }
}

function unavailableError(token: string, { state, advice }: Readmission): CliError {
  return new CliError(EXIT.failed, printable(`token ${token} is ${state}: ${advice}`), {
    advice: `${lastmile`tokens status ${token}`} shows more`,
  });
}

/**
 * Returns the broker's error for one key. Retries timeouts, because a token operation can outlast the deadline.
 * @throws if the broker or the token is unavailable, which would fail every other key too
 */
async function tryStep(run: Run, step: () => Promise<unknown>): Promise<LastmileError | undefined> {
  for (let tries = 1; ; tries++) {
    try {
      await step();
      return undefined;
    } catch (error) {
      if (!(error instanceof LastmileError)) throw error;
      if (error.reason !== 'KEY_UNUSABLE') await waitUntilSettled(run);
      if (error.reason !== 'DEADLINE_EXCEEDED' || tries === MAX_TRIES) return error;
    }
  }
}
