/** Formats the alarms of `lastmile status`, and implements `--check`. */

import { stepText } from '../../../common/alarms/remedy-text.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { GetStatusResponse__Output as Status } from '../../../proto/gen/lastmile/v1/GetStatusResponse.ts';
import { type AlarmGroup, acceptedText, alarmsIn, groupAlarms, neededText } from '../../shared/alarms.ts';
import { printable } from '../../shared/output.ts';

export function alarmsText(verdict: string, status: Status): string {
  const lines = [`${verdict}.`, ...groupAlarms(alarmsIn(status)).flatMap(linesOf)];
  return lines.map((line) => `${printable(line)}\n`).join('');
}

function linesOf(group: AlarmGroup): string[] {
  const { id, severity, summary, remedy, accepted, count } = group;
  if (accepted !== '') return [`accepted: ${acceptedText(group)}`];
  if (id === '') return [`warning: ${summary}`];
  const several = count === 1 ? '' : `, ${count} alarms`;
  return [
    `warning: ${summary} [${id}, ${severity}${several}]`,
    ...remedy.map((step) => `  ${stepText(step)}`),
  ];
}

/** @throws CliError while an alarm needs a person */
export function requireNoAlarm(status: Status): void {
  const needed = alarmsIn(status).filter(({ needsPerson }) => needsPerson);
  if (needed.length === 0) return;
  if (status.alarms.length === 0) {
    throw new CliError(EXIT.failed, neededText(needed), {
      advice: `a broker of release ${status.version} gives no severities, so every warning counts: end them, or upgrade it`,
    });
  }
  const ids = [...new Set(needed.map(({ id }) => id))];
  throw new CliError(EXIT.failed, `${neededText(needed)}: ${ids.join(', ')}`, {
    advice: `follow the remedies that ${lastmile`status`} prints`,
  });
}
