/**
 * Implements `lastmile client remove`. The freezes come first, because they act at once, and because the broker freezes
 * only an approver whom its policy still lists. The policy comes last. A repeated run takes the steps that are missing.
 */

import type { Freeze } from '../../../../../policy/review/frozen.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import type { FreezeRecord__Output } from '../../../../proto/gen/lastmile/v1/FreezeRecord.ts';
import { requireDelivered } from '../../../broker-files/remaining-steps.ts';
import type { Answer } from '../../../runner/answer.ts';
import type { Input } from '../../../runner/runner.ts';
import { type Frozen, followUp } from '../../freeze/freeze-follow-up.ts';
import { matchText } from '../../freeze/freeze-match.ts';
import type { Proposal } from '../../policy/proposal.ts';
import { openInstance } from '../../workload/instance.ts';
import type { RemoveFlags } from './flags.ts';
import { planRemoval, type RemovalPlan } from './plan.ts';
import { freezeCommand, type Place, type RemovalReport, reportText } from './report.ts';

/** What this run has done so far. */
interface Progress {
  readonly frozen: Set<Freeze>;
  isConfigEdited?: true;
  isPolicyEdited?: true;
  proposal?: Proposal | undefined;
  failure?: { readonly error: unknown };
}

export async function removeClient(
  client: ControlClient,
  { args: { name }, flags, context }: Input<{ name: string }, RemoveFlags>,
): Promise<Answer> {
  if (flags.reason.trim() === '') throw new CliError(EXIT.usage, '--reason must not be empty');
  const plan = await planRemoval(await openInstance(context, flags.instance, client), name, flags);
  const progress: Progress = { frozen: new Set() };
  if (plan.obstacles.length === 0 && !flags.dryRun) {
    await carryOut(plan, flags.reason, progress).catch((error: unknown) => {
      progress.failure = { error };
    });
    await warnOfUnseenIds(plan, flags, progress);
  }
  const report = reportOf(plan, flags, progress);
  return { json: report, text: () => reportText(report), verdict: () => judge(plan, report, progress) };
}

async function carryOut(plan: RemovalPlan, reason: string, progress: Progress): Promise<void> {
  const { instance, targets, person, editConfig, policyChange } = plan;
  const { client } = instance;
  const missing = targets.filter((target) => needsFreeze(plan, target, reason));
  await freezeAll(client, missing, reason, progress);
  if (editConfig !== undefined) {
    await editConfig();
    progress.isConfigEdited = true;
    // Until the reload, the administrator could lift the freezes.
    const { freezes } = await client.admin('ListFreezes', {});
    const lifted = targets.filter((target) => recordOf(freezes, target) === undefined);
    await freezeAll(client, lifted, reason, progress);
  }
  if (policyChange === undefined) return;
  progress.proposal = await policyChange.apply(`remove ${person.name}: ${reason}`);
  progress.isPolicyEdited = true;
}

function recordOf(
  freezes: readonly FreezeRecord__Output[],
  target: Freeze,
): FreezeRecord__Output | undefined {
  return freezes.find(({ kind, subject }) => kind === target.kind && subject === target.subject);
}

/** The broker shortens a long reason. */
function isFrozenFor(freezes: readonly FreezeRecord__Output[], target: Freeze, reason: string): boolean {
  const recorded = recordOf(freezes, target)?.reason;
  if (recorded?.endsWith('…')) return reason.startsWith(recorded.slice(0, -1));
  return recorded === reason;
}

/**
 * A repeated run keeps the time of its freezes. A freeze with another reason is replaced, because someone may lift it
 * when that reason ends. In a cluster, only a new freeze gets the confirmation of a member that may lack it.
 */
function needsFreeze({ compiled, freezes, members }: RemovalPlan, target: Freeze, reason: string): boolean {
  if (target.kind === 'approver' && !compiled.approvers.has(target.subject)) return false;
  if (!isFrozenFor(freezes, target, reason)) return true;
  if (members.unchecked.length > 0) return true;
  return members.reached.some((member) => recordOf(member.freezes, target) === undefined);
}

/** A failure does not spare the other names. @throws the first failure */
async function freezeAll(
  client: ControlClient,
  targets: readonly Freeze[],
  reason: string,
  progress: Progress,
): Promise<void> {
  const errors: unknown[] = [];
  for (const target of targets) {
    await client.admin('Freeze', { ...target, reason }).then(
      () => progress.frozen.add(target),
      (error: unknown) => errors.push(error),
    );
  }
  if (errors.length > 0) throw errors[0];
}

/** A wildcard also matches a mistyped ID, so only the audit log can show the mistake. */
async function warnOfUnseenIds(plan: RemovalPlan, flags: RemoveFlags, progress: Progress): Promise<void> {
  const { context, client } = plan.instance;
  const unconfirmed = [...progress.frozen]
    .filter(({ subject }) => plan.person.unconfirmedIds.includes(subject))
    .map((target): Frozen => ({ ...target, log: null, warnings: [] }));
  if (unconfirmed.length === 0) return;
  // With `json`, this prints nothing.
  await followUp(context, { ...flags, json: true }, client, unconfirmed);
  for (const { kind, subject, match } of unconfirmed) {
    if (match === undefined || match.lastSeen !== undefined) continue;
    context.warn?.(matchText(kind, subject, match).replace(/^warning: /, ''));
  }
}

function reportOf(plan: RemovalPlan, flags: RemoveFlags, progress: Progress): RemovalReport {
  const { person, administration, targets, obstacles, freezes, policyChange } = plan;
  const { dryRun = false, reason } = flags;
  const isRefused = obstacles.length > 0;
  const isFrozen = (target: Freeze): boolean =>
    progress.frozen.has(target) || recordOf(freezes, target) !== undefined;
  const isStopped = isRefused || (!dryRun && !progress.isConfigEdited);
  const stillAdministrator = [
    ...new Set([...(isStopped ? administration.listed : []), ...administration.lasting]),
  ];
  const places = placesOf(plan, progress);
  const nextSteps = isRefused ? safeOrder(plan) : remainingSteps(plan);
  const isPending = nextSteps.length > 0 || places.some(({ isDone }) => !isDone);
  const isNewlyFrozen = (target: Freeze): boolean => !isFrozenFor(freezes, target, reason);
  const plansChange = places.length > 0 || targets.some((target) => !isFrozen(target));
  const hasChanged =
    [...progress.frozen].some(isNewlyFrozen) ||
    progress.isConfigEdited === true ||
    (progress.isPolicyEdited === true && plan.changesPolicy);
  return {
    name: person.name,
    outcome: outcomeOf({ isRefused, dryRun, hasFailed: progress.failure !== undefined, isPending }),
    stillAdministrator,
    approvers: person.approverIds,
    spiffeIds: person.spiffeIds,
    freezes: targets.map((target) => ({ ...target, isDone: isFrozen(target) })),
    places,
    voidsApprovalsOf: plan.voidsApprovalsOf,
    quorums: policyChange?.diff?.unanimous ?? [],
    left: plan.left,
    obstacles,
    freezeCommands: targets
      .filter((target) => isRefused && !isFrozen(target))
      .map((target) => freezeCommand(target, reason)),
    gains: policyChange?.gains,
    changed: dryRun && !isRefused ? plansChange : hasChanged,
    dryRun,
    proposal: progress.proposal,
    nextSteps,
  };
}

function outcomeOf(
  facts: Record<'isRefused' | 'dryRun' | 'hasFailed' | 'isPending', boolean>,
): RemovalReport['outcome'] {
  if (facts.isRefused) return 'refused';
  if (facts.dryRun) return 'planned';
  if (facts.hasFailed) return 'interrupted';
  return facts.isPending ? 'pending' : 'removed';
}

function placesOf({ instance, administration, memberships }: RemovalPlan, progress: Progress): Place[] {
  const isDirect = instance.overlay === undefined && instance.remote === undefined;
  const isConfigDone = isDirect && progress.isConfigEdited === true;
  const isDraft = !instance.policy.equals(instance.activePolicy);
  const isPolicyDone = progress.isPolicyEdited === true && progress.proposal === undefined && !isDraft;
  return [
    ...administration.listed.map(
      (id): Place => ({ kind: 'administrators', id, isDeleted: false, isDone: isConfigDone }),
    ),
    ...memberships.map(({ kind, id, isDeleted }) => ({ kind, id, isDeleted, isDone: isPolicyDone })),
  ];
}

function safeOrder({ obstacles }: RemovalPlan): string[] {
  return [...new Set(obstacles.flatMap(({ steps }) => steps)), 'repeat this command'];
}

function remainingSteps(plan: RemovalPlan): string[] {
  const { instance, administration } = plan;
  const owned = onlyOwnerOf(plan).map(
    (id) => `add another owner to the tenant ${id}, and repeat this command`,
  );
  const steps = [...administration.steps, ...instance.steps];
  if (administration.lasting.length > 0) {
    steps.push(
      `repeat this command, which checks \`administrators\` and restores any freeze that they lifted; until then, ${lastmile`freeze credential CERTIFICATE --reason '…'`} stops that certificate from lifting freezes`,
    );
  }
  return [...steps, ...owned];
}

function onlyOwnerOf({ left }: RemovalPlan): string[] {
  return left.filter(({ kind }) => kind === 'only-owner').flatMap(({ names }) => names);
}

function judge(plan: RemovalPlan, report: RemovalReport, { failure }: Progress): void {
  const { name, outcome, stillAdministrator } = report;
  if (failure !== undefined) throw failure.error;
  if (outcome === 'refused') {
    throw new CliError(EXIT.failed, `${name} was not removed, and nothing was changed`);
  }
  const is = outcome === 'planned' ? 'would still be' : 'is still';
  if (stillAdministrator.length > 0) throw new CliError(EXIT.incomplete, `${name} ${is} an administrator`);
  requireDelivered(plan.instance, plan.instance.steps);
  const owned = onlyOwnerOf(plan);
  if (owned.length > 0) throw new CliError(EXIT.incomplete, `${name} ${is} the owner of ${owned.join(', ')}`);
}
