/** Runs one scenario on a new deployment, and shrinks one that fails. */

import { hash } from 'node:crypto';
import fc from 'fast-check';
import { ACTIONS } from './actions/groups.ts';
import { setUp } from './actions/set-up.ts';
import { trueTime } from './deployment/virtual-time.ts';
import type { Violation } from './model/verdicts.ts';
import { formatScenario, type Scenario, type Step, scenarios } from './scenario.ts';
import { World } from './world.ts';

export interface Failure extends Violation {
  /** The steps up to the one that failed. */
  readonly scenario: Scenario;
}

export interface Run {
  /** Whether each step that ran had its effect. */
  readonly effects: readonly boolean[];
  readonly failures: readonly Failure[];
  readonly rpcs: ReadonlySet<string>;
  readonly limits: ReadonlySet<string>;
}

function randomNumbers(seed: string): () => number {
  let drawn = 0;
  return () => hash('sha256', `${seed} ${drawn++}`, 'buffer').readUInt32BE() / 2 ** 32;
}

async function perform(world: World, { action, member, choice }: Step): Promise<boolean> {
  const { deployment, model } = world;
  deployment.trace(
    `${new Date(trueTime()).toISOString()} ${action}:${member}:${choice} [${model.situation.troubles}]`,
  );
  deployment.rememberDatabase();
  await world.restartExcluded();
  const hosts = deployment.running.length > 0 ? deployment.running : deployment.hosts;
  const random = randomNumbers(`${action} ${choice}`);
  // The product adds jitter to its delays.
  Math.random = randomNumbers('jitter');
  const pick = (choices) => choices[Math.floor(random() * choices.length)];
  return await ACTIONS[action].run({ world, host: hosts[member % hosts.length], pick });
}

/** Stops after the first step that shows a violation. */
export async function run(scenario: Scenario, trace: (line: string) => void = () => undefined): Promise<Run> {
  Math.random = randomNumbers('jitter');
  using handlers = new DisposableStack();
  await using world = new World(trace);
  const { verdicts } = world.model;
  const { network } = world.deployment;
  const onError = (error) => verdicts.violation('internal-error', error?.stack ?? String(error));
  process.on('uncaughtException', onError);
  handlers.defer(() => process.off('uncaughtException', onError));
  const effects: boolean[] = [];
  const failures: Failure[] = [];
  const collect = () => {
    for (const error of network.internalErrors.splice(0)) onError(error);
    const soFar = { ...scenario, steps: scenario.steps.slice(0, effects.length) };
    for (const violation of verdicts.violations.splice(0)) {
      trace(`  violation: ${violation.text}`);
      failures.push({ ...violation, scenario: soFar });
    }
  };
  await setUp(world, scenario.brokers).catch(onError);
  collect();
  for (const step of scenario.steps) {
    if (failures.length > 0) break;
    effects.push((await perform(world, step).catch(onError)) === true);
    collect();
  }
  return { effects, failures, rpcs: network.succeeded, limits: verdicts.appliedLimits };
}

/** Tells failures apart, but not by the numbers and names that change while a scenario shrinks. */
export function signatureOf({ kind, text }: Failure): string {
  return `${kind}: ${text.replace(/\S*[\d/]\S*/g, '_').slice(0, 70)}`;
}

export async function shrink(failure: Failure): Promise<Failure> {
  const results = new Map([[formatScenario(failure.scenario), failure]]);
  const passes = async (scenario: Scenario) => {
    const text = formatScenario(scenario);
    if (!results.has(text)) {
      const { failures } = await run(scenario);
      results.set(
        text,
        failures.find((other) => signatureOf(other) === signatureOf(failure)),
      );
    }
    return results.get(text) === undefined;
  };
  const { counterexample } = await fc.check(fc.asyncProperty(scenarios, passes), {
    examples: [[failure.scenario]],
    numRuns: 1,
  });
  return results.get(formatScenario(counterexample[0]));
}
