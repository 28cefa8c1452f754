/** Formats the comparison of permitted key access with actual use. */

import type { Usage } from '../../../../../policy/review/access-review.ts';
import { matchesId } from '../../../../../policy/review/frozen.ts';
import { parseSpiffeIdPattern } from '../../../../../policy/rule/pattern.ts';
import { commandName } from '../../../../base/command-hint.ts';
import {
  approverNames,
  marksOf,
  withMarks,
} from '../../../../evidence/reports/access-review/key-controls.ts';
import { coverageText, incompleteText } from '../../../investigation/query/gap-output.ts';
import { section } from '../../../investigation/query/reviewed-policy.ts';
import type { CliContext } from '../../../shared/context.ts';
import { fields } from '../../../shared/output.ts';
import type { UseReview } from './access-review.ts';

const FROZEN_TERMS = { issuer: 'issuer frozen', subject: 'subject frozen', approver: 'approvers frozen' };

export function reviewText(context: CliContext, report: UseReview): string {
  const { unusedRules, unused, used, unrecorded, since, logBegins } = report;
  const head = ['WORKLOAD', 'OPERATION', 'KEY', 'USES', 'LAST USED'];
  const last = (time: string): string => time || (report.isWholeHistory ? 'never' : 'not in the log');
  const isComplete = report.gaps.length === 0;
  const label = isComplete ? 'Unused' : 'Possibly unused';
  const named = (rule: string): string => (report.frozenRules.includes(rule) ? `${rule} (frozen)` : rule);
  const cells = ({ workload, operation, key, uses, lastUsed }: Usage) => [
    workload,
    operation,
    key || '-',
    uses,
    last(lastUsed),
  ];
  const withRules = (row: (typeof used)[number]) => {
    const marked = (name: string, marks: Readonly<Record<string, string>>): string =>
      withMarks(
        name,
        row.frozen.flatMap((kind) => marks[kind] ?? []),
      );
    const workload = marked(row.workload, { workload: 'frozen', 'trust-domain': 'trust domain frozen' });
    const key = marked(row.key, { key: 'frozen' });
    return [...cells({ ...row, workload, key }), marked(row.rules.map(named).join(', '), FROZEN_TERMS)];
  };
  return [
    incompleteText(report.gaps),
    fields([
      ['policy', report.policy],
      ['since', logBegins > since ? `${logBegins}, where the log begins (requested: ${since})` : since],
      [
        'permissions',
        `${unused.length} ${label.toLowerCase()}, ${used.length} used, ${unrecorded.length} for verify, which is not audited`,
      ],
      [
        'keys',
        report.keysFrom === 'log'
          ? 'all keys named in the log, in any state; a copy does not show what is frozen'
          : 'those with a usable version; whatever is frozen is marked',
      ],
    ]),
    coverageText(report),
    section(
      context,
      'Both administrator and approver',
      ['APPROVER', 'ADMINISTRATOR'],
      report.approvingAdministrators,
      (one) => [one.approver, withMarks(one.administrator, one.isOwnId ? [] : ['alsoRequestsAs'])],
    ),
    section(context, 'Freezes', ['KIND', 'SUBJECT'], report.frozen, ({ kind, subject }) => [
      kind,
      `${subject} (frozen)`,
    ]),
    section(context, `${label} rules`, ['RULE', 'LAST USED', 'NOTE'], unusedRules, (one) => [
      named(one.rule),
      last(one.lastUsed),
      one.isEmergency ? 'for emergencies' : '',
    ]),
    unusedRules.length === 0 || !isComplete
      ? ''
      : `${commandName('freeze')} suspends a rule until it is unfrozen; set \`dormant-after\` on a rule to freeze it automatically.\n`,
    section(context, `${label} permissions`, [...head, 'RULES'], unused, withRules),
    section(
      context,
      'Wildcards, which can also match workloads not listed here',
      ['RULE', 'PATTERN', 'KNOWN WORKLOADS'],
      report.wildcards,
      (one) => [
        named(one.rule),
        withMarks(one.pattern, one.frozen.length > 0 ? ['trust domain frozen'] : []),
        one.known,
      ],
    ),
    section(
      context,
      'Alternatives, which may serve the requests of a stricter rule',
      ['RULE', 'ALTERNATIVE', 'WITHOUT ITS'],
      report.alternatives,
      (one) => [named(one.rule), named(one.alternative), one.lacks.join(', ')],
    ),
    section(context, 'Used, but no longer permitted', head, report.withdrawn, cells),
    section(context, 'Used permissions', [...head, 'RULES'], used, withRules),
    section(context, 'Approvers', ['RULE', 'APPROVERS', 'QUORUM'], report.approvals, (one) => [
      named(one.rule),
      approverNames(one).join(', '),
      withMarks(one.quorum, one.canBeMet ? [] : ['too many are frozen to meet it']),
    ]),
    section(context, 'Roles', ['ROLE', 'MEMBER', 'ACTIVE IN THE PERIOD'], memberRows(report), (row) => row),
    section(
      context,
      'Active through a wildcard of a role',
      ['IDENTITY', 'ROLE'],
      wildcardRows(report),
      (row) => row,
    ),
    section(
      context,
      'No longer in the role, but active in it during the period',
      ['FORMER MEMBER', 'FORMER ROLE'],
      report.roles.flatMap(({ role, formerlyActive }) => formerlyActive.map((id) => [id, role])),
      (row) => row,
    ),
  ].join('');
}

/** A row names one member and nobody else. A member was active if they changed something or read the log. */
function memberRows({ roles, gaps }: UseReview): string[][] {
  const idle = gaps.length === 0 ? 'no' : 'unknown';
  return roles.flatMap(({ role, holders, active }) =>
    holders.map((holder) => {
      const member = withMarks(holder.identity, marksOf(holder));
      if (!holder.isWildcard) return [role, member, active.includes(holder.identity) ? 'yes' : idle];
      const pattern = parseSpiffeIdPattern(holder.identity);
      const count = active.filter((id) => matchesId(pattern, id)).length;
      return [role, member, count === 0 ? idle : `${count} of its matches`];
    }),
  );
}

function wildcardRows({ roles }: UseReview): string[][] {
  return roles.flatMap(({ role, members, active, formerlyActive }) =>
    active.filter((id) => !members.includes(id) && !formerlyActive.includes(id)).map((id) => [id, role]),
  );
}
