/** Defines `lastmile tokens`, which lists, drains, unblocks and accepts tokens. */

import { setTimeout as pause } from 'node:timers/promises';
import type { Command } from 'commander';
import { commandName, lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { TokenStatus__Output } from '../../proto/gen/lastmile/v1/TokenStatus.ts';
import { positiveInteger } from '../input/arguments.ts';
import { confirm } from '../shared/confirm.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { eachOf } from '../shared/each-of.ts';
import { fields, json, printable, table, write } from '../shared/output.ts';
import { addTokenChanges } from './token-changes.ts';
import { addReadmit } from './token-readmit.ts';

interface ReasonFlags extends ConnectionFlags {
  readonly reason: string;
}

interface DrainFlags extends ReasonFlags {
  readonly stranded?: number;
  readonly wait?: boolean;
}

const LOOK_AGAIN_MS = 200;

export function addTokens(program: Command, context: CliContext): void {
  const tokens = program.command('tokens').description('PKCS#11 tokens. For operators.');
  const list = tokens
    .command('list')
    .description('All tokens, their state, and what to do about it.')
    .addHelpText('after', '\nExample:\n  lastmile tokens list\n')
    .action(async (flags: ConnectionFlags) => {
      const { tokens: all } = await atControl(context, flags, (client) => client.admin('ListTokens', {}));
      await write(context.stdout, flags.json === true ? json(all) : tokenTable(all));
    });
  withConnection(list, context);
  const status = tokens
    .command('status')
    .description('What is known of one token, or of each: its state, its worker, its load, its errors.')
    .argument('[token]', 'its name in lastmile.yaml')
    .addHelpText('after', '\nExample:\n  lastmile tokens status a\n')
    .action(async (token: string | undefined, flags: ConnectionFlags) => {
      const { tokens: all } = await atControl(context, flags, (client) => client.admin('ListTokens', {}));
      const wanted = token === undefined ? all : [named(all, token)];
      await write(
        context.stdout,
        flags.json === true ? json(wanted) : wanted.map((one) => tokenDetails(one)).join('\n'),
      );
    });
  withConnection(status, context);
  const drain = tokens
    .command('drain')
    .description(
      'Takes a token out of service, also when the broker restarts, until `undrain`: it finishes what it has.',
    )
    .argument('<token>', 'its name in lastmile.yaml')
    .requiredOption('--reason <text>', 'goes into the log')
    .option('--wait', 'until it has nothing left to do')
    .option(
      '--stranded <number>',
      'leave as many keys without a token as have no other one that serves',
      positiveInteger,
    )
    .addHelpText(
      'after',
      '\nExample:\n  lastmile tokens drain a --wait --reason "firmware update, ticket 4711"\n\nSays first how much of the capacity goes, and which keys have no other token. Where there are any it is refused without --stranded.\n',
    )
    .action(async (token: string, flags: DrainFlags) => {
      const { log, inFlight } = await atControl(context, flags, async (client) => {
        const before = named((await client.admin('ListTokens', {})).tokens, token);
        await write(context.stderr, `${lossText(before)}\n`);
        const stranded = flags.stranded ?? (await agreedToStrand(context, before));
        const drained = await client.admin('DrainToken', { token, reason: flags.reason, stranded });
        let left = drained.inFlight;
        while (flags.wait === true && left > 0) {
          await pause(LOOK_AGAIN_MS);
          left = named((await client.admin('ListTokens', {})).tokens, token).inFlight;
        }
        return { log: drained.log, inFlight: left };
      });
      const left = inFlight === 0 ? 'it has nothing left to do' : `it still has ${inFlight} operations`;
      await write(
        context.stdout,
        flags.json === true
          ? json({ token, inFlight, log })
          : `${printable(token)} gets no more work; ${left}\n`,
      );
    });
  withConnection(drain, context);
  const undrain = tokens
    .command('undrain')
    .description('Brings a token that was drained back into service.')
    .argument('<token>', 'its name in lastmile.yaml')
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile tokens undrain a --reason "firmware updated, ticket 4711"\n',
    )
    .action(async (token: string, flags: ReasonFlags) => {
      const { log } = await atControl(context, flags, (client) =>
        client.admin('UndrainToken', { token, reason: flags.reason }),
      );
      const text = `${printable(token)} is in service again; ${lastmile`tokens list`} shows its state\n`;
      await write(context.stdout, flags.json === true ? json({ token, log }) : text);
    });
  withConnection(undrain, context);
  const unblock = tokens
    .command('unblock')
    .description(
      'Lets the broker try the PIN of a token once more. Correct the PIN first: tokens count failures and then lock. A token that is another than the known one needs `tokens accept` instead.',
    )
    .argument('<token>', 'its name in lastmile.yaml')
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile tokens unblock a --reason "PIN file corrected, ticket 4711"\n',
    )
    .action(async (token: string, flags: ReasonFlags) => {
      const { log } = await atControl(context, flags, (client) =>
        client.admin('UnblockToken', { token, reason: flags.reason }),
      );
      const text = `unblocked ${printable(token)}; ${lastmile`tokens list`} shows whether it logs in\n`;
      await write(context.stdout, flags.json === true ? json({ token, log }) : text);
    });
  withConnection(unblock, context);
  addAccept(tokens, context);
  addReadmit(tokens, context);
  addTokenChanges(tokens, context);
}

function addAccept(tokens: Command, context: CliContext): void {
  const accept = tokens
    .command('accept')
    .description(
      `Says that another token is the one meant from now on: a label stands for one serial, and another that appears under it gets no PIN until then. Keys that were on the one before are not on this one: ${commandName('keys list')} shows which have lost a replica.`,
    )
    .argument('<token=serial...>', 'name in lastmile.yaml and serial of the token that is there now')
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile tokens accept a=5d0c8b1f77e02d3a b=91aa03c4f6b27e58 --reason "firmware updated, both initialised again, ticket 4711"\n',
    )
    .action(async (pairs: readonly string[], flags: ReasonFlags) => {
      const wanted = new Map(pairs.map((pair) => [pair, tokenAndSerial(pair)]));
      await atControl(context, flags, (client) =>
        eachOf(
          context,
          flags.json === true,
          [...wanted.keys()],
          async (pair) => {
            const { token, serial } = wanted.get(pair)!;
            const { log } = await client.admin('AcceptToken', { token, serial, reason: flags.reason });
            return { token, serial, log };
          },
          ({ token, serial }) =>
            `${printable(token)} is the token with serial ${printable(serial)} from now on`,
        ),
      );
      if (flags.json !== true)
        await write(
          context.stdout,
          `${lastmile`tokens list`} shows their state, ${lastmile`keys list`} which keys have lost a replica\n`,
        );
    });
  withConnection(accept, context);
}

function tokenAndSerial(pair: string): { readonly token: string; readonly serial: string } {
  const at = pair.indexOf('=');
  if (at < 1 || at === pair.length - 1)
    throw new CliError(EXIT.usage, `${printable(pair)}: write NAME=SERIAL`, {
      advice: `${lastmile`tokens list`} shows both`,
    });
  return { token: pair.slice(0, at), serial: pair.slice(at + 1) };
}

export function tokenTable(tokens: readonly TokenStatus__Output[]): string {
  const hasRegions = tokens.some(({ region }) => region !== '');
  const text = table(
    [
      'TOKEN',
      ...(hasRegions ? ['REGION'] : []),
      'STATE',
      'SERIAL',
      'LABEL',
      'MODEL',
      'FIRMWARE',
      'MODE',
      'SESSIONS',
      'KEYS',
      'SOFTWARE',
    ],
    tokens.map((t) => [
      t.name,
      ...(hasRegions ? [t.region] : []),
      t.state,
      t.serial,
      t.label,
      t.model,
      t.firmware,
      modeOf(t),
      `${t.sessionsInUse}/${t.sessionsLimit}`,
      t.keys.length,
      softwareOf(t),
    ]),
  );
  const notes = tokens.flatMap((t) => [
    ...(t.advice === '' ? [] : [`${t.name}: ${t.advice}`]),
    ...t.unusableKeys.map((key) => `${t.name}: cannot use ${key}`),
  ]);
  return text + notes.map((note) => `${printable(note)}\n`).join('');
}

/** Returns `no` only for known hardware. Older brokers omit `custody`, and report unknown modules as not software. */
function softwareOf({ custody }: TokenStatus__Output): string {
  return custody === 'software' ? 'yes' : custody === 'hardware' ? 'no' : 'not known';
}

/** Older brokers leave `mode` empty. */
function modeOf({ mode }: TokenStatus__Output): string {
  return mode === 'fips' ? 'fips' : 'not known';
}

function lossText({ name, state, capacityPercent, soleKeys }: TokenStatus__Output): string {
  // Check `soleKeys` even if the token is not serving: it may be the last one of some keys that is not drained.
  if (state !== 'ready' && state !== 'degraded' && soleKeys.length === 0)
    return printable(`${name} is ${state}, and nothing more goes with it`);
  const keys =
    soleKeys.length === 0
      ? 'every key on it has another token that serves'
      : `${soleKeys.length} ${soleKeys.length === 1 ? 'key has' : 'keys have'} no other token that serves: ${soleKeys.join(', ')}`;
  return printable(`with ${name} goes ${capacityPercent} % of the capacity; ${keys}`);
}

/** Returns the number of keys that the user confirms may be left without a token, or 0 if there was no prompt. */
async function agreedToStrand(context: CliContext, { name, soleKeys }: TokenStatus__Output): Promise<number> {
  // Without a terminal, let the broker reject the drain. Its error gives the number for `--stranded`.
  if (soleKeys.length === 0 || context.stdin.isTTY !== true) return 0;
  await confirm(context, {
    isAgreed: false,
    question: `Drain ${printable(name)}, and leave them without a token?`,
    otherwise: 'not drained',
    advice: `add --stranded ${soleKeys.length}`,
  });
  return soleKeys.length;
}

function named(tokens: readonly TokenStatus__Output[], name: string): TokenStatus__Output {
  const token = tokens.find((candidate) => candidate.name === name);
  if (token === undefined) throw new CliError(EXIT.usage, `there is no token ${printable(name)}`);
  return token;
}

function tokenDetails(t: TokenStatus__Output): string {
  const pin = [
    ...(t.pinLocked ? ['locked'] : []),
    ...(t.pinFinalTry ? ['one try left before it locks'] : []),
    ...(t.pinCountLow ? ['a wrong one was tried since the last good one'] : []),
  ];
  return fields([
    ['token', t.name],
    ['state', t.state],
    ['advice', t.advice],
    ['serial', t.serial],
    ['meant is serial', t.knownSerial === t.serial ? '' : t.knownSerial],
    ['same label have', t.namesakes.join(', ')],
    ['label', t.label],
    ['model', t.model],
    ['firmware', t.firmware],
    ['mode', modeOf(t)],
    ['software token', softwareOf(t)],
    ['worker', t.workerPid === 0 ? 'none' : `process ${t.workerPid}, ${t.restarts} restarts`],
    ['sessions in use', `${t.sessionsInUse} of ${t.sessionsLimit}`],
    ['operations in flight', t.inFlight],
    ['part of the capacity', `${t.capacityPercent} %`],
    ['no other token serves', t.soleKeys.join(', ')],
    ['an operation takes', t.serviceMicros === 0 ? '' : `${(t.serviceMicros / 1000).toFixed(2)} ms`],
    ['circuit', t.circuit],
    [
      'errors',
      Object.entries(t.errors)
        .map(([name, count]) => `${name} ${count}`)
        .join(', '),
    ],
    ['PIN', pin.join(', ')],
    ['keys', t.keys.join(', ')],
    ['unusable keys', t.unusableKeys.join(', ')],
  ]);
}
