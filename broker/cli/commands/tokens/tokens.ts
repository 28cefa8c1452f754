/** Defines `lastmile tokens`, which lists, drains, unblocks and accepts tokens. */

import type { Command } from 'commander';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { pinDateText } from '../../../evidence/shared/pin-date-text.ts';
import { tokenProblems } from '../../../evidence/shared/token-problems.ts';
import type { TokenStatus__Output } from '../../../proto/gen/lastmile/v1/TokenStatus.ts';
import { positiveInteger } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, printable, table } from '../../shared/output.ts';
import { confirmDrain, findToken, waitUntilIdle } from '../../shared/token-drain.ts';
import { addDeclarePinChange } from './declare-pin-change.ts';
import { addTokenChanges } from './token-changes.ts';
import { addMove } from './token-move.ts';
import { addReadmit } from './token-readmit.ts';

const MAX_NOTES = 16;

export function addTokens(program: Command, context: CliContext): void {
  const tokens = program.command('tokens').description('Manage PKCS#11 tokens. For operators.');
  const add = commandsOf(tokens, context);
  add('list', {
    description: 'List all tokens with their state, the date of their PIN and any action needed.',
    examples: ['lastmile tokens list'],
    connection: CONTROL,
    run: async (client) => (await client.admin('ListTokens', {})).tokens,
    text: (all, { context }) => tokenTable(context, all) + all.map(pinDateLine).join(''),
  });
  add('status', {
    description: 'Show the state, worker, load and errors of one token or all tokens.',
    arguments: { '[token]': 'token name from lastmile.yaml' },
    examples: ['lastmile tokens status a'],
    connection: CONTROL,
    async run(client, { args: { token } }) {
      const { tokens: all } = await client.admin('ListTokens', {});
      return token === undefined ? all : [findToken(all, token)];
    },
    text: (wanted) => wanted.map(tokenDetails).join('\n'),
  });
  add('drain', {
    description:
      'Take a token out of service until `undrain`. Operations in flight finish first. The drain survives restarts.',
    arguments: { '<token>': 'token name from lastmile.yaml' },
    options: {
      ...REASON,
      '--wait': 'wait until all operations in flight have finished',
      '--stranded <number>': {
        help: 'confirm that this many keys will be left without a serving token',
        parse: positiveInteger,
      },
    },
    examples: ['lastmile tokens drain a --wait --reason "firmware update, ticket 4711"'],
    notes:
      'The command first prints the capacity that will be lost and any keys that have no other token. If there are such keys, it needs confirmation or --stranded. It warns of keys whose other tokens are all slow.',
    connection: CONTROL,
    async run(client, { args: { token }, flags }) {
      const { stranded } = await confirmDrain(context, client, token, flags.stranded);
      const drained = await client.admin('DrainToken', { token, reason: flags.reason, stranded });
      const left =
        flags.wait === true ? await waitUntilIdle(client, token, drained.inFlight) : drained.inFlight;
      return { token, inFlight: left, log: drained.log };
    },
    text({ token, inFlight }) {
      const left =
        inFlight === 0 ? 'no operations are in flight' : `${inFlight} operations are still in flight`;
      return `${printable(token)} gets no more work; ${left}\n`;
    },
  });
  add('undrain', {
    description: 'Return a drained token to service.',
    arguments: { '<token>': 'token name from lastmile.yaml' },
    options: REASON,
    examples: ['lastmile tokens undrain a --reason "firmware updated, ticket 4711"'],
    connection: CONTROL,
    async run(client, { args: { token }, flags: { reason } }) {
      const { log } = await client.admin('UndrainToken', { token, reason });
      return { token, log };
    },
    text: ({ token }) =>
      `${printable(token)} is in service again; ${lastmile`tokens list`} shows its state\n`,
  });
  add('unblock', {
    description:
      "Allow the broker one more attempt with a token's PIN. Correct the PIN first, because tokens lock after repeated failures. If the device itself has changed, use `tokens accept` instead.",
    arguments: { '<token>': 'token name from lastmile.yaml' },
    options: REASON,
    examples: ['lastmile tokens unblock a --reason "PIN file corrected, ticket 4711"'],
    connection: CONTROL,
    async run(client, { args: { token }, flags: { reason } }) {
      const { log } = await client.admin('UnblockToken', { token, reason });
      return { token, log };
    },
    text: ({ token }) => `unblocked ${printable(token)}; ${lastmile`tokens list`} shows whether it logs in\n`,
  });
  addAccept(tokens, context);
  addReadmit(tokens, context);
  addMove(tokens, context);
  addTokenChanges(tokens, context);
  addDeclarePinChange(tokens, context);
}

function addAccept(tokens: Command, context: CliContext): void {
  commandsOf(tokens, context)('accept', {
    description: `Accept a different device under a token's label. The broker binds each label to one serial number, and sends no PIN to another device until you accept it. The new device does not have the old one's keys: ${commandName('keys list')} shows which keys have lost a replica.`,
    arguments: {
      '<token=serial...>': 'token name from lastmile.yaml, and the serial number of the new device',
    },
    options: REASON,
    examples: [
      'lastmile tokens accept a=5d0c8b1f77e02d3a b=91aa03c4f6b27e58 --reason "firmware updated, both initialised again, ticket 4711"',
    ],
    connection: CONTROL,
    prepare({ args }) {
      const pairs = [...new Set(args['token=serial'])];
      // One malformed pair stops the command before any token is accepted.
      for (const pair of pairs) tokenAndSerial(pair);
      return pairs;
    },
    run: (client, input) =>
      changeEach(input, input.prepared, {
        async change(pair) {
          const { token, serial } = tokenAndSerial(pair);
          const { log } = await client.admin('AcceptToken', { token, serial, reason: input.flags.reason });
          return { token, serial, log };
        },
        line: ({ token, serial }) =>
          `${printable(token)} now refers to the token with serial ${printable(serial)}`,
      }),
    text({ all, changed }) {
      if (changed.length < all.length) return '';
      return `${lastmile`tokens list`} shows their state, and ${lastmile`keys list`} shows which keys have lost a replica\n`;
    },
    ...EACH_OUTCOME,
  });
}

function tokenAndSerial(pair: string): { readonly token: string; readonly serial: string } {
  const at = pair.indexOf('=');
  if (at < 1 || at === pair.length - 1)
    throw new CliError(EXIT.usage, `${printable(pair)}: write NAME=SERIAL`, {
      advice: `${lastmile`tokens list`} shows both`,
    });
  return { token: pair.slice(0, at), serial: pair.slice(at + 1) };
}

export function tokenTable(context: CliContext, tokens: readonly TokenStatus__Output[]): string {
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
    ...(t.untestedKeys === 0 ? [] : [`${t.name}: ${selfTestProgress(t)}`]),
    ...problemNotes(context, t),
  ]);
  return text + notes.map((note) => `${printable(note)}\n`).join('');
}

function pinDateLine(token: TokenStatus__Output): string {
  const text = pinDateText(token);
  return text === '' ? '' : `${printable(`${token.name}: its PIN has ${text}`)}\n`;
}

function problemNotes(context: CliContext, token: TokenStatus__Output): string[] {
  const { problems, omitted } = tokenProblems(token, MAX_NOTES);
  context.omit?.({
    what: `more problems of token ${token.name}`,
    count: omitted,
    advice: `${lastmile`tokens status ${token.name}`} lists all`,
  });
  return problems;
}

function selfTestProgress({ keys, unusableKeys, untestedKeys }: TokenStatus__Output): string {
  const tested = keys.length + unusableKeys.length;
  return `${tested} of ${tested + untestedKeys} key versions are self-tested; the others are tested on demand`;
}

/** Returns `no` only for known hardware. */
function softwareOf({ custody }: TokenStatus__Output): string {
  return custody === 'software' ? 'yes' : custody === 'hardware' ? 'no' : 'unknown';
}

function modeOf({ mode }: TokenStatus__Output): string {
  return mode === 'fips' ? 'fips' : 'unknown';
}

function tokenDetails(t: TokenStatus__Output): string {
  const pin = [
    ...(t.pinLocked ? ['locked'] : []),
    ...(t.pinFinalTry ? ['one attempt left before it locks'] : []),
    ...(t.pinCountLow ? ['a login has failed since the last successful one'] : []),
  ];
  return fields([
    ['token', t.name],
    ['state', t.state],
    ['hint', t.advice],
    ['serial', t.serial],
    ['expected serial', t.knownSerial === t.serial ? '' : t.knownSerial],
    ['others with this label', t.namesakes.join(', ')],
    ['label', t.label],
    ['model', t.model],
    ['profile', t.profile],
    ['overrides', t.overrides.join('; ')],
    ['firmware', t.firmware],
    ['mode', modeOf(t)],
    ['software token', softwareOf(t)],
    ['worker', t.workerPid === 0 ? 'none' : `process ${t.workerPid}, ${t.restarts} restarts`],
    ['sessions in use', `${t.sessionsInUse} of ${t.sessionsLimit}`],
    ['operations in flight', t.inFlight],
    ['share of capacity', `${t.capacityPercent} %`],
    ['only serving token for', t.soleKeys.join(', ')],
    ['operation latency', t.serviceMicros === 0 ? '' : `${(t.serviceMicros / 1000).toFixed(2)} ms`],
    ['circuit', t.circuit],
    [
      'errors',
      Object.entries(t.errors)
        .map(([name, count]) => `${name} ${count}`)
        .join(', '),
    ],
    ['PIN', pin.join(', ')],
    ['PIN age', pinDateText(t)],
    ['self-tests', t.untestedKeys === 0 ? '' : selfTestProgress(t)],
    ['keys', t.keys.join(', ')],
    ['unusable keys', t.unusableKeys.join(', ')],
    ['fails to', t.marks.join(', ')],
  ]);
}
