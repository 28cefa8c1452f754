/** Defines `lastmile keys consumers`, which lists a key's workloads and whether each has fetched its next version. */

import type { Command } from 'commander';
import { lastmile } from '../../../base/command-hint.ts';
import type { KeyConsumer__Output } from '../../../proto/gen/lastmile/v1/KeyConsumer.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { table } from '../../shared/output.ts';

export function addKeyConsumers(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('consumers', {
    description:
      'List the workloads that use a key. Shows their key versions, client software and accepted algorithms, and whether they have fetched the next version. A workload that only signs and pins no version does not need to fetch it. For operators.',
    arguments: { '<key>': 'key name' },
    examples: ['lastmile keys consumers payments/jwt'],
    connection: CONTROL,
    run: (client, { args }) => client.admin('ListKeyConsumers', args),
    text({ consumers, nextVersion }) {
      const rows = consumers.map((one) => [
        one.workload,
        one.lastUsedAt,
        one.versions.join(','),
        one.clients.join(','),
        one.hasStated ? one.accepts.join(',') || 'none' : '',
        one.lastLookedAt,
        nextVersion === 0 ? 'none' : fetchStatus(one, nextVersion),
      ]);
      const head = ['WORKLOAD', 'LAST USE', 'VERSIONS', 'CLIENT', 'ACCEPTS', 'LAST FETCH', 'NEXT VERSION'];
      return table(head, rows);
    },
    omissions({ hasOthers }, { args }) {
      const advice = `${lastmile`audit query --key ${args.key} --users`} lists all logged users`;
      return hasOthers ? [{ what: 'workloads beyond the number that the broker tracks', advice }] : [];
    },
  });
}

function fetchStatus({ lastLookedAt, knownVersion }: KeyConsumer__Output, next: number): string {
  if (lastLookedAt === '') return 'not needed';
  return knownVersion >= next ? `fetched ${next}` : `has not fetched ${next}`;
}
