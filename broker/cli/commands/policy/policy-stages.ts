/** Defines `lastmile policy stage` and `policy abort`, and the staged rollout options of `policy activate`. */

import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, InvalidArgumentError, Option } from 'commander';
import type { PolicyGains } from '../../../../policy/diff/gains.ts';
import { formatDuration } from '../../../../policy/names/duration.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { ActivatePolicyRequest } from '../../../proto/gen/lastmile/v1/ActivatePolicyRequest.ts';
import type { PolicyStage__Output } from '../../../proto/gen/lastmile/v1/PolicyStage.ts';
import { count, seconds } from '../../input/arguments.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, printable, table, write } from '../../shared/output.ts';
import { gainsFieldIfAny } from '../../shared/policy-gains.ts';

export interface RolloutFlags {
  readonly stage?: readonly number[];
  readonly hold?: number;
  readonly minRequests?: number;
  readonly expectDenials?: boolean;
  readonly detach?: boolean;
  readonly atOnce?: boolean;
}

export const HOLD_SECONDS = 600;
export const MIN_REQUESTS = 100;
const MAX_UINT32 = 2 ** 32 - 1;
const POLL_MS = 500;

export function withRollout(command: Command): Command {
  return command
    .option(
      '--stage <steps>',
      'roll out to a cluster in stages, giving the number of brokers at each step, such as `1,all` or `1,3,all`',
      steps,
    )
    .option('--hold <time>', 'how long to observe each step (default: 10m)', seconds)
    .option(
      '--min-requests <n>',
      `roll back if a step sees fewer requests than this (default: ${MIN_REQUESTS})`,
      count,
    )
    .option('--expect-denials', 'continue even if a simulation of recent requests finds new denials')
    .option('--detach', 'exit once the rollout has started; it continues in the background')
    .addOption(
      new Option('--at-once', 'activate on all brokers of a cluster without a staged rollout').conflicts(
        'stage',
      ),
    );
}

/** @throws CliError if a rollout option is given without `--stage` */
export function rolloutOf(flags: RolloutFlags): Pick<ActivatePolicyRequest, 'stages' | 'atOnce'> {
  const { stage, hold, minRequests, expectDenials, detach, atOnce } = flags;
  if (stage === undefined) {
    if ([hold, minRequests, expectDenials, detach].some((flag) => flag !== undefined))
      throw new CliError(EXIT.usage, '--hold, --min-requests, --expect-denials and --detach require --stage');
    return atOnce === true ? { atOnce } : {};
  }
  return {
    stages: {
      steps: [...stage],
      holdSeconds: Math.min(hold ?? HOLD_SECONDS, MAX_UINT32),
      minRequests: Math.min(minRequests ?? MIN_REQUESTS, MAX_UINT32),
      expectsDenials: expectDenials === true,
    },
  };
}

function steps(text: string): readonly number[] {
  if (!/^([1-9]\d{0,2},)+all$/.test(text))
    throw new InvalidArgumentError('Give broker counts followed by `all`, such as 1,all or 1,3,all.');
  return text.split(',').slice(0, -1).map(Number);
}

export function addPolicyStages(policy: Command, context: CliContext): void {
  const show = policy
    .command('stage')
    .description("Show the status of a cluster's latest staged rollout. For operators.")
    .option(
      '--watch',
      'wait until the rollout ends; exit with code 1 unless the policy is then active on all brokers',
    )
    .addHelpText('after', '\nExample:\n  lastmile policy stage --watch\n')
    .action(async (flags: ConnectionFlags & { readonly watch?: boolean }) => {
      const { stage } = await withControlClient(context, flags, (client) =>
        client.admin('GetPolicyStage', {}),
      );
      if (stage) await followStage(context, flags, stage, flags.watch === true);
      else
        await write(
          context.stdout,
          flags.json === true ? json({ stage }) : 'no policy has been staged yet\n',
        );
    });
  withConnection(show, context);
  const abort = policy
    .command('abort')
    .description('Abort a staged rollout and restore the previous policy on all brokers. For operators.')
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .addHelpText('after', '\nExample:\n  lastmile policy abort --reason "CHG-7 is called off"\n')
    .action(async (flags: ConnectionFlags & { readonly reason: string }) => {
      const { stage, log } = await withControlClient(context, flags, (client) =>
        client.admin('AbortPolicyStage', { reason: flags.reason }),
      );
      await write(
        context.stdout,
        flags.json === true ? json({ stage, log, changed: true }) : stageText(stage!),
      );
    });
  withConnection(abort, context);
}

/** With `isWatching`, waits for the rollout to end, and throws `CliError` if it does not complete. */
export async function followStage(
  context: CliContext,
  flags: ConnectionFlags,
  first: PolicyStage__Output,
  isWatching: boolean,
  { gains, changed }: { readonly gains?: PolicyGains | undefined; readonly changed?: true } = {},
): Promise<void> {
  if (flags.json !== true) await write(context.stdout, fields([gainsFieldIfAny(gains)]));
  const stage = isWatching ? await waitForRollout(context, flags, first) : first;
  await write(context.stdout, flags.json === true ? json({ stage, gains, changed }) : stageText(stage));
  if (isWatching && stage.state !== 'completed')
    throw new CliError(EXIT.failed, `the policy was not activated: ${stage.state}, ${stage.finding}`);
}

function isInProgress({ state }: PolicyStage__Output): boolean {
  return state === 'preparing' || state === 'holding';
}

async function waitForRollout(
  context: CliContext,
  flags: ConnectionFlags,
  first: PolicyStage__Output,
): Promise<PolicyStage__Output> {
  if (!isInProgress(first)) return first;
  await write(
    context.stderr,
    `the rollout continues if this command exits: follow it on any broker with ${lastmile`policy stage --watch`}\n`,
  );
  return withControlClient(context, flags, async (client) => {
    let reportedStep: number | undefined;
    let stage = first;
    while (isInProgress(stage)) {
      if (stage.step !== reportedStep) await write(context.stderr, `${printable(stepText(stage))}\n`);
      reportedStep = stage.step;
      await sleep(POLL_MS);
      const next = (await client.admin('GetPolicyStage', {})).stage;
      if (next?.id !== first.id)
        throw new CliError(EXIT.failed, 'the rollout has ended, and another has started', {
          advice: `${lastmile`policy history`} shows the active policy`,
        });
      stage = next;
    }
    return stage;
  });
}

function stepText({ step, steps: all, holdSeconds, brokers, finding }: PolicyStage__Output): string {
  if (step === 0) return 'each broker is loading the policy and simulating its recent requests';
  const at = brokers.flatMap(({ origin, isStaged }) => (isStaged ? [origin] : [])).join(', ');
  return `${finding}; step ${step} of ${all.length}: active on ${at} for ${formatDuration(holdSeconds * 1000)}`;
}

function stageText(stage: PolicyStage__Output): string {
  const text = fields([
    ['policy', stage.policyHash],
    ['replaces', stage.before],
    ['by', stage.by],
    ['reason', stage.reason],
    ['stages', `${stage.steps.join(',')},all, ${formatDuration(stage.holdSeconds * 1000)} each`],
    ['state', stage.state === 'holding' ? `holding step ${stage.step}` : stage.state],
    ['since', stage.since],
    ['found', stage.finding],
    ['now', stage.waitsFor],
  ]);
  if (stage.brokers.length === 0) return text;
  const rows = stage.brokers.map((one) => [
    one.origin,
    one.isGone ? 'gone' : one.isStaged ? 'staged' : 'before',
    one.requests,
    one.denied,
    one.failed,
    one.typicalMs.toFixed(1),
    `${one.nowDenied} of ${one.simulated}`,
  ]);
  return `${text}\n${table(['BROKER', 'POLICY', 'REQUESTS', 'DENIED', 'FAILED', 'MS', 'SIMULATED DENIALS'], rows)}`;
}
