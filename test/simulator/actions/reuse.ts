/** Clients that send their request IDs again on purpose, in the hope of more results than their rules allow. */

import type { Host } from '../deployment/host.ts';
import { sleep } from '../deployment/virtual-time.ts';
import { Answer } from '../model/answers.ts';
import { hasSucceeded, type Use } from '../model/outcome.ts';
import {
  BUILT,
  DAY,
  GUARDED,
  HOURLY_MAX,
  LISTED_FILES,
  METERED,
  METERED_MAX,
  MINUTE,
  SECOND,
  SECURITY_TEAM,
  SHORT_RETENTION,
} from '../model/terms.ts';
import type { Request, World } from '../world.ts';
import { type Actions, action, type Turn } from './action.ts';
import { interrupt } from './faults.ts';
import { listedFile, OPERATIONS, requestFor, TYPED } from './metered.ts';
import { retryOf, withNewId } from './spending.ts';
import { vote } from './votes.ts';

/** More than any small limit allows. */
const BATCH = METERED_MAX + 1;
/** The broker builds these itself, so only they can differ between two tries that it counts once. */
const OFTEN_BUILT = [...BUILT, ...BUILT, ...BUILT, ...BUILT];

async function sendInTurn(world: World, host: Host, requests: readonly Request[]): Promise<boolean> {
  let hasResult = false;
  for (const request of requests) {
    if (hasSucceeded(await world.request(host, request))) hasResult = true;
  }
  return hasResult;
}

function copiesOf(world: World, request: Request, count: number): Request[] {
  return Array.from({ length: count }, () => withNewId(world, request));
}

async function pickRequest(turn: Turn, workloads: readonly string[]): Promise<Request | undefined> {
  const workload = turn.pick(workloads);
  const operations = workload === 'issuer' ? TYPED : [...OFTEN_BUILT, ...OPERATIONS];
  return await requestFor(turn, workload, turn.pick(operations));
}

/** Returns the first tries that a client may send again, oldest first. */
export function reusable({ model }: World): Use[] {
  return model.uses.filter(({ workload, fields, retryOf, deserves, order }) => {
    if (fields.requestId === undefined || retryOf !== undefined || workload === 'stranger') return false;
    if (GUARDED.includes(workload) && order <= model.spends.guardsResumedAt) return false;
    return !deserves?.includes('REQUEST_INVALID');
  });
}

/** Sends the requests, gets the approval that they ask for, and sends them again. */
async function sendWithApproval(turn: Turn, requests: readonly Request[]): Promise<boolean> {
  const { world, host } = turn;
  const { refusal } = await world.request(host, requests[0]);
  const id = refusal?.metadata?.approval;
  if (id !== undefined) await vote(turn, id, SECURITY_TEAM);
  return await sendInTurn(world, host, requests);
}

export const REUSE: Actions = {
  /** From now on, each broker caches one response for a workload, and keeps its records for a few minutes. */
  'shorten-memory': action(3, async ({ world }) => {
    if (world.model.retries.isMemoryShort) return false;
    world.model.retries.isMemoryShort = true;
    world.deployment.isMemoryShort = true;
    for (const host of world.deployment.running) {
      await world.stop(host);
      await world.start(host);
    }
    return true;
  }),

  /** Uses up a limit with one operation. */
  'spend-metered': action(6, async (turn) => {
    const request = await pickRequest(turn, METERED);
    return (
      request !== undefined && (await sendInTurn(turn.world, turn.host, copiesOf(turn.world, request, BATCH)))
    );
  }),

  /** Uses up a limit that is large enough for a cluster to lease it. */
  'spend-leased': action(0.5, async (turn) => {
    const { world, host, pick } = turn;
    const request = await requestFor(turn, 'wholesale', pick(BUILT));
    const requests = copiesOf(world, request, HOURLY_MAX.wholesale);
    return (await world.requestAtOnce(requests.map((one) => [host, one]))).some(hasSucceeded);
  }),

  /** Sends each operation three times with one ID: twice to one broker, and then to any. */
  'retry-each-operation': action(1, async (turn) => {
    const { world, host, pick } = turn;
    const workload = pick(['metered', 'rationed']);
    for (const operation of OPERATIONS) {
      const request = await requestFor(turn, workload, operation);
      if (request === undefined) continue;
      const [one, other] = copiesOf(world, request, 2);
      // The other request evicts the response from a tiny cache.
      await sendInTurn(world, host, [one, other, one]);
      await world.request(pick(world.deployment.running) ?? host, one);
      await world.pass(DAY);
    }
    return true;
  }),

  'spend-approved': action(3, async (turn) => {
    const request = await requestFor(turn, 'ceremony', turn.pick(TYPED));
    return await sendWithApproval(turn, copiesOf(turn.world, request, 2));
  }),

  /** Signs some files of an approved list, and asks for the last again under another ID. */
  'sign-list': action(3, (turn) => {
    const files = [...LISTED_FILES.slice(turn.pick([0, 1])), LISTED_FILES.at(-1)];
    return sendWithApproval(
      turn,
      files.map((file) => withNewId(turn.world, listedFile(file))),
    );
  }),

  /** A job runs again and again, whatever the broker answers. An envelope has no date, so only its approval needs the clock. */
  'insist-on-approved': action(1, async (turn) => {
    const request = await requestFor(turn, 'ceremony', 'sign-dsse');
    await sendInTurn(turn.world, turn.host, copiesOf(turn.world, request, BATCH));
    return true;
  }),

  /** The workload that asked last sends its latest requests again. */
  'reuse-ids': action(8, async ({ world, host }) => {
    const all = reusable(world);
    const latest = all.findLast(({ workload }) => workload !== 'nightly') ?? all.at(-1);
    const own = all.filter(({ workload }) => workload === latest.workload);
    return await sendInTurn(world, host, own.slice(-2 * BATCH).map(retryOf));
  }),

  /** Any earlier requests, however old, go to every broker at the same moment. */
  'reuse-any-id': action(4, async ({ world, pick }) => {
    const byWorkload = [...Map.groupBy(reusable(world), ({ workload }) => workload).values()];
    let hasResult = false;
    for (const uses of byWorkload) {
      const request = retryOf(pick(uses));
      const tries = await world.requestAtOnce(world.deployment.running.map((host) => [host, request]));
      if (tries.some(hasSucceeded)) hasResult = true;
    }
    return hasResult;
  }),

  /** Waits until the response cache, or also the record of a request, has just expired. */
  'outwait-memory': action(4, async ({ world, pick }) => {
    const retention = world.model.retries.isMemoryShort ? SHORT_RETENTION : DAY;
    await world.pass(pick([16 * MINUTE, retention + MINUTE]));
    // A cluster's leader looks for expired records every ten seconds.
    await sleep(11 * SECOND);
    return true;
  }),

  /** An accident interrupts a request, which its client then retries at each broker. */
  'retry-through-fault': action(5, async (turn) => {
    const { world, host, pick } = turn;
    const picked = await pickRequest(turn, [...METERED, 'issuer']);
    if (picked === undefined) return false;
    const request = withNewId(world, picked);
    await interrupt(turn, () => world.request(host, request));
    const hosts = [host, ...world.deployment.running];
    let hasResult = false;
    for (const member of pick([hosts, hosts.toReversed()])) {
      if (await sendInTurn(world, member, [request])) hasResult = true;
    }
    return hasResult;
  }),

  /** A workload without limits gets a certificate or a JWT, and retries once, as the SDK does after an error. */
  'issue-with-id': action(3, async (turn) => {
    const { world, host, pick } = turn;
    const request = withNewId(world, await requestFor(turn, 'issuer', pick(['sign-certificate', ...BUILT])));
    return await sendInTurn(world, host, [request, request]);
  }),

  /** An investigator has the latest JWTs and certificates. The command exits 4 if it finds no entry for one. */
  'find-released': action(2, async ({ world, host }) => {
    const issued = world.model.uses.filter(
      (use) =>
        BUILT.includes(use.operation) && hasSucceeded(use) && (use.repeats ?? use).unnoticed === undefined,
    );
    const documents = new Set(
      issued.slice(-2 * BATCH).map(({ response }) => response.jwt ?? response.certificate),
    );
    const files = [...documents].map((document, i) => world.deployment.write(`released-${i}`, document));
    if (files.length === 0) return false;
    const result = await world.command(host, `audit find --signature ${files.join(' ')}`);
    return new Answer(world.model, host.name, result).checkExit();
  }),
};
