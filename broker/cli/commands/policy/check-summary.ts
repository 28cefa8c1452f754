/** Summarizes `policy check` for a terminal, with one item for each cause. */

import type { PolicyCheck } from '../../../../policy/load/check.ts';
import { messageWithHints, type SourceIssue } from '../../../../policy/source/source-issue.ts';
import { someOf } from '../../../evidence/shared/lists.ts';
import { paragraph } from '../../shared/layout.ts';
import { screenText } from '../../shared/screen.ts';

/** Matches the paths of warnings about an approval, a limit or a denial, which may protect less than it seems to. */
const PROTECTION = /^(?:governance|lifecycle)|\.quorum|\.(?:operations|mode|statements|limits)$/;

export function checkSummary(
  file: string,
  { issues, warnings, omittedWarnings = 0, summary }: PolicyCheck,
): string {
  const { urgent = [], other = [] } = Object.groupBy(warnings, ({ path }) =>
    PROTECTION.test(path) ? 'urgent' : 'other',
  );
  const lists = [
    { title: 'Correct these errors, then check again', items: grouped(file, issues, errorCause), least: 3 },
    {
      title: 'Review these warnings before you activate it',
      items: grouped(file, [...urgent, ...other], warningCause),
    },
  ];
  const details = 'every finding, with its line and column';
  if (summary === undefined) {
    return screenText({
      conclusion: [`${file} is invalid, with ${counted(issues.length, 'error')}.`],
      lists,
      details,
    });
  }
  const { allowRules, denyRules, roles } = summary;
  const verdict = `${file} is valid, with ${counted(warnings.length + omittedWarnings, 'warning')}.`;
  const contents = `It has ${counted(allowRules, 'allow rule')}, ${counted(denyRules, 'deny rule')} and ${counted(roles, 'role')}.`;
  if (warnings.length === 0) return paragraph('Conclusion: ', `${verdict} ${contents}`);
  return screenText({ conclusion: [verdict, contents], lists, details });
}

/** Each wrong value needs its own correction, so only the same mistake in another item has the same cause. */
function errorCause(issue: SourceIssue): string {
  return messageWithHints(issue).replace(/\[\d+\]/g, '');
}

/** Warnings with one cause differ only in names and numbers. Brokers of every release quote names in backticks. */
function warningCause({ message }: SourceIssue): string {
  return message.replace(/`[^`]*`|\d+/g, '');
}

function grouped(
  file: string,
  findings: readonly SourceIssue[],
  causeOf: (finding: SourceIssue) => string,
): string[] {
  // A tenant's lines are counted within its own part.
  const place = ({ file: part = file, line }: SourceIssue): string =>
    part === file ? `${line}` : `${line} of ${part}`;
  return [...Map.groupBy(findings, causeOf).values()].map((alike) => {
    const [message] = alike.map(briefMessage);
    const lines = someOf(alike.map(place), 5);
    return alike.length === 1
      ? `Line ${lines}: ${message}`
      : `${alike.length} like this, at lines ${lines}: ${message}`;
  });
}

/** A suggested name makes the long list of valid ones needless. */
function briefMessage(finding: SourceIssue): string {
  return messageWithHints(finding.nearest === undefined ? finding : { ...finding, expected: undefined });
}

function counted(count: number, noun: string): string {
  return `${count || 'no'} ${noun}${count === 1 ? '' : 's'}`;
}
