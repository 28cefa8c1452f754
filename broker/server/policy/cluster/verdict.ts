/** Decides, without side effects, whether a staged rollout waits, advances, completes or rolls back. */

import { z } from 'zod';
import { formatDuration } from '../../../../policy/names/duration.ts';
import { commandName } from '../../../base/command-hint.ts';
import type { Stage } from '../../../state/tables/activation-rows.ts';

const amount = z.number().min(0);

/** Counts of the key uses that finished on one broker during one step. */
const traffic = z.object({
  requests: amount,
  denied: amount,
  failed: amount,
  served: amount,
  /** Sum of ln(1 + ms) over served requests. The logarithm keeps a few approval waits from skewing the mean. */
  logMs: amount,
});

/** The result of simulating a broker's recent requests under the staged policy. */
const foreseen = z.object({
  requests: amount,
  denied: amount,
  /** The subset of `denied` that the active policy allows. */
  nowDenied: amount,
  /** The subset of `requests` whose entries lack content that the staged policy reads. */
  unjudged: amount.default(0),
});

const report = z.object({
  /** The activation's ID. */
  id: z.string(),
  step: amount,
  /** Time spent in this step, by the reporting broker's monotonic clock. */
  heldMs: amount,
  /** Why the broker is not enforcing the staged policy, phrased to follow its origin. */
  fault: z.string().optional(),
  foreseen: foreseen.optional(),
  traffic,
});

export type Traffic = z.infer<typeof traffic>;
export type SimulationCounts = z.infer<typeof foreseen>;
export type StageReport = z.infer<typeof report>;

export interface BrokerStageStatus {
  readonly origin: string;
  /** True if the broker has stopped or has been silent for too long. */
  readonly isGone: boolean;
  readonly report: StageReport | undefined;
}

export type RolloutVerdict =
  | { readonly is: 'wait' | 'back' | 'all'; readonly why: string }
  | { readonly is: 'next'; readonly why: string; readonly brokers: readonly string[] };

/** How long to wait for a running broker that does not send the expected report. */
const REPORT_TIMEOUT_MS = 120_000;
/** A rate is higher only if it exceeds the expected one by this plus three standard deviations, and by three requests. */
const SLACK = 0.01;
/** Latency is higher above twice the baseline plus `slackMs`, once each side has served `served` requests. */
const LATENCY = { served: 100, slackMs: 10 } as const;

/** Returns undefined if the report is for another rollout or in another version's format. */
export function reportOf(said: unknown, { activation }: Stage): StageReport | undefined {
  const { data } = report.safeParse(said);
  return data?.id === activation.id ? data : undefined;
}

/** Returns the geometric mean latency of served requests. */
export function typicalMs({ served, logMs }: Traffic): number {
  return served === 0 ? 0 : Math.expm1(logMs / served);
}

/** Returns the Unix milliseconds by which an undisturbed leader has completed the rollout or rolled it back. */
export function rolloutDeadline({ plan, step, since }: Stage): number {
  const laterSteps = plan.steps.length - step;
  const holds = step === 0 ? laterSteps : laterSteps + 1;
  return Date.parse(since) + holds * plan.holdMs + (laterSteps + 1) * REPORT_TIMEOUT_MS;
}

/** `brokers` has every member. `waitedMs` runs from when the deciding broker first saw this step. */
export function judgeRollout(
  stage: Stage,
  brokers: readonly BrokerStageStatus[],
  waitedMs: number,
): RolloutVerdict {
  const liveBrokers = brokers.filter(({ isGone }) => !isGone);
  const lost = stage.brokers.find((origin) => !liveBrokers.some((one) => one.origin === origin));
  if (lost !== undefined) return { is: 'back', why: `${lost} has stopped or is silent` };
  const faulty = liveBrokers.find(({ report }) => report?.fault !== undefined);
  if (faulty !== undefined) return { is: 'back', why: `${faulty.origin} ${faulty.report?.fault}` };
  const surprised = liveBrokers.find(({ report }) => (report?.foreseen?.nowDenied ?? 0) > 0);
  if (surprised !== undefined && !stage.plan.expectsDenials) {
    const { nowDenied, requests } = surprised.report!.foreseen!;
    return {
      is: 'back',
      why: `a simulation at ${surprised.origin} denies ${nowDenied} of its last ${requests} requests, which the active policy allows: if that is intended, stage it again with ${commandName('policy activate --expect-denials')}`,
    };
  }
  const judged = stage.step === 0 ? judgePreparation(stage, liveBrokers) : judgeStep(stage, liveBrokers);
  const verdict = { ...judged, why: judged.why + unjudgedText(sumOfSimulations(liveBrokers)) };
  const away = brokers.filter(({ isGone }) => isGone).map(({ origin }) => origin);
  if (verdict.is === 'all' && away.length > 0) {
    return { is: 'all', why: `${verdict.why}; not active at ${away.join(', ')} until it reconnects` };
  }
  const isOverdue = waitedMs > (stage.step === 0 ? 0 : stage.plan.holdMs) + REPORT_TIMEOUT_MS;
  return verdict.is === 'wait' && isOverdue ? { is: 'back', why: `timed out: ${verdict.why}` } : verdict;
}

function unjudgedText({ unjudged }: SimulationCounts): string {
  if (unjudged === 0) return '';
  return `; the simulation cannot judge ${unjudged} of the requests, whose entries lack content that the policy reads: ${commandName('policy simulate')} lists them`;
}

function judgePreparation(stage: Stage, liveBrokers: readonly BrokerStageStatus[]): RolloutVerdict {
  const late = liveBrokers.find(({ report }) => report?.foreseen === undefined);
  if (late !== undefined) {
    return { is: 'wait', why: `${late.origin} has not read and simulated the policy yet` };
  }
  if (liveBrokers.length < 2) return { is: 'back', why: 'no other broker is running to compare with' };
  const { nowDenied, requests } = sumOfSimulations(liveBrokers);
  return advance(stage, liveBrokers, `a simulation denies ${nowDenied} more of ${requests} recent requests`);
}

function judgeStep(stage: Stage, liveBrokers: readonly BrokerStageStatus[]): RolloutVerdict {
  const isStaged = ({ origin }: BrokerStageStatus): boolean => stage.brokers.includes(origin);
  const inStep = liveBrokers.filter(({ report }) => report?.step === stage.step);
  const late = liveBrokers.find((one) => isStaged(one) && !inStep.includes(one));
  if (late !== undefined) return { is: 'wait', why: `${late.origin} does not enforce the policy yet` };
  const staged = inStep.filter(isStaged);
  const [ours, theirs] = [sumOfTraffic(staged), sumOfTraffic(inStep.filter((one) => !isStaged(one)))];
  const simulated = sumOfSimulations(staged);
  const at = stage.brokers.join(', ');
  const compared = (what: 'denied' | 'failed'): string =>
    `${ours[what]} of ${ours.requests} requests ${what} at ${at}, ${theirs[what]} of ${theirs.requests} at the others`;
  // If denials are intended, they may be among the requests that the simulation cannot judge.
  const intended = simulated.nowDenied + (stage.plan.expectsDenials ? simulated.unjudged : 0);
  // Include the canaries' own history, because a load balancer may pin an always-denied client to one broker.
  const denials = Math.max(
    share(theirs.denied, theirs.requests) + share(intended, simulated.requests),
    share(simulated.denied, simulated.requests),
  );
  if (isHigher(ours.denied, ours.requests, denials)) {
    return {
      is: 'back',
      why: `${compared('denied')}, ${simulated.denied} of ${simulated.requests} in a simulation`,
    };
  }
  if (isHigher(ours.failed, ours.requests, share(theirs.failed, theirs.requests))) {
    return { is: 'back', why: compared('failed') };
  }

  const { holdMs, minRequests } = stage.plan;
  if (staged.some(({ report }) => report!.heldMs < holdMs)) {
    return { is: 'wait', why: `it is held at ${at} for ${formatDuration(holdMs)}` };
  }
  if (ours.requests < minRequests) {
    return {
      is: 'back',
      why: `too little traffic to show anything: ${ours.requests} requests at ${at} in ${formatDuration(holdMs)}, and the rollout needs ${minRequests}, which ${commandName('policy activate --min-requests 0')} waives`,
    };
  }
  const isTimed = Math.min(ours.served, theirs.served) >= LATENCY.served;
  const latency = isTimed
    ? `a request takes ${typicalMs(ours).toFixed(1)} ms at ${at}, ${typicalMs(theirs).toFixed(1)} ms at the others`
    : 'too few served to compare latency';
  if (isTimed && typicalMs(ours) > 2 * typicalMs(theirs) + LATENCY.slackMs) {
    return { is: 'back', why: latency };
  }
  return advance(stage, liveBrokers, `${compared('denied')}; ${compared('failed')}; ${latency}`);
}

function advance(
  { activation, plan, step, brokers }: Stage,
  liveBrokers: readonly BrokerStageStatus[],
  why: string,
): RolloutVerdict {
  const count = plan.steps[step];
  if (count === undefined) return { is: 'all', why };
  const ready = liveBrokers
    .filter(({ report }) => report?.foreseen !== undefined)
    .map(({ origin }) => origin);
  const first = ready.filter((origin) => origin === activation.origin);
  // Keep one broker on the old policy as the baseline.
  const length = Math.max(brokers.length, Math.min(count, liveBrokers.length - 1));
  return { is: 'next', why, brokers: [...new Set([...brokers, ...first, ...ready])].slice(0, length) };
}

function share(part: number, whole: number): number {
  return whole === 0 ? 0 : part / whole;
}

function isHigher(found: number, requests: number, expected: number): boolean {
  const p = Math.min(1, expected);
  const by = found - requests * p;
  return by >= 3 && by > requests * SLACK + 3 * Math.sqrt(requests * p * (1 - p));
}

function sumOfTraffic(brokers: readonly BrokerStageStatus[]): Traffic {
  return sum({ requests: 0, denied: 0, failed: 0, served: 0, logMs: 0 }, brokers, (said) => said.traffic);
}

function sumOfSimulations(brokers: readonly BrokerStageStatus[]): SimulationCounts {
  return sum({ requests: 0, denied: 0, nowDenied: 0, unjudged: 0 }, brokers, (said) => said.foreseen);
}

function sum<K extends string>(
  total: Record<K, number>,
  brokers: readonly BrokerStageStatus[],
  part: (said: StageReport) => Record<K, number> | undefined,
): Record<K, number> {
  for (const { report } of brokers)
    for (const name of Object.keys(total) as K[]) total[name] += (report && part(report))?.[name] ?? 0;
  return total;
}
