/** Defines `lastmile freeze`, `unfreeze` and `freezes`, which block a workload, key or other subject immediately. */

import { Argument, type Command } from 'commander';
import type { FreezeRecord__Output } from '../../proto/gen/lastmile/v1/FreezeRecord.ts';
import { applyToEach } from '../shared/apply-to-each.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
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
  'claim',
];

function kindArgument(): Argument {
  return new Argument('<kind>', 'type of the subject').choices(KINDS);
}

const SUBJECT_HELP =
  'SPIFFE ID, key name, token name, trust domain, approver ID, allow rule ID, issuer name, claim as ISSUER:NAME=VALUE, or the hex SHA-256 of a certificate, credential or piece of evidence';

export function addFreeze(program: Command, context: CliContext): void {
  const freeze = program
    .command('freeze')
    .description(
      "Block a workload, key or other subject immediately. You can also freeze a token, trust domain, credential, approver, evidence issuer, claim (such as a measurement or a TPM), rule, or a subject that workloads act on behalf of. A freeze applies to new requests, queued work and open streams. A frozen approver's approvals no longer count. A frozen rule allows nothing, and other rules still apply. For operators.",
    )
    .addArgument(kindArgument())
    .argument('<subject...>', SUBJECT_HELP)
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile freeze workload spiffe://example.org/ns/payments/sa/api --reason "leaked credential, INC-12"\n  lastmile freeze claim "fleet:pcr7=$PCR7" --reason "vulnerable image, INC-14"\n',
    )
    .action((kind: string, subjects: readonly string[], flags: Flags) =>
      change(context, 'Freeze', kind, subjects, flags),
    );
  withConnection(freeze, context);
  const unfreeze = program
    .command('unfreeze')
    .description('Lift a freeze. For operators.')
    .addArgument(kindArgument())
    .argument('<subject...>', SUBJECT_HELP)
    .requiredOption('--reason <text>', 'reason to record in the audit log')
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
    .description('List active freezes, with the author, time and reason of each. For operators.')
    .addHelpText('after', '\nExample:\n  lastmile freezes\n')
    .action(async (flags: ConnectionFlags) => {
      const { freezes: all } = await withControlClient(context, flags, (client) =>
        client.admin('ListFreezes', {}),
      );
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
  await withControlClient(context, flags, (client) =>
    applyToEach(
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
