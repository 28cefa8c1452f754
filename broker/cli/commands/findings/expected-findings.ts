/** Implements the `findings` commands that mark and end expected patterns. */

import type { Command } from 'commander';
import { parseDuration } from '../../../../policy/names/duration.ts';
import type { ExpectFindingsResponse__Output as PatternChange } from '../../../proto/gen/lastmile/v1/ExpectFindingsResponse.ts';
import { positiveInteger } from '../../input/arguments.ts';
import { absoluteTime } from '../../input/time.ts';
import { CLUSTER } from '../../investigation/query/cluster.ts';
import { commandsOf, type Input } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable, write } from '../../shared/output.ts';

const PATTERN_CHANGE = {
  json: ({ id, until, log, pendingOrigins }: PatternChange): object => ({ id, until, log, pendingOrigins }),
  async verdict({ pendingOrigins }: PatternChange, { context }: Input): Promise<void> {
    for (const origin of pendingOrigins) {
      await write(
        context.stderr,
        `warning: ${printable(origin)} has not confirmed this; it follows once it is reachable and upgraded\n`,
      );
    }
  },
};

export function addExpectedFindings(findings: Command, context: CliContext): void {
  const add = commandsOf(findings, context);
  add('expect', {
    description:
      'Mark a pattern as expected: its findings are listed, but neither notify nor freeze. For operators.',
    arguments: { '<signal...>': 'any signals but canary' },
    options: {
      '--workload <pattern>': {
        help: 'SPIFFE ID or pattern, as in the policy (repeatable)',
        parse: (text: string, earlier: string[] = []) => [...earlier, text],
        required: true,
      },
      '--max <n>': {
        help: 'requests in one burst, or new values and workloads in 24 hours',
        parse: positiveInteger,
        required: true,
      },
      '--until <time>': {
        help: 'expiry within 400 days: a date, a time or a duration such as 90d',
        parse: expiry,
        required: true,
      },
      '--reason <text>': { help: 'explanation, recorded in the audit log', required: true },
    },
    examples: [
      'lastmile findings expect new-network --workload spiffe://example.org/ci --max 200 --until 90d --reason CHG-12',
    ],
    connection: CLUSTER,
    run: ({ client }, { args, flags: { workload: workloads, max, until, reason } }) =>
      client.admin('ExpectFindings', { signals: [...args.signal], workloads, max, until, reason }),
    text: ({ id, until, log }) =>
      `${printable(id)} is active until ${printable(until)}; log entry ${log?.leafIndex}\n`,
    ...PATTERN_CHANGE,
  });

  add('unexpect', {
    description: 'End an expected pattern before it expires. For operators.',
    arguments: { '<id>': 'id of the pattern, from `findings list`' },
    options: { '--reason <text>': { help: 'explanation, recorded in the audit log', required: true } },
    examples: ['lastmile findings unexpect expected-0123456789ab --reason CHG-13'],
    connection: CLUSTER,
    run: ({ client }, { args, flags: { reason } }) =>
      client.admin('ExpectFindings', { end: args.id, reason }),
    text: ({ id, log }) => `${printable(id)} has ended; log entry ${log?.leafIndex}\n`,
    ...PATTERN_CHANGE,
  });
}

function expiry(text: string): string {
  const ms = parseDuration(text);
  return new Date(Date.now() + (ms ?? Number.NaN)).toJSON() ?? absoluteTime(text);
}
