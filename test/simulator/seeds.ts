/** Turns a seed into steps. It chooses each step when its turn comes, among the actions that can succeed then. */

import { hash } from 'node:crypto';
import { ACTIONS, GROUPS } from './actions/groups.ts';
import { OPENINGS, PLOTS, type Plot, type Stage } from './actions/plots.ts';
import { PRECONDITIONS } from './actions/preconditions.ts';
import type { Host } from './deployment/host.ts';
import type { Mix } from './mixes.ts';
import { sum } from './model/answers.ts';
import type { Script, Step } from './scenario.ts';
import type { World } from './world.ts';

/** The share of a chosen group's actions that a seed keeps. */
const KEPT_SHARE = 0.85;
/** How often a plot starts after a step that is not part of one. */
const PLOT_SHARE = 0.06;
/** How often a plot skips a stage. */
const SKIP_SHARE = 0.03;
/** How often one of the seed's own actions comes before a stage. */
const DETOUR_SHARE = 0.1;
/** An accident matters most at the member that has just done something. */
const SAME_MEMBER_SHARE = 0.7;
/** Many checks need a healthy deployment, so most accidents end soon. */
const REPAIR_SHARE = 0.25;

for (const name of [
  ...Object.keys(PRECONDITIONS),
  ...PLOTS.flatMap(({ needs, stages }) => [needs, stages].flat(2)),
]) {
  if (!(name in ACTIONS))
    throw new Error(`a plot or a precondition names \`${name}\`, which is not an action`);
}

export function randomNumbers(seed: string): () => number {
  let drawn = 0;
  return () => hash('sha256', `${seed} ${drawn++}`, 'buffer').readUInt32BE() / 2 ** 32;
}

/** Draws the seed's own subset of the actions, with their weights (swarm testing). */
function drawWeights(random: () => number, mix: Mix): Map<string, number> {
  const weights = new Map<string, number>();
  for (const [share, groups] of GROUPS) {
    for (const group of Object.values(groups)) {
      if (random() >= mix.share(share)) continue;
      const emphasis = share < 1 && random() < 0.3 ? 3 : 1;
      for (const [name, { weight }] of Object.entries(group)) {
        if (share === 1 || random() < KEPT_SHARE) weights.set(name, mix.weight(name, weight) * emphasis);
      }
    }
  }
  return weights;
}

export function scriptOf(seed: number, mix: Mix): Script {
  const random = randomNumbers(`seed ${seed}`);
  const below = (count: number) => Math.floor(random() * count);
  const opening = OPENINGS[seed % OPENINGS.length];
  const brokers = mix.brokers?.[below(mix.brokers.length)] ?? opening.brokers;
  const length = mix.steps[below(mix.steps.length)];
  const weights = drawWeights(random, mix);

  function weighted<T>(choices: readonly T[], weightOf: (choice: T) => number): T | undefined {
    let left = random() * sum(choices.map(weightOf));
    return choices.find((choice) => {
      left -= weightOf(choice);
      return left < 0;
    });
  }

  const unusedPlots = new Set(PLOTS);
  let stages: Stage[] = [];

  function start(plot: Plot | undefined): void {
    unusedPlots.delete(plot);
    stages = plot?.stages.filter(() => random() >= SKIP_SHARE) ?? [];
  }

  function choose(world: World, host: Host): string {
    if (host.broker === undefined) return 'repair';
    const isPossible = (name: string) => PRECONDITIONS[name]?.(world, host) ?? true;
    const own = [...weights.keys()].filter(isPossible);
    if (stages.length === 0 && !world.model.situation.isHealthy && random() < REPAIR_SHARE) return 'repair';
    if (stages.length === 0 && random() < PLOT_SHARE) {
      const possible = [...unusedPlots].filter(({ needs }) => needs.some(isPossible));
      start(weighted(possible, (plot) => plot.brokers.length));
    }
    while (stages.length > 0 && random() >= DETOUR_SHARE) {
      const action = weighted(stages.shift().filter(isPossible), () => 1);
      if (action !== undefined) return action;
    }
    return weighted(own, (name) => weights.get(name));
  }

  function* stepsIn(world: World): Generator<Step> {
    start(opening.plot);
    let member = below(3);
    for (let step = 1; step < length || stages.length > 0; step++) {
      if (random() >= SAME_MEMBER_SHARE) member = below(3);
      yield { action: choose(world, world.deployment.hostOf(member)), member, choice: below(100) };
    }
    yield { action: 'repair', member: 0, choice: 0 };
  }
  return { brokers, stepsIn };
}
