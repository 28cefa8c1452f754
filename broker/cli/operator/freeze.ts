/** Defines `lastmile freeze`, `unfreeze` and `freezes`, which block a workload, key or other subject immediately. */

import { Argument, type Command } from 'commander';
import type { FreezeRecord__Output } from '../../proto/gen/lastmile/v1/FreezeRecord.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { eachOf } from '../shared/each-of.ts';
import { json, printable, table, write } from '../shared/output.ts';

interface Flags extends ConnectionFlags {
  readonly reason: string;
}

const KINDS = [
  'workload',
  'key',
  'token',
  'trust-domain',
  'credential',
  'approver',
  'issuer',
  'subject',
  'rule',
];

function kindArgument(): Argument {
  return new Argument('<kind>', 'what it is').choices(KINDS);
}

const SUBJECT =
  'SPIFFE ID, key name, token name, trust domain, the SHA-256 in hex of a certificate, credential or piece of evidence, the id of an approver or of an allow rule, or the name of an issuer';

export function addFreeze(program: Command, context: CliContext): void {
  const freeze = program
    .command('freeze')
    .description(
      'Refuses a workload, key, token, trust domain, credential, approver, issuer of evidence, or subject on whose behalf workloads act, from now on: the next request, queued work and open streams; what an approver has agreed to counts no more. A frozen rule allows nothing, and other rules hold as before. For operators.',
    )
    .addArgument(kindArgument())
    .argument('<subject...>', SUBJECT)
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile freeze workload spiffe://example.org/ns/payments/sa/api --reason "leaked credential, INC-12"\n',
    )
    .action((kind: string, subjects: readonly string[], flags: Flags) =>
      change(context, 'Freeze', kind, subjects, flags),
    );
  withConnection(freeze, context);
  const unfreeze = program
    .command('unfreeze')
    .description('Lifts a freeze. For operators.')
    .addArgument(kindArgument())
    .argument('<subject...>', SUBJECT)
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile unfreeze workload spiffe://example.org/ns/payments/sa/api --reason "new credential issued"\n',
    )
    .action((kind: string, subjects: readonly string[], flags: Flags) =>
      change(context, 'Unfreeze', kind, subjects, flags),
    );
  withConnection(unfreeze, context);
  const freezes = program
    .command('freezes')
    .description('What is frozen, by whom, since when and why. For operators.')
    .addHelpText('after', '\nExample:\n  lastmile freezes\n')
    .action(async (flags: ConnectionFlags) => {
      const { freezes: all } = await atControl(context, flags, (client) => client.admin('ListFreezes', {}));
      await write(context.stdout, flags.json === true ? json(all) : freezeTable(all));
    });
  withConnection(freezes, context);
}

/** Freezes or unfreezes each subject. Continues after a failure, because the remaining subjects are just as urgent. */
async function change(
  context: CliContext,
  method: 'Freeze' | 'Unfreeze',
  kind: string,
  subjects: readonly string[],
  { reason, ...flags }: Flags,
): Promise<void> {
  const done = method === 'Freeze' ? 'frozen' : 'no longer frozen';
  await atControl(context, flags, (client) =>
    eachOf(
      context,
      flags.json === true,
      subjects,
      async (subject) => ({
        kind,
        subject,
        log: (await client.admin(method, { kind, subject, reason })).log,
      }),
      ({ log }, subject) =>
        `${kind} ${printable(subject)} is ${done}${log ? `; log entry ${log.leafIndex}` : ''}`,
    ),
  );
}

export function freezeTable(freezes: readonly FreezeRecord__Output[]): string {
  if (freezes.length === 0) return 'nothing is frozen\n';
  return table(
    ['KIND', 'SUBJECT', 'SINCE', 'BY', 'REASON'],
    freezes.map((f) => [f.kind, f.subject, f.since, f.by, f.reason]),
  );
}
