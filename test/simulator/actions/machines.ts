/** Restarts, crashes, wrong clocks and the passing of time. */

import { sleep } from '../deployment/virtual-time.ts';
import { DAY, DESTROY_AFTER, HOUR, MINUTE } from '../model/terms.ts';
import { type Action, type Actions, action, type Turn } from './action.ts';
import { signJwt } from './data.ts';
import { INTERRUPTIBLE, INTERRUPTION_DELAYS_MS } from './interruptible.ts';
import { BUDGETS } from './spending.ts';

/** The size of a bundle, which is the unit of pruning. */
const BUNDLE_ENTRIES = 256;

/** Services do not wait for their turn: they call every broker, whatever has just happened. */
async function backgroundTraffic(turn: Turn): Promise<void> {
  for (const host of turn.world.deployment.running) await signJwt(turn.world, host);
  if (turn.pick([true, false])) await BUDGETS['spend-daily'].run(turn);
}

function waiting(weight: number, spans: readonly number[]): Action {
  return action(weight, async (turn) => {
    await turn.world.pass(turn.pick(spans));
    await backgroundTraffic(turn);
    return true;
  });
}

export const TIME: Actions = {
  'hours-pass': waiting(5, [2 * MINUTE, 2 * HOUR, 9 * HOUR, 17 * HOUR]),
  'days-pass': waiting(2, [2 * DAY, 8 * DAY]),
};

export const AGEING: Actions = {
  'months-pass': waiting(2, [35 * DAY, 100 * DAY]),

  /** Fills a bundle of the audit log, and waits until retention has archived it. */
  prune: action(0.7, async ({ world, host }) => {
    const { network } = world.deployment;
    for (let sent = 0; sent < BUNDLE_ENTRIES; sent += 16) {
      await Promise.all(
        Array.from({ length: 16 }, () => network.call(host, 'app', 'KeyUse.GenerateRandom', { length: 8 })),
      );
    }
    await world.pass(70 * DAY);
    await world.pass(HOUR);
    const { answer } = await world.command(host, 'audit query --kind policy --count');
    return answer?.logs.some(({ prunedBefore }) => prunedBefore > 0) ?? false;
  }),

  reindex: action(0.5, async ({ world, host }) => (await world.command(host, 'audit reindex')).code === 0),
  reload: action(0.5, async ({ world, host }) => (await world.command(host, 'config reload')).code === 0),
};

export const RESTARTS: Actions = {
  restart: action(2, async ({ world, host }) => {
    await world.stop(host);
    return (await world.start(host)) === undefined;
  }),

  /** Everything is switched off for a weekend. */
  downtime: action(0.6, async ({ world }) => {
    const { running } = world.deployment;
    for (const host of running) await world.stop(host);
    await world.pass(3 * DAY);
    for (const host of running) await world.start(host);
    return running.length > 0;
  }),

  /** Kills the broker in the middle of another action. Its service manager may restart it. */
  crash: action(2, async (turn) => {
    const { world, host, pick } = turn;
    if (host.broker === undefined) return false;
    const delayMs = pick(INTERRUPTION_DELAYS_MS);
    const staysDown = pick([false, false, true]) && world.deployment.running.length > 1;
    const interrupted = pick(INTERRUPTIBLE).run(turn);
    if (delayMs > 0) await sleep(delayMs);
    await Promise.all([world.stop(host, 'crashed'), interrupted]);
    if (!staysDown) await world.start(host);
    return true;
  }),
};

export const MAINTENANCE: Actions = {
  stop: action(3, async ({ world, host }) => {
    const { running, hosts } = world.deployment;
    // Operators stop one member at a time. Crashes take care of the worse cases.
    if (running.length < 2 || running.length < hosts.length) return false;
    await world.stop(host);
    return true;
  }),

  start: action(1, async ({ world, pick }) => {
    const host = pick(world.deployment.hosts.filter(({ broker }) => broker === undefined));
    return host !== undefined && (await world.start(host)) === undefined;
  }),
};

/** The machine's clock steps while the broker runs, or while the machine reboots. */
function clockError(weight: number, errorsMs: readonly number[]): Action {
  return action(weight, async (turn) => {
    const { world, host, pick } = turn;
    const reboots = pick([true, false]);
    if (reboots) await world.stop(host);
    host.clockErrorMs = pick(errorsMs);
    world.model.situation.begin('wrong-clock', host.name);
    world.model.clocks.wrongDates++;
    world.noteWrongClock();
    if (reboots) await world.start(host);
    await backgroundTraffic(turn);
    return true;
  });
}

export const CLOCKS: Actions = {
  'wrong-clock': clockError(1.5, [9 * HOUR, -9 * HOUR, 5 * MINUTE, 2 * DAY]),
  /** The error is longer than a destruction's waiting period. */
  'wrong-date': clockError(0.7, [DESTROY_AFTER + 12 * HOUR]),
};
