/** Defines `lastmile audit rotate-key`, which rotates the key that signs the audit log. */

import type { Command } from 'commander';
import { commandName, lastmile } from '../../../../base/command-hint.ts';
import { KEY_GENERATION_SECONDS } from '../../../../base/methods.ts';
import type { Rotation__Output } from '../../../../proto/gen/lastmile/v1/Rotation.ts';
import { delay } from '../../../input/arguments.ts';
import { CONTROL } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import { REASON } from '../../../shared/common-options.ts';
import type { CliContext } from '../../../shared/context.ts';
import { fields } from '../../../shared/output.ts';

export function addAuditRotateKey(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('rotate-key', {
    summary: 'rotate the key that signs the log',
    description: `Rotate the key that signs the audit log. Both keys sign checkpoints during the overlap. The old key then signs a handover to the new key and is retired. The broker completes the rotation in the background; use ${commandName('keys rotation')} to view it, pause it or roll it back. For operators.`,
    options: {
      ...REASON,
      '--token <name>': "token to create the new key on (default: the current key's token)",
      '--algorithm <name>': "Ed25519, or ES256 for a token without EdDSA (default: the current key's)",
      '--overlap <duration>': {
        help: 'how long both keys sign, such as 15m, 8h or 30d (default: 1d)',
        parse: delay,
      },
      '--no-wait': 'allow an overlap shorter than one minute, the time that verifiers may cache /jwks.json',
    },
    examples: ["lastmile audit rotate-key --token b --overlap 7d --reason 'a year old'"],
    connection: CONTROL,
    timeoutSeconds: KEY_GENERATION_SECONDS,
    run: (client, { flags: { reason, token = '', algorithm = '', overlap, wait } }) =>
      client.admin('RotateLogKey', {
        reason,
        token,
        algorithm,
        noWait: !wait,
        ...(overlap === undefined ? {} : { overlapSeconds: overlap }),
      }),
    text: (answer) =>
      fields([
        ...progress(answer.rotation!),
        ...answer.verifierKeys.map((key) => ['active key', key] as const),
        [
          'verifiers',
          `${commandName('audit verify')} follows the handover from the old key; other tools need the new key`,
        ],
      ]),
  });
}

function progress({ key, version, step, dueAt, problem }: Rotation__Output): (readonly [string, string])[] {
  if (step === '')
    return [[key, `version ${version} is the only signing key; the previous version is retired`]];
  if (problem !== '')
    return [[key, `waiting: ${problem}; check progress with ${lastmile`keys rotation show ${key}`}`]];
  return [
    [key, `version ${version} signs together with the previous version until ${dueAt}, then alone`],
    ['rollback', `until then: ${lastmile`keys rotation roll-back ${key} --reason '…'`}`],
  ];
}
