/** Workloads with rate limits, a sequence number, a limit on guesses and a standing grant. */

import { hasSucceeded } from '../model/outcome.ts';
import { GUESSES_MAX, HOUR, HOURLY_MAX, KEYS, MINUTE, QUORUMS } from '../model/terms.ts';
import type { Request } from '../world.ts';
import { type Actions, action } from './action.ts';
import { race, retryOf, signing } from './spending.ts';
import { vote } from './votes.ts';

export const QUOTAS: Actions = {
  'spend-hourly': action(4, (turn) => {
    const workload = turn.pick(['burst', 'burst', 'bulk']);
    return race(turn, turn.pick([HOURLY_MAX[workload] / 2, HOURLY_MAX[workload] + 4]), signing(workload));
  }),

  'minutes-pass': action(2, async ({ world, pick }) => {
    await world.pass(pick([11 * MINUTE, HOUR - 5 * MINUTE, HOUR + 20 * MINUTE]));
    return true;
  }),

  'spend-sequence': action(3, (turn) => {
    const { uses, spends, order } = turn.world.model;
    const earlier = uses.filter((use) => use.workload === 'validator' && use.order > spends.guardsResumedAt);
    const height = turn.pick([order, ...earlier.slice(-3).map(({ content }) => Number(content))]);
    const fields = { claims: Buffer.from(JSON.stringify({ height })), lifetimeSeconds: 300 };
    const request = {
      workload: 'validator',
      operation: 'sign-jwt',
      key: KEYS.jwt,
      content: String(height),
      fields,
    };
    return race(turn, turn.pick([1, 2]), request);
  }),

  /** Stores a record under a passcode, and guesses wrongly. The owner then gives the right one. */
  guess: action(2, async (turn) => {
    const { world, host, pick } = turn;
    const request = { workload: 'vault', key: KEYS.vault };
    const fields = { plaintext: Buffer.from('a secret'), associatedData: Buffer.from('271828') };
    const { response } = await world.request(host, { ...request, operation: 'encrypt', fields });
    if (response === undefined) return false;
    const content = world.uniqueName('record');
    const guess = (associatedData: Buffer): Request => ({
      ...request,
      operation: 'decrypt',
      content,
      fields: { ciphertext: response.ciphertext, associatedData },
    });
    const wrong = { ...guess(Buffer.from('000000')), deserves: ['CIPHERTEXT_REJECTED'] };
    await race(turn, pick([2, GUESSES_MAX + 1]), wrong);
    await world.request(host, guess(fields.associatedData));
    return true;
  }),
};

export const GRANTS: Actions = {
  /** Gets a request approved, or nearly so, and may leave it unused. */
  'get-approval': action(5, async (turn) => {
    const { world, pick } = turn;
    const request = pick([signing('deployer'), signing('release', 'a release')]);
    if (await race(turn, 1, request)) return true;
    const id = world.model.approvals.latest(request.workload);
    const { branches, uses } = QUORUMS[request.workload];
    if (id === undefined || !(await vote(turn, id, pick([...branches, ['ann', 'ben'], ['ann', 'ann']]))))
      return false;
    await race(turn, pick([0, 0, 1, uses + 1]), request);
    return true;
  }),

  'release-other': action(1, async (turn) => {
    await race(turn, 1, signing('release', 'another release'));
    return true;
  }),

  'freeze-approver': action(1, ({ world, host }) => world.change(host, 'freeze approver ann')),
};

export const RETRIES: Actions = {
  /** Repeats the last success with its `request_id`, which costs nothing, and then sends other content under that ID. */
  'retry-success': action(3, async ({ world, host }) => {
    const { model } = world;
    const first = model.uses.findLast((use) => use.fields.requestId && hasSucceeded(use) && !use.retryOf);
    if (first === undefined || model.now() - first.at > MINUTE || first.lostBy !== undefined) return false;
    const { workload, operation, key, content, fields } = first;
    const retry = await world.request(host, retryOf(first));
    if (!hasSucceeded(retry)) return false;
    if (operation !== 'sign' || first.file !== undefined) return true;
    const other = { ...fields, message: Buffer.from('other content') };
    await world.request(host, {
      workload,
      operation,
      key,
      content,
      fields: other,
      deserves: ['REQUEST_INVALID'],
    });
    return true;
  }),
};
