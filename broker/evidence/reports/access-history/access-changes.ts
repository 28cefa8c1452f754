/** Lists a period's changes of access, which are the differences between consecutive access models, and ranks them. */

import { byRank, markedGain, type Rank } from '../../../../policy/diff/gain-ranks.ts';
import { type Gap, unreadGap } from '../../../audit/history/verdict.ts';
import type { ClosedPeriod } from '../../document/activity.ts';
import { code, joined, paragraph, plainText } from '../../document/builders.ts';
import type { Block, Inline, Tone } from '../../document/document.ts';
import { messageText } from '../../document/message.ts';
import { actor, byline, list, table, when } from '../blocks.ts';
import { byTime, type Change, changesOf, describeChange, type Logs } from '../log-records.ts';
import type { ReadPolicy } from '../stored-policy.ts';
import { type Approved, approvalIdOf, Votes } from './approvals.ts';
import { type Danger, worstOf } from './change-danger.ts';
import { type Description, describeChangeOfAccess, type FoundChange, SELF_GRANT } from './description.ts';
import { freezeDifferences } from './differences.ts';
import { joinedLines } from './logged-risks.ts';
import { PastPolicies } from './past-policies.ts';
import { type AccessStep, isFreezeEntry } from './steps.ts';
import { AccessTimeline } from './timeline.ts';
import { fileChanges } from './trust-changes.ts';

export type AccessChange = Change &
  Description &
  Approved & {
    /** That of its first risk. */
    readonly rank: Rank;
    /** The most dangerous class among its risks. */
    readonly danger: Danger;
    /** In words. It starts with "announced by" if the author is only a claim. */
    readonly author: string;
    /** True if one of its `differences` is. */
    readonly isSelfGrant: boolean;
  };

const LABELS: Readonly<Record<Rank, { readonly text: string; readonly tone?: Tone }>> = {
  'weaker governance': { text: 'Less approval for policy changes', tone: 'bad' },
  'new administrator': { text: 'New administrator', tone: 'bad' },
  'power over the policy': { text: 'New power over the policy', tone: 'bad' },
  'easier destruction': { text: 'Easier destruction of keys', tone: 'bad' },
  'power to destroy keys': { text: 'New power to destroy keys', tone: 'bad' },
  'weaker control': { text: 'Less approval or a weaker deny rule', tone: 'bad' },
  'new power': { text: 'New operator, approver or power', tone: 'warning' },
  'new auditor': { text: 'New auditor' },
  'wider access': { text: 'Wider access', tone: 'warning' },
  other: { text: 'Other change' },
};

const OUTSIDE_THE_MODEL =
  /^Admin\.(SetTenantPolicy|ReloadConfiguration|ExpectFindings|ChangePin|DeclarePinChange|(Add|Remove)ClusterMember)$/;

/** Returns the changes ranked, and a gap if an entry is cut and `read` cannot supply the policies. */
export async function accessChanges(
  logs: Logs,
  period: ClosedPeriod,
  read: ReadPolicy,
): Promise<{ readonly changes: AccessChange[]; readonly gaps: Gap[] }> {
  const found = await findAccessChanges(logs, period.since, await doneChanges(logs, period.since));
  const changes = await describeAccess(logs, accessChangesIn(found, period), read);
  return { changes: ranked(changes), gaps: cutGaps(changes) };
}

/** Returns every logged change that took effect, oldest first. */
export async function doneChanges(logs: Logs, since: string): Promise<Change[]> {
  return (await changesOf(logs, { since })).filter(({ outcome }) => outcome === 'done').sort(byTime);
}

/** Returns the changes of access since a time, oldest first. Reads no policy's text. @param done from `doneChanges` */
export async function findAccessChanges(
  logs: Logs,
  since: string,
  done: readonly Change[],
): Promise<FoundChange[]> {
  const timeline = await AccessTimeline.read(logs);
  const ofFiles = await fileChanges(logs, timeline.stepsIn(), since, done);
  const replaced = new Set(ofFiles.map(({ request }) => request));
  const outside = done.filter((change) => OUTSIDE_THE_MODEL.test(change.operation) && !replaced.has(change));
  const steps = timeline.stepsIn({ since }).filter(changesPolicyOrFreezes);
  return [
    ...steps.map((step) => ({ change: step.cause, step })),
    ...ofFiles,
    ...outside.map((change) => ({ change })),
  ].sort((one, other) => byTime(one.change, other.change) || byLeaf(one.change, other.change));
}

function byLeaf(one: Change, other: Change): number {
  return one.origin === other.origin ? one.leaf - other.leaf : 0;
}

/** A repeated freeze changes no model, but replaces the freeze's author and reason. */
function changesPolicyOrFreezes(step: AccessStep): boolean {
  const { cause, before, after } = step;
  if (isFreezeEntry(cause)) return cause.kind === 'freeze' || cause.outcome === 'done';
  return before.policy !== after.policy || freezeDifferences(step).length > 0;
}

/** A reload ends after its manifest, which has the time at which the model changed. */
export function accessChangesIn(
  found: readonly FoundChange[],
  { since, until }: ClosedPeriod,
): FoundChange[] {
  return found.filter(({ change, step }) => {
    const { time } = step?.cause ?? change;
    return time >= since && time < until;
  });
}

/** Keeps the order, in which each policy is read once. */
export async function describeAccess(
  logs: Logs,
  found: readonly FoundChange[],
  read: ReadPolicy,
): Promise<AccessChange[]> {
  const policies = new PastPolicies(read);
  const entriesOf = ({ change, step }: FoundChange) => step?.activations ?? [change];
  const votes = await Votes.read(logs, found.flatMap(entriesOf));
  const described: AccessChange[] = [];
  for (const one of found) {
    const { change } = one;
    const approved = votes.of(entriesOf(one));
    const description = await describeChangeOfAccess(one, approved.approvedBy, policies);
    described.push({
      ...change,
      ...description,
      ...approved,
      ...worstOf(description.risks),
      author: plainText(actor(change)),
      // An approval is valid only for whoever requested it.
      proposedBy: approvalIdOf(change) === undefined ? change.proposedBy : change.by,
      isSelfGrant: description.differences?.some(({ isSelfGrant }) => isSelfGrant) === true,
    });
  }
  return described;
}

/** Takes the changes oldest first. Returns the most dangerous first, and of equally dangerous ones the newest. */
export function ranked(changes: readonly AccessChange[]): AccessChange[] {
  return changes.toReversed().sort(byRank);
}

export function cutGaps(changes: readonly AccessChange[]): Gap[] {
  const cut = changes.filter(({ isComplete, detail }) => !isComplete && detail['furtherDifferences']);
  const last = cut.at(-1);
  if (last === undefined) return [];
  return [
    unreadGap(
      `${cut.length} of the policy changes could not be listed in full, which needs an unscoped role and a broker that enforced those policies; the latest is entry ${last.leaf}, of ${last.time}`,
    ),
  ];
}

/**
 * Shows every sentence of every change, and then its lines. Freezes and other single entries follow in one table.
 * @param isFolded collapses the lines, which a terminal would then leave out
 */
export function accessChangeBlocks(
  changes: readonly AccessChange[],
  empty: string,
  isFolded = false,
): Block[] {
  const { detailed = [], plain = [] } = Object.groupBy(changes, (change) =>
    isSingleEntry(change) ? 'plain' : 'detailed',
  );
  const columns = {
    When: when,
    Change: (change: AccessChange) => describeChange(change) + (change.isSelfGrant ? ` (${SELF_GRANT})` : ''),
    Reason: ({ reason }: Change) => reason,
    By: (change: AccessChange) => [actor(change), approvedText(change)],
  };
  return [
    ...detailed.flatMap((change) => [
      paragraph(heading(change)),
      ...list(change.sentences.map((sentence) => messageText(sentence))),
      ...lineBlocks(change, isFolded),
    ]),
    ...table(plain, columns, detailed.length > 0 ? '' : empty, Infinity),
  ];
}

/** True for a change that `describeChange` says all about. */
export function isSingleEntry(change: AccessChange): boolean {
  return isFreezeEntry(change) || (change.lines.length === 0 && change.differences?.length === 0);
}

/** Returns who made a change, and who proposed and approved it. */
export function authorsLine(change: Change & Approved): Inline {
  return [byline(change), approvedText(change)];
}

export function approvedText({ approvedBy, hasUnknownApprovers }: Approved): Inline {
  const unknown = hasUnknownApprovers ? ['unknown approvers, whose votes were not read'] : [];
  const names = [...approvedBy.map((id) => code(id)), ...unknown];
  return names.length === 0 ? '' : [', approved by ', joined(names)];
}

function heading(change: AccessChange): Inline {
  const what = [when(change), ' ', describeChange(change), ', ', authorsLine(change)];
  return [LABELS[change.rank], ': ', what, change.reason && `. Reason: ${change.reason}`];
}

function lineBlocks({ lines, sentences }: AccessChange, isFolded: boolean): Block[] {
  const said = new Set(sentences);
  const edit = lines.filter((line) => markedGain(line) === undefined);
  const rest = joinedLines(edit).filter((line) => !said.has(line));
  if (rest.length === 0) return [];
  if (isFolded) return [{ type: 'details', summary: 'The changed lines', text: edit.join('\n') }];
  return [paragraph('The changed lines:'), ...list(rest)];
}
