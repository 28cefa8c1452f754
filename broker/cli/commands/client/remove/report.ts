/** Reports what `client remove` did, would do, or refused to do. */

import type { PolicyGains } from '../../../../../policy/diff/gains.ts';
import type { Freeze } from '../../../../../policy/review/frozen.ts';
import { lastmileLine } from '../../../../base/command-hint.ts';
import { stepsText } from '../../../broker-files/remaining-steps.ts';
import { fields, printable } from '../../../shared/output.ts';
import { gainsFieldIfAny } from '../../../shared/policy-gains.ts';
import { type Proposal, proposalText } from '../../policy/proposal.ts';
import type { Leftover } from './leftovers.ts';
import type { Membership } from './memberships.ts';
import { type Obstacle, shortList } from './obstacles.ts';

/** One place that lists the person. */
export interface Place {
  readonly kind: Membership['kind'] | 'administrators';
  readonly id: string;
  readonly isDeleted: boolean;
  /** True once the broker no longer lists them there. */
  readonly isDone: boolean;
}

/** The output of `client remove --json`. */
export interface RemovalReport {
  readonly name: string;
  /**
   * - `pending`: a proposal, a deployment or a step of the operator is outstanding.
   * - `interrupted`: a step failed.
   */
  readonly outcome: 'removed' | 'pending' | 'interrupted' | 'refused' | 'planned';
  /** The person's IDs that are still administrators. In a dry run, those that would be. */
  readonly stillAdministrator: readonly string[];
  readonly approvers: readonly string[];
  readonly spiffeIds: readonly string[];
  readonly freezes: readonly (Freeze & { readonly isDone: boolean })[];
  readonly places: readonly Place[];
  /** The rules whose groups change, which voids their open approval requests. */
  readonly voidsApprovalsOf: readonly string[];
  /** Says which quorums need every remaining voter after the removal. */
  readonly quorums: readonly string[];
  readonly left: readonly Leftover[];
  readonly obstacles: readonly Obstacle[];
  /** Set if the command refuses: the commands that block the person anyway. */
  readonly freezeCommands: readonly string[];
  readonly gains: PolicyGains | undefined;
  readonly changed: boolean;
  readonly dryRun: boolean;
  readonly proposal: Proposal | undefined;
  readonly nextSteps: readonly string[];
}

export function freezeCommand({ kind, subject }: Freeze, reason: string): string {
  return kind === 'approver'
    ? lastmileLine`freeze approver ${subject} --reason ${reason}`
    : lastmileLine`freeze workload ${subject} --reason ${reason}`;
}

export function reportText(report: RemovalReport): string {
  const parts = report.outcome === 'refused' ? refusalParts(report) : progressParts(report);
  const conclusion = lines([...administratorLine(report), outcomeLine(report)]);
  return [conclusion, ...parts].filter((part) => part !== '').join('\n');
}

function lines(texts: readonly string[]): string {
  return texts.map((text) => `${printable(text)}\n`).join('');
}

function administratorLine({ name, outcome, stillAdministrator }: RemovalReport): string[] {
  if (stillAdministrator.length === 0) return [];
  const is = outcome === 'planned' ? 'would still be' : 'is still';
  return [
    `${name} ${is} an administrator (${stillAdministrator.join(', ')}), and can lift any freeze if all administrators are frozen.`,
  ];
}

function outcomeLine({ name, outcome, changed, left }: RemovalReport): string {
  const rest = left.length > 0 ? ' Check what is left below.' : '';
  switch (outcome) {
    case 'removed':
      return `${name} ${changed ? 'is' : 'was already'} frozen and removed.${rest}`;
    case 'pending':
      return `${name} is frozen, but not removed yet.`;
    case 'interrupted':
      return `The removal of ${name} stopped half-way. Fix the error, and repeat the command.`;
    case 'refused':
      return `${name} cannot be removed yet, so nothing was changed.`;
    case 'planned':
      return 'Dry run: nothing was changed.';
  }
}

function refusalParts({ obstacles, nextSteps, freezeCommands }: RemovalReport): string[] {
  const order = nextSteps.map((step, i) => `${i + 1}. ${step}`);
  const stopsVotes = obstacles.some(({ kind }) => kind === 'vote-needed' || kind === 'quorum');
  const cost = stopsVotes ? ', which also stops the approvals that need their vote' : '';
  const commands = freezeCommands.map((command) => `  ${command}`);
  return [
    lines(obstacles.flatMap(({ problem }) => `- ${problem}`.split('\n'))),
    lines(['The safe order:', ...order]),
    lines(commands.length === 0 ? ['They are frozen already.'] : [`To freeze them now${cost}:`, ...commands]),
  ];
}

function progressParts(report: RemovalReport): string[] {
  const { freezes, places, voidsApprovalsOf, quorums, gains, left, proposal, nextSteps } = report;
  const freezeText = ({ kind, subject }: Freeze): string => `${kind} ${subject}`;
  const voided = `open requests under ${shortList(voidsApprovalsOf)} expire with this policy change, and must be made again`;
  const table = fields([
    ['frozen', freezes.filter(({ isDone }) => isDone).map(freezeText)],
    ['to freeze', freezes.filter(({ isDone }) => !isDone).map(freezeText)],
    ['removed from', places.filter(({ isDone }) => isDone).map(placeText)],
    ['to remove from', places.filter(({ isDone }) => !isDone).map(placeText)],
    ['approvals', voidsApprovalsOf.length > 0 ? voided : undefined],
    ['quorums', quorums],
    gainsFieldIfAny(gains),
    ['left', left.map(({ text }) => text)],
  ]);
  // The table has the changes. The differences would add a line for each rule that names one of the groups.
  const proposed = proposal ? proposalText({ ...proposal, differences: [] }) : '';
  return [table, proposed, stepsText(new Set(nextSteps))];
}

function placeText({ kind, id, isDeleted }: Place): string {
  const deletion = isDeleted ? ', which has no other member and goes too' : '';
  switch (kind) {
    case 'administrators':
      return `\`administrators\` in lastmile.yaml (${id})`;
    case 'approver':
      return `\`approvers\` (${id})`;
    case 'role':
    case 'group':
      return `the ${kind} ${id}${deletion}`;
    case 'tenant-owners':
      return `\`owners\` of the tenant ${id}`;
    case 'tenant-approvers':
      return `\`approvers\` of the tenant ${id}`;
  }
}
