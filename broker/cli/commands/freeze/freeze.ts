/** Defines `lastmile freeze`, which blocks a workload, key or other subject immediately. */

import type { Command } from 'commander';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';
import { type Frozen, followUp } from './freeze-follow-up.ts';
import { kindArgument, outcomeLine, SUBJECT_HELP, targetOf } from './subjects.ts';

export function addFreeze(program: Command, context: CliContext): void {
  commandsOf(program, context)('freeze', {
    description:
      "Block a workload, key or other subject immediately. You can also freeze a token, trust domain, credential, approver, evidence issuer, claim (such as a measurement or a TPM), rule, or a subject that workloads act on behalf of. A freeze applies to new requests, queued work and open streams. A credential's freeze also covers its public key. The command then reports when the subject was last seen. Exit code 5 if the subject is unknown and resembles a known one; it is frozen all the same. A frozen approver's approvals no longer count. A frozen rule allows nothing, and other rules still apply. For operators.",
    arguments: { '<kind>': kindArgument(), '<subject...>': SUBJECT_HELP },
    options: REASON,
    examples: [
      'lastmile freeze workload spiffe://example.org/ns/payments/sa/api --reason "leaked credential, INC-12"',
      'lastmile freeze claim "fleet:pcr7=$PCR7" --reason "vulnerable image, INC-14"',
    ],
    connection: CONTROL,
    async run(client, input) {
      const { context, flags } = input;
      const { kind, subject: subjects } = input.args;
      const outcomes = await changeEach(input, subjects, {
        async change(argument): Promise<Frozen> {
          const target = await targetOf(context, kind, argument);
          const skipKeySearch =
            kind === 'credential' && !target.credentialKey && argument !== subjects.at(-1);
          const answer = await client.admin('Freeze', {
            kind,
            ...target,
            reason: flags.reason,
            skipKeySearch,
          });
          const frozen = { kind, subject: target.subject, log: answer.log, warnings: [...answer.warnings] };
          return kind === 'credential' ? { ...frozen, credentialKeys: answer.credentialKeys } : frozen;
        },
        line: (frozen) => outcomeLine(frozen, 'frozen'),
      });
      if (outcomes.changed.length > 0) await followUp(context, flags, client, outcomes.changed);
      return outcomes;
    },
    json: EACH_OUTCOME.json,
    verdict(outcomes) {
      EACH_OUTCOME.verdict(outcomes);
      requireKnown(outcomes.changed);
    },
  });
}

/** @throws CliError with exit code 5, so that a mistyped name does not pass for containment */
function requireKnown(frozen: readonly Frozen[]): void {
  const unknown = frozen.filter(({ match }) => match?.isMistyped).map(({ subject }) => printable(subject));
  if (unknown.length === 0) return;
  throw new CliError(EXIT.incomplete, `the freeze of ${unknown.join(', ')} stops no caller that is known`, {
    advice: 'check the spelling; if it is correct, the freeze is in effect and needs nothing more',
  });
}
