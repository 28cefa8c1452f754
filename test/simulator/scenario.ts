/** Generates, shrinks, prints and parses scenarios. */

import fc from 'fast-check';
import { ACTIONS, GROUPS } from './actions/groups.ts';
import { type Mix, STANDARD } from './mixes.ts';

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

const LAST_STEP: Step = { action: 'repair', member: 0, choice: 0 };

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

/** fast-check's own array shrinker needs thousands of runs for a list of this length, and a run takes seconds. */
class Scenarios extends fc.Arbitrary<Scenario> {
  readonly #mix: Mix;

  constructor(mix: Mix) {
    super();
    this.#mix = mix;
  }

  generate(random: fc.Random): fc.Value<Scenario> {
    const mix = this.#mix;
    const brokers = mix.brokers[random.nextInt(0, mix.brokers.length - 1)];
    const choices = [];
    for (const [share, groups] of GROUPS) {
      for (const group of Object.values(groups)) {
        if (random.nextDouble() >= mix.share(share)) continue;
        const emphasis = share < 1 && random.nextDouble() < 0.3 ? 30 : 10;
        for (const [name, { weight }] of Object.entries(group)) {
          choices.push({
            arbitrary: fc.constant(name),
            weight: Math.round(mix.weight(name, weight) * emphasis),
          });
        }
      }
    }
    const step = fc.record({ action: fc.oneof(...choices), member: fc.nat(2), choice: fc.nat(99) });
    const steps = fc
      .array(step, { minLength: mix.steps - 1, maxLength: mix.steps - 1 })
      .map((some) => [...some, LAST_STEP]);
    return new fc.Value({ brokers, steps: steps.generate(random, undefined).value }, undefined);
  }

  canShrinkWithoutContext(_value: unknown): _value is Scenario {
    return true;
  }

  /** The context holds the cuts that are still to be tried, so that a success does not start the search again. */
  shrink(scenario: Scenario, cuts: readonly Cut[] = cutsOf(scenario)): fc.Stream<fc.Value<Scenario>> {
    const candidates = cuts.map((cut, i) => new fc.Value(cut(scenario), cuts.slice(i + 1)));
    return fc
      .stream(candidates.values())
      .filter(({ value }) => formatScenario(value) !== formatScenario(scenario));
  }
}

type Cut = (scenario: Scenario) => Scenario;

/** Tries fewer brokers, then drops whole groups and actions, and then ever shorter runs of steps. The last step stays. */
function cutsOf({ steps }: Scenario): Cut[] {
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

export const scenarios = new Scenarios(STANDARD);

export function scenarioOf(seed: number, mix: Mix = STANDARD): Scenario {
  // Neighbouring seeds give fast-check's generator similar first values.
  return fc.sample(new Scenarios(mix), { seed: Math.imul(seed, 0x9e3779b1), numRuns: 2 })[1];
}
