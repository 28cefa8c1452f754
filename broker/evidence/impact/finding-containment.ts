/** Assesses the subjects of findings, so that a summary shows the verdict of `audit impact`. */

import { mergedLog, type NamedLog } from '../../audit/query/multi-log.ts';
import { allEntries } from '../../audit/query/queries.ts';
import type { CommandOptions } from '../../base/command-hint.ts';
import { advice, concat, mention, type Text } from '../../common/advice.ts';
import { WRONG_NETWORK } from '../../incident/anomaly/signals.ts';
import { mergeFacts } from '../../incident/impact/assessment.ts';
import { frozenNameIn } from '../../incident/impact/freezes.ts';
import { assessImpact } from '../../incident/impact/impact.ts';
import type { Suspect } from '../../incident/impact/report.ts';
import { type Containment, containmentOf } from './containment.ts';
import { containmentOfDeniedCopy } from './denied-copy.ts';
import { containmentOfStolen } from './theft.ts';
import { windowBefore } from './theft-window.ts';

/** Each assessment searches the logs several times. Misuse that is closed and contained does not count. */
const MAX_UNFINISHED = 10;

interface Finding {
  readonly id: string;
  readonly workload?: string | undefined;
  readonly signal: string;
  /** The entries that the finding cites. */
  readonly leaves: readonly number[];
  readonly firstAt: string;
  /** True if it was acknowledged as misuse. */
  readonly misuse?: boolean;
}

interface Sign extends Omit<Finding, 'id' | 'workload'> {
  readonly subject: Pick<Suspect, 'kind' | 'name'>;
}

export interface SubjectContainment extends Containment, Pick<Suspect, 'kind' | 'name'> {
  /** The start of the assessed window. */
  readonly since: string;
  /** Why the assessment is incomplete. */
  readonly gaps: readonly Text[];
  /** Set if the verdict is about a credential that was denied in a wrong network, and not about the workload's uses. */
  readonly isDeniedCopy?: true;
  /** Set if the verdict is that of `audit impact` for these stolen credentials, and not for the whole workload. */
  readonly credentials?: readonly string[];
}

type Signs = readonly [Sign, ...Sign[]];
type Narrowed = Containment & Pick<SubjectContainment, 'isDeniedCopy' | 'credentials'>;

const NOT_ASSESSED: Containment = {
  verdict: 'unknown',
  containment: advice`Only ${String(MAX_UNFINISHED)} subjects were assessed: run ${mention('audit impact')} for this one.`,
};
const NO_OTHER_CREDENTIAL = 'This assumes that the thief has no other credential of the workload.';

/** Returns one verdict for each subject, as of `now`. */
export async function containmentOfFindings(
  logs: readonly NamedLog[],
  findings: readonly Finding[],
  now: number,
): Promise<SubjectContainment[]> {
  const signs = findings.map(signOf);
  const verdicts: SubjectContainment[] = [];
  let unfinished = 0;
  for (const own of Map.groupBy(signs, ({ subject }) => `${subject.kind} ${subject.name}`).values()) {
    const [first, ...later] = own.toSorted((one, other) => one.firstAt.localeCompare(other.firstAt));
    if (first === undefined) continue;
    if (unfinished >= MAX_UNFINISHED) {
      verdicts.push({ ...first.subject, since: windowBefore(first.firstAt), ...NOT_ASSESSED, gaps: [] });
      continue;
    }
    const one = await containmentOfSubject(logs, await currentSigns(logs, [first, ...later], now), now);
    if (one.verdict !== 'contained' || !own.every(({ misuse }) => misuse)) unfinished++;
    verdicts.push(one);
  }
  return verdicts;
}

/** A reconciliation finding has the id `token NAME`, and no workload. */
function signOf({ id, workload, signal, leaves, firstAt, misuse = false }: Finding): Sign {
  if (workload) return { subject: { kind: 'workload', name: workload }, signal, leaves, firstAt, misuse };
  return { subject: { kind: 'token', name: id.slice('token '.length) }, signal, leaves, firstAt };
}

async function containmentOfSubject(
  logs: readonly NamedLog[],
  signs: Signs,
  now: number,
): Promise<SubjectContainment> {
  const [{ subject }] = signs;
  const since = windowBefore(signs[0].firstAt);
  const merged = mergeFacts(await assessImpact(logs, { suspects: [subject], since, limit: 1 }, now), 1);
  const ofSubject = containmentOf(merged);
  const verdict = ofSubject.verdict === 'not-contained' ? await narrowed(logs, signs, now) : undefined;
  return { ...subject, since, ...(verdict ?? ofSubject), gaps: merged.gaps };
}

/** Omits each earlier incident that an unfreeze ended and that is contained, so that the owner's uses since do not count. */
async function currentSigns(logs: readonly NamedLog[], signs: Signs, now: number): Promise<Signs> {
  const [first] = signs;
  const { subject, firstAt: since } = first;
  const until = signs.at(-1)?.firstAt;
  if (!first.misuse || until === since) return signs;
  const unfreezes = { kind: 'unfreeze', decision: 'allow', performed: 'yes', since, until };
  for await (const { entry } of allEntries(mergedLog(logs), unfreezes, { oldestFirst: true })) {
    if (frozenNameIn(entry) !== `${subject.kind} ${subject.name}`) continue;
    const [next, ...later] = signs.filter(({ firstAt }) => firstAt > entry.time);
    if (next === undefined || signs.some(({ firstAt, misuse }) => firstAt <= entry.time && !misuse)) break;
    const unfrozenAt = new Map([[subject.name, entry.time]]);
    const query = { suspects: [subject], since: windowBefore(since), unfrozenAt, limit: 1 };
    const { verdict } = containmentOf(mergeFacts(await assessImpact(logs, query, now), 1));
    if (verdict === 'contained') return await currentSigns(logs, [next, ...later], now);
  }
  return signs;
}

/** A subject's verdict assumes that every use was the attacker's. Returns another if the case is known to be smaller. */
async function narrowed(logs: readonly NamedLog[], signs: Signs, now: number): Promise<Narrowed | undefined> {
  const [{ subject }] = signs;
  const since = windowBefore(signs[0].firstAt);
  if (signs.every(({ signal }) => signal === WRONG_NETWORK)) {
    const copy = { workload: subject.name, leaves: signs.flatMap(({ leaves }) => leaves), since };
    const ofCopy = await containmentOfDeniedCopy(logs, copy, now);
    return ofCopy && { ...ofCopy, isDeniedCopy: true };
  }
  if (subject.kind !== 'workload' || !signs.every(({ misuse }) => misuse)) return undefined;
  const ofStolen = await containmentOfStolen(logs, subject.name, since, now);
  if (ofStolen?.verdict !== 'contained') return ofStolen;
  return { ...ofStolen, containment: concat([ofStolen.containment, NO_OTHER_CREDENTIAL], ' ') };
}

/** Returns the options of `audit impact`, and the parameters of the Impact view, that give this verdict. */
export function selectorOf({ kind, name, since, credentials }: SubjectContainment): CommandOptions {
  return credentials === undefined ? { [kind]: name, since } : { credential: credentials, since };
}

/** Returns the verdict's sentences, with the caveat that `audit impact` prints above them. */
export function containmentText({ containment, gaps }: SubjectContainment): Text {
  return gaps.length === 0
    ? containment
    : concat([containment, ' This assessment is incomplete: ', concat(gaps, '; '), '.']);
}
