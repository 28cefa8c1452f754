/** Defines `lastmile tokens change-pin`, `hold`, `release` and `swap-module`. */

import { setTimeout as pause } from 'node:timers/promises';
import type { Command } from 'commander';
import { lastmile, lastmileLine } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { TokenChange__Output } from '../../../proto/gen/lastmile/v1/TokenChange.ts';
import { delay, positiveInteger } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME, type Outcomes } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import { confirm } from '../../shared/confirm.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { printable } from '../../shared/output.ts';
import type { PinFileOutcome } from './pin-file/change.ts';

const TOKENS = { '<token...>': 'token names from lastmile.yaml, or serial numbers' };

const POLL_MS = 100;

/** The parser of lastmile.yaml is slow to load. */
const changePinFile = lazy(async () => (await import('./pin-file/change.ts')).changePinFile);

export function addTokenChanges(tokens: Command, context: CliContext): void {
  const add = commandsOf(tokens, context);
  add('change-pin', {
    description:
      "Change a token's PIN. The new PIN is in --new-pin-file, or else in the token's `next_pin` from lastmile.yaml. The token's worker is replaced, and the token keeps serving throughout.",
    arguments: TOKENS,
    options: {
      ...REASON,
      '--new-pin-file <file>':
        "file with the new PIN of one token, or - for standard input; also updates the broker's PIN file, so run it on a standalone broker's host",
      '--stranded <number>': {
        help: 'with --new-pin-file, for a token that must be drained: confirm that this many keys have no serving token meanwhile',
        parse: positiveInteger,
      },
      '--others-hold':
        'confirm without a prompt that every other broker that uses this PIN has its logins on hold; in a cluster, proceed without unresponsive brokers',
    },
    examples: [
      'lastmile tokens change-pin a --new-pin-file new.pin --reason "yearly change"',
      'lastmile tokens change-pin a b --others-hold --reason "an administrator has left"',
    ],
    notes:
      'Keep your own copy of the new PIN, because backups omit it. After an interruption, repeat a command that has --new-pin-file. Without that option, the broker completes the change.',
    connection: CONTROL,
    prepare({ args, flags: { newPinFile, stranded } }) {
      if (newPinFile !== undefined && args.token.length > 1) {
        throw new CliError(EXIT.usage, '--new-pin-file takes one token: run the command once for each');
      }
      if (newPinFile === undefined && stranded !== undefined) {
        throw new CliError(EXIT.usage, '--stranded needs --new-pin-file');
      }
    },
    run(client, input): Promise<Outcomes<TokenChange__Output>> {
      const { newPinFile, reason, othersHold } = input.flags;
      if (newPinFile === undefined) {
        return changeEach(input, input.args.token, {
          change: (token) => changePin(context, client, token, reason, othersHold),
          line: changedLines,
        });
      }
      return changeEach(input, input.args.token, {
        change: (token) => changePinFile(input.context, client, token, { ...input.flags, newPinFile }),
        line: pinFileLines,
      });
    },
    json: EACH_OUTCOME.json,
    verdict(outcomes) {
      EACH_OUTCOME.verdict(outcomes);
      if (outcomes.changed.every(({ othersBehind }) => othersBehind.length === 0)) return;
      throw new CliError(EXIT.incomplete, 'not every broker has switched to the new PIN yet');
    },
  });
  add('hold', {
    description:
      'Put logins to a token on hold while its PIN is changed elsewhere. The hold survives restarts. Workers that are already logged in keep serving.',
    arguments: TOKENS,
    options: REASON,
    examples: ['lastmile tokens hold b --reason "the other broker changes the PIN"'],
    connection: CONTROL,
    run(client, input) {
      const { reason } = input.flags;
      return changeEach(input, input.args.token, {
        change: async (token) =>
          waitForPinChange(client, await client.admin('HoldLogins', { token, reason })),
        line: ({ token, pinAdvice }) => printable(`${token}: ${pinAdvice}`),
      });
    },
    ...EACH_OUTCOME,
  });
  add('release', {
    description:
      'End a login hold or a pending PIN change by stating which PIN is current. A new worker tries that PIN once, and takes over if the login succeeds.',
    arguments: TOKENS,
    options: {
      ...REASON,
      '--use <setting>': {
        help: 'setting in lastmile.yaml that refers to the current PIN',
        choices: ['pin', 'next_pin'],
        required: true,
      },
    },
    examples: ['lastmile tokens release b --use pin --reason "the PIN was not changed after all"'],
    connection: CONTROL,
    run(client, input) {
      const { reason, use } = input.flags;
      return changeEach(input, input.args.token, {
        change: async (token) =>
          waitForPinChange(client, await client.admin('ReleaseLogins', { token, reason, use })),
        line: (change) => pinLine(`\`${use}\` is correct`, change),
      });
    },
    ...EACH_OUTCOME,
  });
  add('swap-module', {
    description:
      'Reload the PKCS#11 module without downtime. Applies to these tokens and all others that use the same file, one at a time. A new worker self-tests every key and then takes over. If it fails, the old worker keeps serving and the remaining tokens are not changed.',
    arguments: TOKENS,
    options: {
      ...REASON,
      '--trial <duration>': {
        help: 'how long to keep the old worker on standby after each swap, such as 30s or 5m',
        parse: delay,
        default: 30,
        defaultText: '30s',
      },
    },
    examples: ['lastmile tokens swap-module a --trial 1s --reason "client library 10.7"'],
    connection: CONTROL,
    async run(client, input) {
      const { reason, trial: trialSeconds } = input.flags;
      const swap = await client.admin('SwapModule', { tokens: [...input.args.token], reason, trialSeconds });
      await input.say(`swapping the module of ${printable(swap.tokens.join(', '))}\n`);
      return await changeEach(input, swap.tokens, {
        async change(token) {
          const change = await pollWhile(client, token, 'swapPending');
          if (change.swapProblem !== '') throw new CliError(EXIT.failed, change.swapProblem);
          return change;
        },
        line: ({ token, moduleSha256 }) => printable(`${token}: serving with module sha256:${moduleSha256}`),
      });
    },
    ...EACH_OUTCOME,
  });
}

async function changePin(
  context: CliContext,
  client: ControlClient,
  token: string,
  reason: string,
  othersHold = false,
) {
  const change = await waitForPinChange(
    client,
    await client.admin('ChangePin', { token, reason, othersHold }),
  );
  if (change.pinStep !== 'waiting') return change;
  await confirm(context, {
    isAgreed: false,
    question: printable(
      `Has ${lastmile`tokens hold ${change.serial} --reason '…'`} been run at every other broker that has this PIN?`,
    ),
    otherwise: `the PIN of token ${change.token} is not changed yet`,
    advice: change.pinAdvice,
  });
  return await waitForPinChange(client, await client.admin('ChangePin', { token, reason, othersHold: true }));
}

async function waitForPinChange(
  client: ControlClient,
  { token }: { readonly token: string },
): Promise<TokenChange__Output> {
  const change = await pollWhile(client, token, 'pinRunning');
  if (change.pinProblem !== '') throw new CliError(EXIT.failed, `token ${token}: ${change.pinProblem}`);
  // If the broker restarted during the change, it no longer has the error to report.
  if (!change.held && change.pinStep !== 'done' && change.pinStep !== 'waiting')
    throw new CliError(EXIT.failed, `token ${token}: the PIN change did not finish; see ${lastmile`status`}`);
  return change.othersRunning && !change.held ? await pollWhile(client, token, 'othersRunning') : change;
}

async function pollWhile(
  client: ControlClient,
  name: string,
  busy: 'pinRunning' | 'othersRunning' | 'swapPending',
) {
  for (; ; await pause(POLL_MS)) {
    const change = (await client.admin('ListTokenChanges', {})).tokens.find(({ token }) => token === name);
    if (change === undefined) throw new CliError(EXIT.failed, `token ${name} was removed during the change`);
    if (!change[busy]) return change;
  }
}

function changedLines(change: TokenChange__Output): string {
  const line = pinLine('the PIN is changed', change);
  const release = lastmileLine`tokens release ${change.serial} --use next_pin --reason '…'`;
  return change.inCluster ? line : `${line}\n  on every other broker, run: ${printable(release)}`;
}

function pinFileLines({ token, serial, pinFile, changed }: PinFileOutcome): string {
  if (!changed) return printable(`${token}: nothing is changed, because ${pinFile} already has this PIN`);
  const release = lastmileLine`tokens release ${serial} --use pin --reason '…'`;
  return [
    `${token}: the PIN is changed, and a new worker has logged in with it from ${pinFile}`,
    'keep your own copy of the new PIN, because backups omit it',
    `if another broker uses this PIN, store the new one in its \`pin\`, and run there: ${release}`,
  ]
    .map((line) => printable(line))
    .join('\n  ');
}

function pinLine(what: string, { token, pinAdvice, inCluster, othersBehind }: TokenChange__Output): string {
  const others = othersBehind.map((line) => `not yet applied on ${line}`);
  const where = inCluster && others.length === 0 ? '; all other brokers are up to date' : '';
  const lines = [`${token}: ${what}, and a new worker has logged in with it${where}`, pinAdvice, ...others];
  return lines
    .filter((line) => line !== '')
    .map((line) => printable(line))
    .join('\n  ');
}
