/** Tells the user the way out of a gap. */

import { lastmileLine } from '../../base/command-hint.ts';
import { commandStep, distinctTexts, type Text } from '../../common/advice.ts';
import type { Gap } from './verdict.ts';

/** Returns the command that accepts each gap that can be accepted. */
export function acceptAdvice(gaps: readonly Gap[]): string[] {
  return acceptSteps(gaps).map(String);
}

/** Like `acceptAdvice`, for a renderer. */
export function acceptSteps(gaps: readonly Gap[]): Text[] {
  const lines: Text[] = [];
  for (const { interval, accepted } of gaps) {
    if (interval === undefined || accepted !== undefined) continue;
    const { origin, since, until } = interval;
    const command = lastmileLine`audit accept-gap --origin ${origin} --since ${since} --until ${until} --reason '…'`;
    lines.push(
      commandStep('if the entries are permanently gone, an administrator can accept the gap', command),
    );
  }
  if (gaps.some(({ accepted }) => accepted !== undefined)) {
    lines.push('an accepted gap cannot show that something did not happen');
  }
  return distinctTexts(lines);
}

/** Returns the earliest start of a period that avoids every gap with a known interval. */
export function sinceAfter(gaps: readonly Pick<Gap, 'interval'>[]): string | undefined {
  const ends = gaps.flatMap(({ interval }) => (interval ? [Date.parse(interval.until)] : []));
  return ends.length === 0 ? undefined : new Date(Math.max(...ends) + 1).toISOString();
}

/** Describes a gap on one line, and who accepted it. */
export function gapText({ message, interval, accepted }: Gap): Text {
  if (interval === undefined || accepted === undefined) return message;
  const { origin, since, until } = interval;
  const { by, at, leaf, reason } = accepted;
  return `entries of ${origin} from ${since} until ${until} are missing; ${by} accepted this gap at ${at} (#${leaf}): ${reason}`;
}

/** Returns the gap with `gapText` as its message, for a report. */
export function describedGap(gap: Gap): Gap {
  return { ...gap, message: gapText(gap) };
}
