/** Measures the CPU time of two requests that must not depend on the number of other keys. */

import { Agent } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect } from '../../broker/client/client.ts';
import { startAgent } from '../../test/fakes/agent/agent.ts';
import { issueSvid } from '../../test/fakes/instance/instance-clients.ts';
import { send } from '../../test/journeys/rotation/http.ts';
import { connection } from '../bench-instance.ts';
import { cpuMs } from '../linux-processes.ts';
import { DEADLINE_MS, type Estate, forRange, LAST_KEY, teamId } from './estate.ts';

/** Takes one sample, in CPU milliseconds. */
type Cost = () => Promise<number>;

/** Processes are idle if they use less than `cpuMs` within `windowMs`. */
const IDLE = { windowMs: 50, cpuMs: 2.5 };

function totalCpuMs(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => sum + cpuMs(pid), 0);
}

/** Waits until the processes are idle, and returns their CPU time. */
async function cpuMsOnceIdle(pids: readonly number[]): Promise<number> {
  const signal = AbortSignal.timeout(DEADLINE_MS);
  for (;;) {
    const before = totalCpuMs(pids);
    await delay(IDLE.windowMs, undefined, { signal });
    const after = totalCpuMs(pids);
    if (after - before < IDLE.cpuMs) return after;
  }
}

/** Starts a Transit agent. A sample is the CPU time of one signature in the agent and all the broker's processes. */
export async function transitCost(
  estate: Estate,
  seconds: number,
  resources: AsyncDisposableStack,
): Promise<Cost> {
  const agent = await startAgent(['transit', '--instance', estate.instance.directory, '--as', 'payments']);
  resources.defer(async () => void (await agent.stop()));
  const connections = resources.adopt(new Agent({ keepAlive: true }), (open) => open.destroy());
  const sign = async (message: string) => {
    const { content } = await send(
      `http://localhost/v1/transit/sign/${LAST_KEY}`,
      { socketPath: agent.socket, agent: connections },
      { input: btoa(message) },
    );
    return Buffer.from(JSON.parse(content).data.signature.split(':').at(-1), 'base64');
  };
  const pids = [agent.pid, ...estate.pids];
  return async () => {
    const before = totalCpuMs(pids);
    const { signed } = await estate.load(seconds, sign);
    return (totalCpuMs(pids) - before) / signed;
  };
}

/**
 * Connects one watcher for each team. A sample creates a key for the first team, and lasts until that team has seen it
 * and the broker is idle, so that it includes any work for the other watchers.
 */
export async function newKeyCost(
  estate: Estate,
  watchers: number,
  resources: AsyncDisposableStack,
): Promise<Cost> {
  const owner = await watchAs(0, estate, resources);
  let disturbance: Error | undefined;
  await forRange(1, watchers, async (team) => {
    const disturbed = (cause: unknown) => {
      disturbance ??= new Error(`the watch of team ${team} returned, though its keys are unchanged`, {
        cause,
      });
    };
    (await watchAs(team, estate, resources)).next().then(disturbed, disturbed);
  });
  const { pids } = estate;
  let created = 0;
  return async () => {
    const key = `teams/0/new-${created++}`;
    const before = await cpuMsOnceIdle(pids);
    const [{ value }] = await Promise.all([owner.next(), estate.createKey(key)]);
    if (!value?.keys.some((seen) => seen.key === key)) throw new Error(`the watcher did not see ${key}`);
    const after = await cpuMsOnceIdle(pids);
    if (disturbance !== undefined) throw disturbance;
    return after - before;
  };
}

/** Watches all of a team's keys under its own identity and connection. The first response is already read. */
async function watchAs(team: number, { instance }: Estate, resources: AsyncDisposableStack) {
  await issueSvid(instance, `team-${team}`, { spiffeId: teamId(team) });
  const file = (name: string) => join(instance.directory, 'pki', name);
  const svid = {
    certificateFile: file(`team-${team}.crt`),
    keyFile: file(`team-${team}.key`),
    trustBundleFile: file('ca.crt'),
  };
  const client = resources.use(await connect({ ...connection(instance, 'payments'), svid }));
  const watch = client.watchKeys({ deadlineMs: DEADLINE_MS });
  await watch.next();
  return watch;
}
