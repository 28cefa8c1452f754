/** Formats the alarms of `lastmile status`, and implements `--check`. */

import { lastmile } from '../../../base/command-hint.ts';
import { stepText } from '../../../common/alarms/remedy-text.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import {
  type AlarmGroup,
  acceptedText,
  alarmsIn,
  type Cause,
  causesIn,
  neededText,
} from '../../../evidence/shared/alarms.ts';
import type { GetStatusResponse__Output as Status } from '../../../proto/gen/lastmile/v1/GetStatusResponse.ts';
import { printable } from '../../shared/output.ts';

export function alarmsText(verdict: string, status: Status): string {
  const lines = [`${verdict}.`, ...causesIn(status).flatMap(linesOf)];
  return lines.map((line) => `${printable(line)}\n`).join('');
}

function linesOf(cause: Cause): string[] {
  if (cause.accepted !== '') return [`accepted: ${acceptedText(cause)}`];
  const effects = cause.effects.flatMap((effect) => withSteps('effect', effect));
  return [...withSteps('warning', cause), ...effects.map((line) => `  ${line}`)];
}

function withSteps(label: string, { id, severity, summary, remedy, count }: AlarmGroup): string[] {
  const several = count === 1 ? '' : `, ${count} alarms`;
  return [
    `${label}: ${summary} [${id}, ${severity}${several}]`,
    ...remedy.map((step) => `  ${stepText(step)}`),
  ];
}

/** @throws CliError while an alarm needs a person */
export function requireNoAlarm(status: Status): void {
  const needed = causesIn(status).filter(({ needsPerson }) => needsPerson);
  if (needed.length === 0) return;
  const verdict = neededText(alarmsIn(status));
  const ids = [...new Set(needed.map(({ id }) => id))];
  throw new CliError(EXIT.failed, `${verdict}: ${ids.join(', ')}`, {
    advice: `follow the remedies that ${lastmile`status`} prints`,
  });
}
