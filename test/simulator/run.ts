/** Runs one scenario on a new deployment, and shrinks one that fails. */

import { undeclaredFiles, undeclaredMessage } from '../fakes/instance/undeclared-files.ts';
import { ACTIONS } from './actions/groups.ts';
import { setUp } from './actions/set-up.ts';
import { trueTime } from './deployment/virtual-time.ts';
import type { Violation } from './model/verdicts.ts';
import { cutsOf, formatScenario, replayOf, type Scenario, type Script, type Step } from './scenario.ts';
import { randomNumbers } from './seeds.ts';
import { World } from './world.ts';

export interface Failure extends Violation {
  /** The steps up to the one that failed. */
  readonly scenario: Scenario;
}

export interface Run {
  /** For each step: whether it had its effect, and the real time that it took. */
  readonly effects: readonly {
    readonly action: string;
    readonly hadEffect: boolean;
    readonly seconds: number;
  }[];
  readonly failures: readonly Failure[];
  readonly rpcs: ReadonlySet<string>;
  readonly excuses: readonly string[];
}

async function perform(world: World, { action, member, choice }: Step): Promise<boolean> {
  const { deployment, model } = world;
  deployment.trace(
    `${new Date(trueTime()).toISOString()} ${action}:${member}:${choice} [${model.situation.troubles}]`,
  );
  deployment.rememberDatabase();
  await world.restartExcluded();
  const random = randomNumbers(`${action} ${choice}`);
  // The product adds jitter to its delays.
  Math.random = randomNumbers('jitter');
  const pick = (choices) => choices[Math.floor(random() * choices.length)];
  return await ACTIONS[action].run({ world, host: deployment.hostOf(member), pick });
}

/** Stops after the first step that shows a violation. */
export async function run(
  { brokers, stepsIn }: Script,
  trace: (line: string) => void = () => undefined,
): Promise<Run> {
  Math.random = randomNumbers('jitter');
  using handlers = new DisposableStack();
  await using world = new World(trace);
  const { verdicts } = world.model;
  const { network } = world.deployment;
  const onError = (error) => verdicts.violation('internal-error', error?.stack ?? String(error));
  process.on('uncaughtException', onError);
  handlers.defer(() => process.off('uncaughtException', onError));
  const steps: Step[] = [];
  const effects = [];
  const failures: Failure[] = [];
  const collect = () => {
    for (const error of network.internalErrors.splice(0)) onError(error);
    const undeclared = world.deployment.hosts.flatMap((host) => undeclaredFiles(host.path('data/state')));
    if (undeclared.length > 0) verdicts.violation('undeclared-file', undeclaredMessage(new Set(undeclared)));
    for (const violation of verdicts.violations.splice(0)) {
      trace(`  violation: ${violation.text}`);
      failures.push({ ...violation, scenario: { brokers, steps } });
    }
  };
  await setUp(world, brokers).catch(onError);
  collect();
  for (const step of stepsIn(world)) {
    if (failures.length > 0) break;
    steps.push(step);
    const startedAt = process.uptime();
    const hadEffect = (await perform(world, step).catch(onError)) === true;
    effects.push({ action: step.action, hadEffect, seconds: process.uptime() - startedAt });
    collect();
  }
  return { effects, failures, rpcs: network.succeeded, excuses: verdicts.excuses };
}

/** Tells failures apart, but not by the numbers and names that change while a scenario shrinks. */
export function signatureOf({ kind, text }: Failure): string {
  return `${kind}: ${text.replace(/\S*[\d/]\S*/g, '_').slice(0, 70)}`;
}

export async function shrink(failure: Failure): Promise<Failure> {
  const tried = new Set([formatScenario(failure.scenario)]);
  let shortest = failure;
  for (const cut of cutsOf(failure.scenario)) {
    const shorter = cut(shortest.scenario);
    if (tried.has(formatScenario(shorter))) continue;
    tried.add(formatScenario(shorter));
    const { failures } = await run(replayOf(shorter));
    shortest = failures.find((other) => signatureOf(other) === signatureOf(failure)) ?? shortest;
    tried.add(formatScenario(shortest.scenario));
  }
  return shortest;
}
