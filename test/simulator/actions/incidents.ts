/** A thief uses a workload's identity, a responder freezes it, and the security team asks whether that was enough. */

import { idOf } from '../deployment/policy.ts';
import { sleep } from '../deployment/virtual-time.ts';
import { Answer } from '../model/answers.ts';
import { checkVerdict } from '../model/containment.ts';
import { hasSucceeded, type Use } from '../model/outcome.ts';
import { DAY, KEYS } from '../model/terms.ts';
import type { World } from '../world.ts';
import { type Actions, action, type Turn } from './action.ts';
import { produce, readingOf } from './data.ts';

const FREEZE = `freeze workload ${idOf('leaked')}`;

async function steal(world: World): Promise<Use[]> {
  const record = world.model.holdings.of(KEYS.data).at(-1);
  if (record === undefined) return [];
  const request = { ...readingOf({ ...record }), workload: 'leaked' };
  return await world.requestAtOnce(world.deployment.running.map((host) => [host, request]));
}

/** Returns true if the report claims to be complete. */
async function askVerdict({ world, host }: Turn, line: string) {
  // A report's period excludes the present millisecond.
  await sleep(1);
  const result = await world.command(host, line);
  const answer = new Answer(world.model, host.name, result);
  const isComplete = answer.checkExit();
  if (isComplete && line.startsWith('audit impact')) {
    answer.checkAllowed(result.answer.uses, ({ workload }) => workload === 'leaked', world.incident.since);
  }
  checkVerdict(world.model, result, FREEZE, await steal(world));
  return isComplete;
}

export const INCIDENTS: Actions = {
  steal: action(3, async ({ world, host }) => {
    await produce(world, host, 'encrypt');
    if (!(await steal(world)).some(hasSucceeded)) return false;
    // The margin covers the entries that a slow clock has dated earlier.
    world.incident = { since: world.model.now() - DAY };
    return true;
  }),

  /** The responder may mistype the name first. */
  respond: action(4, async ({ world, host, pick }) => {
    if (world.incident === undefined) return false;
    const reference = world.uniqueName('INC');
    if (pick([true, false]) && world.model.situation.isHealthy) {
      for (const verb of ['freeze', 'unfreeze']) {
        await world.command(host, `${verb} workload ${idOf('laeked')} --reason ${reference}`);
      }
    }
    const { code } = await world.command(host, `${FREEZE} --reason ${reference}`);
    if (code !== 0 && code !== 5) return false;
    world.incident = { ...world.incident, reference, order: world.model.order };
    return true;
  }),

  'ask-impact': action(3, async (turn) => {
    const { incident } = turn.world;
    if (incident === undefined) return false;
    const since = new Date(incident.since).toISOString();
    return await askVerdict(turn, `audit impact --workload ${idOf('leaked')} --since ${since}`);
  }),

  'ask-incident': action(2, async (turn) => {
    const { incident, branchedAt } = turn.world;
    if (incident?.reference === undefined || incident.order < branchedAt) return false;
    return await askVerdict(turn, `incident report ${incident.reference}`);
  }),

  'end-incident': action(1, ({ world, host }) => world.change(host, `un${FREEZE}`)),
};
