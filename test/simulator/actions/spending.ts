/** Workloads whose requests use something up, and the people who approve them. */

import { changeBy } from '../model/commands.ts';
import { hasSucceeded, type Use } from '../model/outcome.ts';
import { DAILY_MAX, KEYS, MINUTE, POOL } from '../model/terms.ts';
import type { Request, World } from '../world.ts';
import { type Actions, action, type Turn } from './action.ts';
import { vote } from './votes.ts';

export function withNewId(world: World, request: Request): Request {
  const requestId = Buffer.from(world.uniqueName('a-unique-request'));
  return { ...request, fields: { ...request.fields, requestId } };
}

/** Returns the request of a use, with the same ID. */
export function retryOf(use: Use): Request {
  const { workload, operation, key, input, content, file, fields, deserves, from } = use;
  return { workload, operation, key, input, content, file, fields, deserves, from };
}

/** Sends requests at the same moment, spread over the running brokers. */
export async function race({ world, host }: Turn, count: number, request: Request): Promise<boolean> {
  const hosts = [host, ...world.deployment.running.filter((other) => other !== host)];
  const sent = Array.from({ length: count }, (_, i) => [hosts[i % hosts.length], withNewId(world, request)]);
  const uses = await world.requestAtOnce(sent);
  return uses.some(hasSucceeded);
}

export function signing(workload: string, content = 'a build'): Request {
  return {
    workload,
    operation: 'sign',
    key: KEYS.code,
    content,
    fields: { message: Buffer.from(content), algorithm: 'ES256' },
  };
}

function latestApproval(world: World): string | undefined {
  return world.model.approvals.latest('release');
}

export const BUDGETS: Actions = {
  'spend-daily': action(8, (turn) =>
    race(turn, turn.pick([1, DAILY_MAX, DAILY_MAX + 1]), signing('nightly')),
  ),
  'spend-lifetime': action(2, (turn) => race(turn, turn.pick([1, 2]), signing('trial'))),

  'spend-guarded': action(3, (turn) => {
    const { uses, spends } = turn.world.model;
    const earlier = uses.filter(
      ({ workload, order }) => workload === 'ledger' && order > spends.guardsResumedAt,
    );
    const payment = turn.pick([
      turn.world.uniqueName('payment'),
      ...earlier.slice(-2).map(({ content }) => content),
    ]);
    const fields = { claims: Buffer.from(JSON.stringify({ payment })), lifetimeSeconds: 300 };
    return race(turn, turn.pick([1, 2]), {
      workload: 'ledger',
      operation: 'sign-jwt',
      key: KEYS.jwt,
      content: payment,
      fields,
    });
  }),

  'claim-key': action(2, (turn) =>
    race(turn, turn.pick([1, 2]), {
      workload: 'app',
      operation: 'claim-key',
      key: POOL,
      fields: { pool: POOL, algorithm: 'ES256' },
    }),
  ),

  'fill-pool': action(1, async ({ world, host }) => {
    const { code } = await world.command(host, `keys pool fill ${POOL} --algorithm ES256 --size 3`);
    return code === 0;
  }),

  /** Sends a recent request again with its `request_id`, perhaps to another broker. */
  retry: action(3, async ({ world, host }) => {
    const first = world.model.uses.findLast(
      ({ fields, retryOf, deserves }) => fields.requestId !== undefined && retryOf === undefined && !deserves,
    );
    if (first === undefined || world.model.now() - first.at > MINUTE || first.lostBy !== undefined)
      return false;
    return hasSucceeded(await world.request(host, retryOf(first)));
  }),
};

export const APPROVALS: Actions = {
  release: action(6, (turn) => race(turn, turn.pick([1, 3]), signing('release', 'a release'))),

  approve: action(6, async (turn) => {
    const id = latestApproval(turn.world);
    return id !== undefined && (await vote(turn, id, turn.pick([['ann'], ['ben', 'ann'], ['ann', 'ben']])));
  }),

  /** Ann may have voted, and the request may be approved. She also stops the latest grant, which may be in use. */
  reject: action(0.6, async (turn) => {
    const { world, host } = turn;
    const reject = async (id?: string) =>
      id !== undefined && (await world.change(host, `approvals reject ${id}`, 'ann'));
    const isRejected = await reject(latestApproval(world));
    if (!(await reject(world.model.approvals.latest('deployer')))) return isRejected;
    await race(turn, 2, signing('deployer'));
    return true;
  }),

  withdraw: action(0.6, async ({ world, host, pick }) => {
    const id = latestApproval(world);
    if (id === undefined) return false;
    if (pick([true, false]))
      return (await world.command(host, `approvals withdraw ${id}`, 'release')).code === 0;
    const { response } = await world.deployment.network.call(host, 'release', 'KeyUse.WithdrawOwnApproval', {
      id,
    });
    world.model.approvals.forgetGrants();
    changeBy(world.model, 'release', response?.approval.state === 'withdrawn').impose(`close ${id}`);
    return response !== undefined;
  }),
};
