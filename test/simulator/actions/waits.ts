/** A workload whose quorum has two branches and a waiting period, and the people who approve or veto its requests. */

import { MINUTE, WAIT } from '../model/terms.ts';
import { type Actions, action, type Turn } from './action.ts';
import { race, signing } from './spending.ts';
import { vote } from './votes.ts';

const ask = (turn: Turn) => race(turn, turn.pick([1, 2]), signing('firmware', 'an image'));

export const WAITS: Actions = {
  'sign-firmware': action(4, ask),

  /** Asks just before and just after the end of a wait that has just started. */
  'await-firmware': action(3, async (turn) => {
    await turn.world.pass(WAIT - MINUTE);
    const hasSigned = await ask(turn);
    await turn.world.pass(2 * MINUTE);
    return (await ask(turn)) || hasSigned;
  }),

  'approve-firmware': action(4, async (turn) => {
    const { world, pick } = turn;
    await ask(turn);
    const id = world.model.approvals.latest('firmware');
    if (id === undefined) return false;
    const hasVoted = await vote(turn, id, pick([['cy'], ['ann'], ['ann', 'ben']]));
    await ask(turn);
    return hasVoted;
  }),

  /** The second approver votes long after the first. */
  'approve-slowly': action(2, async (turn) => {
    await ask(turn);
    const id = turn.world.model.approvals.latest('firmware');
    if (id === undefined || !(await vote(turn, id, ['ann']))) return false;
    await turn.world.pass(WAIT + MINUTE);
    const hasVoted = await vote(turn, id, ['ben']);
    await ask(turn);
    return hasVoted;
  }),

  'veto-firmware': action(1, async ({ world, host, pick }) => {
    const id = world.model.approvals.latest('firmware');
    return id !== undefined && (await world.change(host, `approvals reject ${id}`, pick(['ann', 'cy'])));
  }),
};
