/** Defines `lastmile policy stage` and `policy abort`, and the staged rollout options of `policy apply` and `activate`. */

import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, InvalidArgumentError } from 'commander';
import { formatDuration } from '../../../../policy/names/duration.ts';
import { lastmile } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { ActivatePolicyRequest } from '../../../proto/gen/lastmile/v1/ActivatePolicyRequest.ts';
import type { PolicyStage__Output } from '../../../proto/gen/lastmile/v1/PolicyStage.ts';
import { count, seconds } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { fields, printable, table, write } from '../../shared/output.ts';

export const HOLD_SECONDS = 600;
export const MIN_REQUESTS = 100;
const MAX_UINT32 = 2 ** 32 - 1;
const POLL_MS = 500;

export const ROLLOUT_OPTIONS = {
  '--stage <steps>': {
    help: 'roll out to a cluster in stages, giving the number of brokers at each step, such as `1,all` or `1,3,all`',
    parse: steps,
  },
  '--hold <time>': { help: 'how long to observe each step (default: 10m)', parse: seconds },
  '--min-requests <n>': {
    help: `roll back if a step sees fewer requests than this (default: ${MIN_REQUESTS})`,
    parse: count,
  },
  '--expect-denials': 'continue even if a simulation of recent requests finds new denials',
  '--detach': 'exit once the rollout has started; it continues in the background',
  '--at-once': {
    help: 'activate on all brokers of a cluster without a staged rollout',
    conflicts: ['stage'],
  },
} as const;

/** @throws CliError if a rollout option is given without `--stage` */
export function rolloutOf(
  flags: FlagsOf<typeof ROLLOUT_OPTIONS>,
): Pick<ActivatePolicyRequest, 'stages' | 'atOnce'> {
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
  const command = commandsOf(policy, context);
  command('stage', {
    description: "Show the status of a cluster's latest staged rollout. For operators.",
    options: {
      '--watch':
        'wait until the rollout ends; exit with code 1 unless the policy is then active on all brokers',
    },
    examples: ['lastmile policy stage --watch'],
    connection: CONTROL,
    async run(client, { flags }) {
      const { stage } = await client.admin('GetPolicyStage', {});
      return { stage: stage && flags.watch ? await waitForRollout(context, client, stage) : stage };
    },
    text: ({ stage }) => stageText(stage),
    verdict({ stage }, { flags }) {
      if (stage && flags.watch) requireCompleted(stage);
    },
  });
  command('abort', {
    description: 'Abort a staged rollout and restore the previous policy on all brokers. For operators.',
    options: REASON,
    examples: ['lastmile policy abort --reason "CHG-7 is called off"'],
    connection: CONTROL,
    async run(client, { flags: { reason } }) {
      const { stage, log } = await client.admin('AbortPolicyStage', { reason });
      return { stage, log, changed: true };
    },
    text: ({ stage }) => stageText(stage),
  });
}

export function requireCompleted({ state, finding }: PolicyStage__Output): void {
  if (state === 'completed') return;
  throw new CliError(EXIT.failed, `the policy was not activated: ${state}, ${finding}`);
}

export function isInProgress({ state }: PolicyStage__Output): boolean {
  return state === 'preparing' || state === 'holding';
}

export async function waitForRollout(
  context: CliContext,
  client: ControlClient,
  first: PolicyStage__Output,
): Promise<PolicyStage__Output> {
  if (!isInProgress(first)) return first;
  await write(
    context.stderr,
    `the rollout continues if this command exits: follow it on any broker with ${lastmile`policy stage --watch`}\n`,
  );
  let reportedStep: number | undefined;
  let stage = first;
  while (isInProgress(stage)) {
    if (stage.step !== reportedStep) await write(context.stderr, `${printable(stepText(stage))}\n`);
    reportedStep = stage.step;
    await sleep(POLL_MS);
    const next = (await client.admin('GetPolicyStage', {})).stage;
    if (next?.id !== first.id) {
      throw new CliError(EXIT.failed, 'the rollout has ended, and another has started', {
        advice: `${lastmile`policy history`} shows the active policy`,
      });
    }
    stage = next;
  }
  return stage;
}

function stepText({ step, steps: all, holdSeconds, brokers, finding }: PolicyStage__Output): string {
  if (step === 0) return 'each broker is loading the policy and simulating its recent requests';
  const at = brokers.flatMap(({ origin, isStaged }) => (isStaged ? [origin] : [])).join(', ');
  return `${finding}; step ${step} of ${all.length}: active on ${at} for ${formatDuration(holdSeconds * 1000)}`;
}

export function stageText(stage: PolicyStage__Output | null): string {
  if (!stage) return 'no policy has been staged yet\n';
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
