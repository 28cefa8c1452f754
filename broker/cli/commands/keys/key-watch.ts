/** Defines `lastmile keys watch`, which streams changes to the keys that a workload may use. */

import type { Command } from 'commander';
import type { LastmileClient, WatchedKey, WatchedVersion } from '../../../client/client.ts';
import { omissionLines } from '../../../evidence/shared/omissions.ts';
import { collect, positiveInteger } from '../../input/arguments.ts';
import { WORKLOAD } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { json, printable, write } from '../../shared/output.ts';

interface Changes {
  /** The keys to which the workload has lost access. */
  readonly gone: readonly WatchedKey[];
  readonly changed: readonly { readonly key: WatchedKey; readonly versions: readonly WatchedVersion[] }[];
}

export function addKeyWatch(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('watch', {
    summary: 'watch for changes to the keys that your workload may use',
    description:
      'Watch for changes to the keys that a workload may use. Prints the current versions, then each change until it is stopped. A new version is announced before it is activated. For workloads.',
    arguments: { '[key...]': 'key names (default: all keys that you may use)' },
    options: {
      '--accepts <algorithm>': {
        help: 'report to operators that your verifier accepts this algorithm (repeatable)',
        parse: collect,
        default: [],
      },
      '--count <n>': { help: 'exit after this many lines', parse: positiveInteger },
    },
    examples: ['lastmile keys watch payments/jwt --as payments'],
    connection: WORKLOAD,
    async run(client, { args: { key: names }, flags: { accepts, timeout } }) {
      return changesIn(client.watchKeys({ keys: names, accepts, deadlineMs: timeout }), names, context);
    },
    text: (changes, { flags }) => firstLines(changes, textLines, flags.count),
    formats: { json: (changes, { flags }) => firstLines(changes, jsonLines, flags.count) },
  });
}

async function* changesIn(
  updates: ReturnType<LastmileClient['watchKeys']>,
  names: readonly string[],
  { stderr }: CliContext,
): AsyncGenerator<Changes> {
  let known: ReadonlyMap<string, WatchedKey> | undefined;
  for await (const { keys, leftOff: count } of updates) {
    // The stream may never end, so this cannot wait for the runner.
    if (count > 0) {
      await write(stderr, omissionLines([{ what: 'more keys', count, advice: 'name them to watch them' }]));
    }
    const now = new Map(keys.map((key) => [key.key, key]));
    const missing = known === undefined ? names.filter((name) => !now.has(name)) : [];
    for (const name of missing) {
      await write(stderr, `${printable(name)}: no such key is available to you yet\n`);
    }
    yield compare(known ?? new Map(), now);
    known = now;
  }
}

function compare(known: ReadonlyMap<string, WatchedKey>, now: ReadonlyMap<string, WatchedKey>): Changes {
  const gone = [...known.values()].filter(({ key }) => !now.has(key));
  const all = [...now.values()].map((key) => {
    const before = new Set(known.get(key.key)?.versions.map((version) => JSON.stringify(version)));
    return { key, versions: key.versions.filter((version) => !before.has(JSON.stringify(version))) };
  });
  return { gone, changed: all.filter(({ versions }) => versions.length > 0) };
}

async function* firstLines(
  stream: AsyncIterable<Changes>,
  linesOf: (changes: Changes) => string[],
  count = Number.POSITIVE_INFINITY,
): AsyncGenerator<string> {
  let left = count;
  for await (const changes of stream) {
    const lines = linesOf(changes).slice(0, left);
    yield lines.join('');
    left -= lines.length;
    if (left === 0) return;
  }
}

function jsonLines({ gone, changed }: Changes): string[] {
  return [...gone.map((key) => json({ ...key, versions: [] }, 0)), ...changed.map(({ key }) => json(key, 0))];
}

function textLines({ gone, changed }: Changes): string[] {
  return [
    ...gone.map(({ key }) => `${printable(key)}: no longer available to you\n`),
    ...changed.flatMap(({ key: { key }, versions }) => versions.map((version) => line(key, version))),
  ];
}

function line(key: string, { version, state, usedFrom }: WatchedVersion): string {
  const when = usedFrom === undefined ? '' : `, active no earlier than ${usedFrom.toISOString()}`;
  return `${printable(key)} version ${version}: ${printable(state)}${when}\n`;
}
