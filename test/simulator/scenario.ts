/** Prints, parses and shortens scenarios. */

import { ACTIONS, GROUPS } from './actions/groups.ts';
import type { World } from './world.ts';

export interface Step {
  readonly action: string;
  /** Selects the broker. */
  readonly member: number;
  /** Seeds the action's other choices. */
  readonly choice: number;
}

export interface Scenario {
  readonly brokers: number;
  readonly steps: readonly Step[];
}

/** The source of a run's steps: a seed or a scenario. */
export interface Script {
  readonly brokers: number;
  stepsIn(world: World): Iterable<Step>;
}

export function replayOf({ brokers, steps }: Scenario): Script {
  return { brokers, stepsIn: () => steps };
}

/** For example, `2 encrypt:1:17 leave:0:4`: the number of brokers, and then the steps. */
export function formatScenario({ brokers, steps }: Scenario): string {
  return [brokers, ...steps.map(({ action, member, choice }) => `${action}:${member}:${choice}`)].join(' ');
}

export function parseScenario(text: string): Scenario {
  const [brokers, ...words] = text.trim().split(/\s+/);
  if (!/^[123]$/.test(brokers))
    throw new RangeError('a scenario starts with its number of brokers: 1, 2 or 3');
  const steps = words.map((word) => {
    const [, action, member = 0, choice = 0] = /^([a-z-]+)(?::(\d+))?(?::(\d+))?$/.exec(word) ?? [];
    if (!Object.hasOwn(ACTIONS, action))
      throw new RangeError(
        `\`${word}\` is not ACTION:MEMBER:CHOICE; the actions are ${Object.keys(ACTIONS).join(', ')}`,
      );
    return { action, member: Number(member), choice: Number(choice) };
  });
  return { brokers: Number(brokers), steps };
}

type Cut = (scenario: Scenario) => Scenario;

/** Tries fewer brokers, then drops whole groups and actions, and then ever shorter runs of steps. The last step stays. */
export function cutsOf({ steps }: Scenario): Cut[] {
  const fewerBrokers = [1, 2].map((most) => (scenario) => ({
    ...scenario,
    brokers: Math.min(most, scenario.brokers),
  }));
  const earlier = steps.slice(0, -1);
  const groups = GROUPS.flatMap(([, some]) => Object.values(some));
  const parts = groups.map((group) => earlier.filter(({ action }) => action in group));
  parts.push(...Map.groupBy(earlier, ({ action }) => action).values());
  for (const length of [32, 8, 1, 1])
    parts.push(...Map.groupBy(earlier, (_, i) => Math.floor(i / length)).values());
  const without = (part) => (scenario) => ({
    ...scenario,
    steps: scenario.steps.filter((step) => !part.includes(step)),
  });
  return [...fewerBrokers, ...parts.map(without)];
}
