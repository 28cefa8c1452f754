/** Defines `lastmile freezes`, which lists the active freezes. */

import type { Command } from 'commander';
import type { FreezeRecord__Output } from '../../proto/gen/lastmile/v1/FreezeRecord.ts';
import { isWorkloadRemoval, parseCutOff } from '../../state/cut-offs.ts';
import { CONTROL } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import type { CliContext } from '../shared/context.ts';
import { printable, table } from '../shared/output.ts';
import { cutOffText } from './freeze/cut-offs.ts';

export function addFreezes(program: Command, context: CliContext): void {
  commandsOf(program, context)('freezes', {
    description: 'List active freezes, with the author, time and reason of each. For auditors and operators.',
    examples: ['lastmile freezes'],
    connection: CONTROL,
    async run(client) {
      return (await client.admin('ListFreezes', {})).freezes;
    },
    text: (freezes) => freezeTable(freezes) + removalTable(freezes),
  });
}

/** Leaves out the removals of workloads, which would crowd out the freezes. */
export function freezeTable(all: readonly FreezeRecord__Output[]): string {
  const freezes = all.filter((one) => !isWorkloadRemoval(one));
  if (freezes.length === 0) return 'nothing is frozen\n';
  const keys = freezes.flatMap(({ subject, credentialKeys = [] }) =>
    credentialKeys.map((key) => `${printable(`credential ${subject} covers the public key ${key}`)}\n`),
  );
  const cutOffs = freezes.flatMap((one) => parseCutOff(one) ?? []).map((one) => `${cutOffText(one)}\n`);
  return (
    table(
      ['KIND', 'SUBJECT', 'SINCE', 'BY', 'REASON'],
      freezes.map((f) => [f.kind, f.subject, f.since, f.by, f.reason]),
    ) + [...keys, ...cutOffs].join('')
  );
}

function removalTable(freezes: readonly FreezeRecord__Output[]): string {
  const rows = freezes.flatMap((one) => {
    const cutOff = parseCutOff(one);
    return cutOff?.isRemoval ? [[cutOff.workload, cutOff.time, one.by]] : [];
  });
  return rows.length === 0 ? '' : `\n${table(['REMOVED WORKLOAD', 'CERTIFICATES ENDED', 'BY'], rows)}`;
}
