/** The term for `quorum`. */

import type { DecisionInputs } from '../decision.ts';
import { operationsReturning } from '../operations.ts';
import type { Quorum } from '../quorum.ts';
import { describeQuorum } from '../rule/describe-quorum.ts';
import { DEFAULT_QUORUM_USES } from '../schema/defaults.ts';
import type { RuleDocument } from '../schema/schema.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';
import { sortedQuorum } from './sorted.ts';
import type { Only, RuleContext, RulePatterns, Term } from './term.ts';
import { groupReferences, groupsField } from './written-seats.ts';

export const QUORUM: Term<'quorum', 'quorum'> = {
  load: (rule, path, context, patterns) => ({ quorum: loadQuorum(rule, path, patterns, context) }),
  references: ({ quorum }) => groupReferences(quorum, 'quorum'),
  stage: 'content',
  // The broker counts the votes for `Allowance.quorum`.
  allow: ({ quorum }) => quorum && { gaps: ({ decisionInputs }) => quorumGaps(quorum, decisionInputs) },
  deny: 'refused',
  readsClock: () => false,
  authority: ({ quorum }) => ({ quorum: quorum === undefined ? null : sortedQuorum(quorum) }),
  // The report has a column for the quorum.
  describe: () => [],
};

/** Approvers must be able to see the content, unless the quorum is `blind` or they approve a list of digests. */
function quorumGaps(quorum: Quorum, inputs: DecisionInputs | undefined): readonly string[] {
  if (inputs === undefined) {
    return [`the request's content is not known, and it needs ${describeQuorum(quorum)}`];
  }
  if (inputs.content !== 'digest' || quorum.blind || quorum.covers === 'manifest') return [];
  return ['approvers cannot inspect a digest: send the message, or set `blind: true` in the quorum'];
}

/** Operations that cannot have a quorum: they neither sign nor decrypt, and some do not use the token. */
export const WITHOUT_APPROVAL: ReadonlySet<string> = operationsReturning('verdict', 'random', 'claim');

function loadQuorum(
  rule: RuleDocument,
  path: YamlPath,
  { workloads }: RulePatterns,
  { approvers, report }: RuleContext,
): Quorum | undefined {
  if (rule.quorum === undefined || rule.effect === 'deny') return undefined;
  rule.quorum satisfies Only<typeof rule.quorum, keyof Quorum | 'of' | 'within' | 'wait' | 'presence'>;
  const free = rule.operations.findIndex((operation) => WITHOUT_APPROVAL.has(operation));
  if (free >= 0) {
    report.refuse(
      [...path, 'operations', free],
      `\`${rule.operations[free]}\` cannot require approval: move it to a separate rule without \`quorum\``,
    );
  }
  const at = [...path, 'quorum'];
  const { covers, uses = DEFAULT_QUORUM_USES, blind } = rule.quorum;
  const onlySigns = rule.operations.every((one) => one === 'sign');
  const suitsManifest = uses === 1 && !blind && onlySigns;
  if (covers === 'manifest' && !suitsManifest)
    report.refuse(
      [...at, 'covers'],
      '`covers: manifest` allows one `sign` for each listed file: remove `uses`, `blind` and other operations from this rule',
    );
  const unseen = rule.operations.find((operation) => !operation.startsWith('sign'));
  if (unseen !== undefined && (rule.quorum.covers ?? 'act') === 'act') {
    report.refuse(
      [...at, 'covers'],
      `approvers cannot inspect the content of \`${unseen}\` requests: set \`covers: rule\` to approve use of the key instead`,
    );
  }
  const before = report.issues.length;
  const written = rule.emergency ? { ...rule.quorum, emergency: true } : rule.quorum;
  const quorum = approvers.quorum(written, at, workloads, report);
  const alone = approvers.onlyRequester(quorum.groups, workloads);
  if (alone !== undefined && report.issues.length === before) {
    report.refuse(
      [...at, groupsField(quorum)],
      `${quoteSource(alone)} is the only requester under this rule, and approvers cannot approve their own requests`,
    );
  }
  return quorum;
}
