/** Defines `lastmile keys outstanding`, which counts a key version's ciphertexts, and `keys destroy`. */

import type { Command } from 'commander';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { Omission } from '../../../evidence/shared/omissions.ts';
import { destroyCommand } from '../../../keys/destruction/destroy-command.ts';
import type { DestroyKeyVersionResponse__Output } from '../../../proto/gen/lastmile/v1/DestroyKeyVersionResponse.ts';
import type { GetOutstandingResponse__Output } from '../../../proto/gen/lastmile/v1/GetOutstandingResponse.ts';
import { collect, positiveInteger } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable, table, write } from '../../shared/output.ts';
import { recoveryText } from '../../shared/theft-steps.ts';
import { distinctVersions, parseKeyVersionArgument } from './key-lifecycle.ts';

const NONE_COUNTED =
  '0 in total, if every re-encrypted value was stored. Lastmile cannot know that: check your storage before you destroy the version.\n';

export function addKeyDestruction(keys: Command, context: CliContext): void {
  addOutstanding(keys, context);
  addDestroy(keys, context);
}

function addOutstanding(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('outstanding', {
    description:
      'Count the ciphertexts that still depend on a key version. They have not been re-encrypted, and would be lost if the version were destroyed. Counts come from the audit log and are grouped by workload. After a compromise, it also counts the data keys that were only rewrapped, and prints the steps that remain. For an encryption or MAC version, it shows the last read. Exit code 5 if the data cannot be counted, or a gap in the audit log can hide a read that would stop a destruction. For operators.',
    arguments: { '<key@version>': 'key version, such as payments/data@1' },
    examples: ['lastmile keys outstanding payments/data@1'],
    notes:
      'An audit log with many millions of entries takes more than 5 seconds to scan. Raise --timeout, up to limits.max_deadline in lastmile.yaml.',
    connection: CONTROL,
    prepare: ({ args }) => parseKeyVersionArgument(args['key@version']),
    run: (client, { prepared }) => client.admin('GetOutstanding', prepared),
    text: (found, { args, prepared: { key } }) =>
      outstandingText(key, found) +
      exposureText(key, found) +
      lastReadText(args['key@version'], found) +
      recoveryText([found]),
    omissions: ({ workloads }) => mergedWorkloads(workloads),
    verdict: (found, { args }) => requireComplete(args['key@version'], found),
  });
}

/** The broker names only so many workloads, and sums the rest in one row. */
export function mergedWorkloads(rows: readonly { readonly workload: string }[]): Omission[] {
  if (rows.every(({ workload }) => workload !== '')) return [];
  return [{ what: 'names of the workloads that are summed as (others)' }];
}

/** The answer claims that there are no more ciphertexts or reads, so an accepted gap fails it too. */
function requireComplete(id: string, found: GetOutstandingResponse__Output): void {
  if (found.historyIncomplete) {
    throw new CliError(EXIT.incomplete, `the count is incomplete: ${found.unseen}`, {
      advice: `move all your data to another version, and only then run ${lastmile`keys destroy ${id} --despite-gaps --reason '…'`}`,
    });
  }
  if (found.readGaps.length === 0) return;
  throw new CliError(EXIT.incomplete, `the search for reads is incomplete: ${found.readGaps.join('; ')}`, {
    advice: `if no data needs the version, run ${acceptingCommand(id, found)}`,
  });
}

function acceptingCommand(id: string, found: GetOutstandingResponse__Output): string {
  return destroyCommand(id, {
    abandoned: found.total,
    despiteGaps: found.historyIncomplete || found.readGaps.length > 0,
    acceptReads: found.lastRead?.stopsDestruction === true,
  });
}

function lastReadText(id: string, found: GetOutstandingResponse__Output): string {
  if (!found.lastRead) return '';
  const { at, workload, stopsDestruction } = found.lastRead;
  const line = printable(`Last read at ${at} by ${workload}`);
  if (!stopsDestruction) return `${line}\n`;
  return `${line}, after the version's replacement and any rewrap.\nThat stops its destruction for 30 days. To accept the loss of that data, run ${acceptingCommand(id, found)}\n`;
}

function outstandingText(key: string, found: GetOutstandingResponse__Output): string {
  const { total, workloads, unseen } = found;
  const more = unseen === '' ? '' : `There may be more: ${printable(unseen)}.\n`;
  if (total === 0) return unseen === '' ? NONE_COUNTED : `The total is unknown: 0 were counted. ${more}`;
  const rows = workloads.map((one) => [one.workload || '(others)', one.ciphertexts, one.lastAt]);
  const advice = found.recovery
    ? 'the steps below replace them'
    : `re-encrypt them with ${lastmile`re-encrypt DIRECTORY --key ${key}`}\nUnder \`maxDecryptions\`, keep the version instead: only a record's owner can move it.`;
  return `${table(['WORKLOAD', 'CIPHERTEXTS', 'LAST ENCRYPTED'], rows)}${total} in total; ${advice}\n${more}`;
}

function exposureText(key: string, { exposedDataKeys, recovery }: GetOutstandingResponse__Output): string {
  if (exposedDataKeys === 0) return '';
  const count = `Data keys that are STILL EXPOSED, because they were only rewrapped: up to ${exposedDataKeys}`;
  if (recovery) return `${count}\n`;
  return `${count}; replace them with ${lastmile`re-encrypt DIRECTORY --key ${key} --new-data-key`}\n`;
}

function addDestroy(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('destroy', {
    description:
      'Schedule a deactivated or compromised key version for destruction. The version is disabled immediately, and destroyed on all its tokens after 30 days, or after the delay that the policy sets. Fails if ciphertexts still depend on it, if it was read in the last 30 days and after its replacement and last rewrap, or if its data cannot be counted. For operators.',
    arguments: { '<key@version...>': 'key versions, such as payments/jwt@1' },
    options: {
      ...REASON,
      '--abandon <number>': {
        help: 'accept the loss of this many ciphertexts, as counted by `keys outstanding`',
        parse: positiveInteger,
      },
      '--without <origin>': {
        help: 'accept the loss of whatever this former cluster member encrypted, which cannot be counted (repeatable)',
        parse: collect,
        default: [],
      },
      '--despite-gaps':
        'accept the loss of data that cannot be counted: MACs, uses outside the broker, and whatever a gap in the audit log hides',
      '--accept-reads': 'accept the loss of the data that was read with the version so far',
      '--despite-reads':
        'destroy the version even if callers try to decrypt or verify a MAC with it during the waiting period',
    },
    examples: [
      "lastmile keys destroy payments/jwt@1 --reason 'replaced a year ago'",
      "lastmile keys destroy payments/data@1 --abandon 12 --reason 'test data'",
    ],
    connection: CONTROL,
    prepare({ args, flags }) {
      const ids = distinctVersions(args['key@version']);
      if (flags.abandon !== undefined && ids.length > 1) {
        throw new CliError(EXIT.usage, '--abandon applies to a single key version: specify only one');
      }
      return ids;
    },
    async run(client, input) {
      const { reason, abandon = 0, without, despiteGaps, despiteReads, acceptReads } = input.flags;
      const accepted = {
        reason,
        abandon,
        without,
        ...(despiteGaps && { despiteGaps }),
        ...(despiteReads && { despiteReads }),
        ...(acceptReads && { acceptReads }),
      };
      const outcomes = await changeEach(input, input.prepared, {
        change: (id) => client.admin('DestroyKeyVersion', { ...parseKeyVersionArgument(id), ...accepted }),
        line: scheduledText,
      });
      for (const { readWarning } of outcomes.changed) {
        if (readWarning) await write(context.stderr, `warning: ${printable(readWarning)}\n`);
      }
      return outcomes;
    },
    ...EACH_OUTCOME,
  });
}

function scheduledText({ version }: DestroyKeyVersionResponse__Output, id: string): string {
  const postponed = version?.destroyPostponed ? ` (${printable(version.destroyPostponed)})` : '';
  return `${printable(id)} is disabled, and will be destroyed on its tokens after ${version?.destroyAt}${postponed}; to cancel before then, run ${lastmile`keys resume ${id} --reason '…'`}`;
}
