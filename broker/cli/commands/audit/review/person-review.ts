/** Implements `lastmile audit access-review --person`, which shows all the powers of one person. */

import { InvalidArgumentError } from 'commander';
import { type Access, modelOf } from '../../../../evidence/query/active-policy.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import { answerConclusion, answerLists } from '../../../../evidence/reports/access-review/person-answer.ts';
import { lookUpPerson, type PersonAnswer } from '../../../../evidence/reports/access-review/person-lookup.ts';
import { clientOf } from '../../../investigation/query/open-history.ts';
import { reviewedPolicy } from '../../../investigation/query/reviewed-policy.ts';
import type { CliContext } from '../../../shared/context.ts';
import { list, paragraph } from '../../../shared/layout.ts';
import { screenText } from '../../../shared/screen.ts';

interface Asked {
  readonly person: string;
  readonly policy?: string | undefined;
}

/** Leaves room for the command and the next prompt. */
const SCREEN_LINES = 38;
const LEAD = 'Conclusion: ';

export function onePerson(text: string): string {
  if (text.trim() !== '') return text;
  throw new InvalidArgumentError("Give an approver's id or a SPIFFE ID.");
}

export async function reviewPerson(
  context: CliContext,
  { person, policy }: Asked,
  opened: OpenHistory,
  past?: Access,
) {
  const access = past ?? (await clientOf(opened).audit('GetAccess', {}));
  const { loaded, hash } = await reviewedPolicy(context, policy, access);
  return { policy: hash, now: access.now, ...(await lookUpPerson(modelOf(loaded, access), person, opened)) };
}

export function personText(answer: PersonAnswer): string {
  const head = answerConclusion(answer).map((text, i) =>
    paragraph((i === 0 ? LEAD : '').padEnd(LEAD.length), text),
  );
  const lists = listsOf(answer, Number.POSITIVE_INFINITY).map(({ title, items }) => list(title, items));
  return [head.join(''), ...lists].join('\n');
}

/** Returns the whole review if it fits on one screen. */
export function personScreen(answer: PersonAnswer): string {
  const whole = personText(answer);
  if (whole.trimEnd().split('\n').length <= SCREEN_LINES) return whole;
  return screenText({
    conclusion: answerConclusion(answer),
    lists: listsOf(answer, 3),
    details: 'every item',
  });
}

function listsOf(answer: PersonAnswer, most: number) {
  return answerLists(answer, most).map(({ title, items }) => ({ title: `${title}:`, items }));
}
