/** Assesses the subjects of findings, so that a summary shows the verdict of `audit impact`. */

import type { NamedLog } from '../../../audit/query/multi-log.ts';
import { advice, concat, mention, type Text } from '../../../common/advice.ts';
import { WRONG_NETWORK } from '../../../incident/anomaly/signals.ts';
import { mergeFacts } from '../../../incident/impact/assessment.ts';
import { assessImpact } from '../../../incident/impact/impact.ts';
import type { Suspect } from '../../../incident/impact/report.ts';
import { type Containment, containmentOf } from './containment.ts';
import { containmentOfDeniedCopy } from './denied-copy.ts';

/** A sign shows when misuse was noticed, not when it began. An assessment starts this long before the first. */
export const LOOKBACK_MS: number = 7 * 86_400_000;
/** Each assessment searches the logs several times. */
const MAX_ASSESSED = 10;

export interface Sign {
  readonly subject: Pick<Suspect, 'kind' | 'name'>;
  readonly signal: string;
  /** The entries that the finding cites. */
  readonly leaves: readonly number[];
  readonly firstAt: string;
}

export interface SubjectContainment extends Containment, Pick<Suspect, 'kind' | 'name'> {
  /** The start of the assessed window. */
  readonly since: string;
  /** Why the assessment is incomplete. */
  readonly gaps: readonly Text[];
  /** Set if the verdict is about a credential that was denied in a wrong network, and not about the workload's uses. */
  readonly isDeniedCopy?: true;
}

const NOT_ASSESSED: Containment = {
  verdict: 'unknown',
  containment: advice`Only ${String(MAX_ASSESSED)} subjects were assessed: run ${mention('audit impact')} for this one.`,
};

/** Returns one verdict for each subject, as of `now`. */
export async function containmentOfSigns(
  logs: readonly NamedLog[],
  signs: readonly Sign[],
  now: number,
): Promise<SubjectContainment[]> {
  const verdicts: SubjectContainment[] = [];
  for (const own of Map.groupBy(signs, ({ subject }) => `${subject.kind} ${subject.name}`).values()) {
    const { subject, firstAt } = own.reduce((first, one) => (one.firstAt < first.firstAt ? one : first));
    const since = new Date(Date.parse(firstAt) - LOOKBACK_MS).toISOString();
    if (verdicts.length >= MAX_ASSESSED) {
      verdicts.push({ ...subject, since, ...NOT_ASSESSED, gaps: [] });
      continue;
    }
    const assessed = await assessImpact(logs, { suspects: [subject], since, limit: 1 }, now);
    const merged = mergeFacts(assessed, 1);
    const verdict = await narrowed(logs, own, containmentOf(merged), { since, now });
    verdicts.push({ ...subject, since, ...verdict, gaps: merged.gaps });
  }
  return verdicts;
}

/** Returns `ofSubject`, which assumes that every use was the attacker's, unless the signs show only denied requests. */
async function narrowed(
  logs: readonly NamedLog[],
  signs: readonly Sign[],
  ofSubject: Containment,
  { since, now }: { readonly since: string; readonly now: number },
): Promise<Containment & Pick<SubjectContainment, 'isDeniedCopy'>> {
  const [first] = signs;
  if (first === undefined || ofSubject.verdict !== 'not-contained') return ofSubject;
  if (signs.some(({ signal }) => signal !== WRONG_NETWORK)) return ofSubject;
  const copy = { workload: first.subject.name, leaves: signs.flatMap(({ leaves }) => leaves), since };
  const ofCopy = await containmentOfDeniedCopy(logs, copy, now);
  return ofCopy === undefined ? ofSubject : { ...ofCopy, isDeniedCopy: true };
}

/** Returns the verdict's sentences, with the caveat that `audit impact` prints above them. */
export function containmentText({ containment, gaps }: SubjectContainment): Text {
  return gaps.length === 0
    ? containment
    : concat([containment, ' This assessment is incomplete: ', concat(gaps, '; '), '.']);
}
