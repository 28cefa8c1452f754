/** Defines `lastmile audit rotate-key`, which rotates the key that signs the audit log. */

import type { Command } from 'commander';
import { commandName, lastmile } from '../../common/command-hint.ts';
import type { Rotation__Output } from '../../proto/gen/lastmile/v1/Rotation.ts';
import { delay } from '../input/arguments.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { fields, json, write } from '../shared/output.ts';

interface Flags extends ConnectionFlags {
  readonly reason: string;
  readonly token?: string;
  readonly overlap?: number;
  readonly wait: boolean;
}

export function addAuditRotateKey(audit: Command, context: CliContext): void {
  const command = audit
    .command('rotate-key')
    .description(
      `Replaces the key that signs the log. Both keys sign checkpoints during the overlap; then the old one signs the hand-over to the new one, and is retired. It goes on by itself; ${commandName('keys rotation')} shows it, pauses it and rolls it back. For operators.`,
    )
    .requiredOption('--reason <text>', 'goes into the log')
    .option('--token <name>', 'where the new key is made; default where the old one is')
    .option('--overlap <duration>', 'how long both keys sign, as 15m, 8h or 30d; default 1d', delay)
    .option('--no-wait', 'allow an overlap shorter than the minute for which verifiers may keep /jwks.json')
    .addHelpText(
      'after',
      "\nExample:\n  lastmile audit rotate-key --token b --overlap 7d --reason 'a year old'\n",
    )
    .action(async (flags: Flags) => {
      const { reason, token = '', overlap, wait } = flags;
      const request = {
        reason,
        token,
        noWait: !wait,
        ...(overlap === undefined ? {} : { overlapSeconds: overlap }),
      };
      const answer = await atControl(context, flags, (client) => client.admin('RotateLogKey', request));
      const text = fields([
        ...progress(answer.rotation!),
        ...answer.verifierKeys.map((key) => ['signs now', key] as const),
        [
          'verifiers',
          `${commandName('audit verify')} follows from the old key; other tools need the new one`,
        ],
      ]);
      await write(context.stdout, flags.json === true ? json(answer) : text);
    });
  withConnection(command, context);
}

function progress({ key, version, step, dueAt, problem }: Rotation__Output): (readonly [string, string])[] {
  if (step === '') return [[key, `version ${version} signs alone; the one before is retired`]];
  if (problem !== '') return [[key, `waits: ${problem}; ${lastmile`keys rotation show ${key}`} follows it`]];
  return [
    [key, `version ${version} signs beside the one before, and alone from ${dueAt} on`],
    ['way back', `until then: ${lastmile`keys rotation roll-back ${key} --reason '…'`}`],
  ];
}
