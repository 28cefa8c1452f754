/** Defines `lastmile keys watch`, which streams changes to the keys that a workload may use. */

import type { Command } from 'commander';
import type { WatchedKey, WatchedVersion } from '../../../client/client.ts';
import { collect, positiveInteger } from '../../input/arguments.ts';
import { type ConnectionFlags, withConnection, withWorkloadClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { json, printable, write } from '../../shared/output.ts';

interface WatchFlags extends ConnectionFlags {
  readonly count?: number;
  readonly accepts: readonly string[];
}

export function addKeyWatch(keys: Command, context: CliContext): void {
  const command = keys
    .command('watch')
    .summary('watch for changes to the keys that your workload may use')
    .description(
      'Watch for changes to the keys that a workload may use. Prints the current versions, then each change until it is stopped. A new version is announced before it is activated. For workloads.',
    )
    .argument('[key...]', 'key names (default: all keys that you may use)')
    .option(
      '--accepts <algorithm>',
      'report to operators that your verifier accepts this algorithm (repeatable)',
      collect,
      [],
    )
    .option('--count <n>', 'exit after this many lines', positiveInteger)
    .addHelpText('after', '\nExample:\n  lastmile keys watch payments/jwt --as payments\n')
    .action(async (names: readonly string[], flags: WatchFlags) => {
      await withWorkloadClient(context, flags, async (client) => {
        let left = flags.count ?? Number.POSITIVE_INFINITY;
        let known: ReadonlyMap<string, WatchedKey> | undefined;
        for await (const { keys: now, leftOff } of client.watchKeys({
          keys: names,
          accepts: flags.accepts,
          deadlineMs: flags.timeout,
        })) {
          if (leftOff > 0)
            await write(context.stderr, `${leftOff} more keys are not being watched: specify them by name\n`);
          if (known === undefined) {
            for (const name of names.filter((one) => !now.some(({ key }) => key === one)))
              await write(context.stderr, `${printable(name)}: no such key is available to you yet\n`);
          }
          const lines = changes(known ?? new Map(), now, flags.json === true).slice(0, left);
          await write(context.stdout, lines.map((line) => `${line}\n`).join(''));
          left -= lines.length;
          if (left === 0) return;
          known = new Map(now.map((key) => [key.key, key]));
        }
      });
    });
  withConnection(command, context);
}

/** Returns a line per changed version. JSON has a line per changed key, with no versions if access was lost. */
function changes(
  known: ReadonlyMap<string, WatchedKey>,
  now: readonly WatchedKey[],
  isJson: boolean,
): readonly string[] {
  const gone = [...known.values()].filter(({ key }) => !now.some((one) => one.key === key));
  const changed = now.map((key) => {
    const before = new Set(known.get(key.key)?.versions.map((version) => JSON.stringify(version)));
    return { key, versions: key.versions.filter((version) => !before.has(JSON.stringify(version))) };
  });
  if (isJson) {
    return [
      ...gone.map((key) => json({ ...key, versions: [] }, 0).trimEnd()),
      ...changed.filter(({ versions }) => versions.length > 0).map(({ key }) => json(key, 0).trimEnd()),
    ];
  }
  return [
    ...gone.map(({ key }) => `${printable(key)}: no longer available to you`),
    ...changed.flatMap(({ key: { key }, versions }) => versions.map((version) => line(key, version))),
  ];
}

function line(key: string, { version, state, usedFrom }: WatchedVersion): string {
  const when = usedFrom === undefined ? '' : `, active no earlier than ${usedFrom.toISOString()}`;
  return `${printable(key)} version ${version}: ${printable(state)}${when}`;
}
