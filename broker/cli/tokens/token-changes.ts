/**
 * Defines `lastmile tokens change-pin`, `hold`, `release` and `swap-module`. Each starts a change and polls until it
 * ends.
 */

import { setTimeout as pause } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import type { ControlClient } from '../../client/control-client.ts';
import { lastmile, lastmileLine } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { TokenChange__Output } from '../../proto/gen/lastmile/v1/TokenChange.ts';
import { delay } from '../input/arguments.ts';
import { confirm } from '../shared/confirm.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { eachOf } from '../shared/each-of.ts';
import { printable, write } from '../shared/output.ts';

interface Flags extends ConnectionFlags {
  readonly reason: string;
  readonly othersHold?: boolean;
  readonly use: string;
  /** Seconds. */
  readonly trial: number;
}

const LOOK_AGAIN_MS = 100;

export function addTokenChanges(tokens: Command, context: CliContext): void {
  const verb = (
    name: string,
    description: string,
    example: string,
    run: (client: ControlClient, words: readonly string[], flags: Flags) => Promise<void>,
    option?: Option,
  ): void => {
    const command = tokens
      .command(name)
      .description(description)
      .argument('<token...>', 'names in lastmile.yaml, or serials')
      .requiredOption('--reason <text>', 'goes into the log')
      .addHelpText('after', example)
      .action((words: readonly string[], flags: Flags) =>
        atControl(context, flags, (client) => run(client, words, flags)),
      );
    withConnection(option === undefined ? command : command.addOption(option), context);
  };
  verb(
    'change-pin',
    'Changes the PIN at each token to the one that `next_pin` in lastmile.yaml leads to, and replaces its worker. The token serves meanwhile. After an interruption the broker goes on by itself.',
    '\nExample:\n  lastmile tokens change-pin a b --others-hold --reason "an administrator has left"\n',
    async (client, words, flags) => {
      let isBehind = false;
      const change = async (word: string): Promise<TokenChange__Output> => {
        const changed = await changePin(context, client, word, flags);
        isBehind ||= changed.othersBehind.length > 0;
        return changed;
      };
      await eachOf(context, flags.json === true, words, change, changedLines);
      if (isBehind) throw new CliError(EXIT.incomplete, 'not every broker has taken the new PIN yet');
    },
    new Option(
      '--others-hold',
      'every other broker that has this PIN holds its logins, or there is none; default is to ask. In a cluster: go on without brokers that are silent',
    ),
  );
  verb(
    'hold',
    'Lets no worker log in to these tokens, also after a restart, while their PIN is changed elsewhere. Workers that are logged in go on serving.',
    '\nExample:\n  lastmile tokens hold b --reason "the other broker changes the PIN"\n',
    (client, words, { json, reason }) =>
      eachOf(
        context,
        json === true,
        words,
        async (token) => pinEnded(client, await client.admin('HoldLogins', { token, reason })),
        ({ token, pinAdvice }) => printable(`${token}: ${pinAdvice}`),
      ),
  );
  verb(
    'release',
    'Says which PIN these tokens have now, and ends a hold or a change of the PIN that waits. A fresh worker tries that PIN once, and takes over if it is right.',
    '\nExample:\n  lastmile tokens release b --use pin --reason "the PIN was not changed after all"\n',
    (client, words, { json, reason, use }) =>
      eachOf(
        context,
        json === true,
        words,
        async (token) => pinEnded(client, await client.admin('ReleaseLogins', { token, reason, use })),
        (change) => pinLine(`\`${use}\` is right`, change),
      ),
    new Option('--use <setting>', 'the setting in lastmile.yaml that leads to the right PIN')
      .choices(['pin', 'next_pin'])
      .makeOptionMandatory(),
  );
  verb(
    'swap-module',
    'Loads the PKCS#11 module file again, for these tokens and all others that use the same file, one after the other. A fresh worker proves every key and takes over without a gap. If it fails, the old one goes on, and the remaining tokens are left alone.',
    '\nExample:\n  lastmile tokens swap-module a --trial 1s --reason "client library 10.7"\n',
    async (client, words, { json, reason, trial }) => {
      const { tokens: all } = await client.admin('SwapModule', {
        tokens: [...words],
        reason,
        trialSeconds: trial,
      });
      if (json !== true) await write(context.stdout, `swapping the module of ${printable(all.join(', '))}\n`);
      const ended = async (token: string): Promise<TokenChange__Output> => {
        const change = await follow(client, token, 'swapPending');
        if (change.swapProblem !== '') throw new CliError(EXIT.failed, change.swapProblem);
        return change;
      };
      await eachOf(context, json === true, all, ended, ({ token, moduleSha256 }) =>
        printable(`${token}: serves with module sha256:${moduleSha256}`),
      );
    },
    new Option('--trial <duration>', 'how long the old worker stands by after each swap, as 30s or 5m')
      .argParser(delay)
      .default(30, '30s'),
  );
}

async function changePin(
  context: CliContext,
  client: ControlClient,
  token: string,
  { reason, othersHold = false }: Flags,
) {
  const change = await pinEnded(client, await client.admin('ChangePin', { token, reason, othersHold }));
  if (change.pinStep !== 'waiting') return change;
  await confirm(context, {
    isAgreed: false,
    question: printable(
      `Has ${lastmile`tokens hold ${change.serial} --reason '…'`} been run at every other broker that has this PIN?`,
    ),
    otherwise: `the PIN of token ${change.token} is not changed yet`,
    advice: change.pinAdvice,
  });
  return await pinEnded(client, await client.admin('ChangePin', { token, reason, othersHold: true }));
}

async function pinEnded(
  client: ControlClient,
  { token }: { readonly token: string },
): Promise<TokenChange__Output> {
  const change = await follow(client, token, 'pinRunning');
  if (change.pinProblem !== '') throw new CliError(EXIT.failed, `token ${token}: ${change.pinProblem}`);
  // If the broker restarted during the change, it no longer has the error to report.
  if (!change.held && change.pinStep !== 'done' && change.pinStep !== 'waiting')
    throw new CliError(
      EXIT.failed,
      `token ${token}: the change has not come to its end; see ${lastmile`status`}`,
    );
  return change.othersRunning && !change.held ? await follow(client, token, 'othersRunning') : change;
}

async function follow(
  client: ControlClient,
  name: string,
  busy: 'pinRunning' | 'othersRunning' | 'swapPending',
) {
  for (; ; await pause(LOOK_AGAIN_MS)) {
    const change = (await client.admin('ListTokenChanges', {})).tokens.find(({ token }) => token === name);
    if (change === undefined) throw new CliError(EXIT.failed, `token ${name} was removed meanwhile`);
    if (!change[busy]) return change;
  }
}

function changedLines(change: TokenChange__Output): string {
  const line = pinLine('the PIN is changed', change);
  const release = lastmileLine`tokens release ${change.serial} --use next_pin --reason '…'`;
  return change.inCluster ? line : `${line}\n  at every other broker: ${printable(release)}`;
}

function pinLine(what: string, { token, pinAdvice, inCluster, othersBehind }: TokenChange__Output): string {
  const others = othersBehind.map((line) => `not yet at ${line}`);
  const where = inCluster && others.length === 0 ? '; no other broker is behind' : '';
  const lines = [`${token}: ${what}, and a fresh worker has logged in with it${where}`, pinAdvice, ...others];
  return lines
    .filter((line) => line !== '')
    .map((line) => printable(line))
    .join('\n  ');
}
