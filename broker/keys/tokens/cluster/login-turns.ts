/** Lets the brokers of a cluster log in to a token one after the other, and none after the token has refused a PIN. */

import type { Hindrance, PinFlags } from '../../../../hsm-adapters/supervisor/ledger.ts';
import { holdsLoginsOf } from '../../../state/tables/serial-rows.ts';
import { type SerialView, unlessAway } from './serial-view.ts';

/** Longer than a supervisor lets a worker start, unless it is told otherwise. It is for one that ends without a word. */
const TURN_MS = 60_000;

/**
 * Above the broker's own ledger, which goes by the source of a PIN. Across machines a source says nothing: one path may hold two PINs,
 * and two paths one. Nor may brokers compare digests, from which a PIN can be guessed. So every PIN counts as the one that was refused.
 */
export class LoginTurns {
  readonly #view: SerialView;
  /** By serial: this broker has asked for the turn, or has it. */
  readonly #busy = new Map<string, NodeJS.Timeout>();
  /** By serial: what its own ledger does not tell of a turn. That it was not used, for its answer was lost; or that the PIN was accepted in it. */
  readonly #known = new Map<string, { readonly number: number; readonly outcome: 'harmless' | 'accepted' }>();
  /** By serial: the end of a turn that is on its way to the journal. */
  readonly #ending = new Map<string, Promise<unknown>>();

  constructor(view: SerialView) {
    this.#view = view;
  }

  /**
   * Undefined: the login may begin, and `end` has to follow.
   *
   * @throws Error when the token's flags decide and are not fresh: the next worker reads them again
   */
  async take(serial: string, pin: string, flags: PinFlags): Promise<Hindrance | undefined> {
    const hindrance = this.#busy.has(serial)
      ? waitFor('another login of this broker')
      : await this.#ask(serial, pin, flags);
    if (hindrance?.isPassing === true) await this.#view.nextLook();
    return hindrance;
  }

  async #ask(serial: string, pin: string, flags: PinFlags): Promise<Hindrance | undefined> {
    await this.settle(serial);
    const { cluster, steps, own } = this.#view;
    const last = this.#view.turn(serial);
    // The record of a turn may have come before the heartbeat of the broker that has just started.
    if (last.isOpen && !this.#view.isLive(last.origin)) await unlessAway(cluster.catchUp());
    if (this.#busy.has(serial)) return waitFor('another login of this broker');
    const [turn, plan] = [this.#view.turn(serial), this.#view.plan(serial)];
    const { changes } = this.#view.followed(serial);
    if (turn.refusedAt !== '') return { isPassing: false, why: this.refusal(serial)! };
    if (holdsLoginsOf(plan, cluster.origin) || plan.changes !== changes)
      return waitFor('the end of a change of its PIN');
    const wasAccepted = own.lastLogin(serial, pin)?.outcome === 'accepted';
    if (cluster.obstacle !== undefined) {
      // This PIN was right, and the token itself says that nobody has sent a wrong one since.
      if (!wasAccepted || !flags.isUncounted || plan.step !== 'none')
        return waitFor(`the shared database (${cluster.obstacle})`);
      requireFresh(flags);
      this.#occupy(serial);
      return undefined;
    }
    const isUnderWay = turn.origin === cluster.origin || this.#view.isLive(turn.origin);
    if (turn.isOpen && (isUnderWay || turn.number !== last.number))
      return waitFor(`the login of ${turn.origin}`);
    const unknown = turn.unknown + Number(turn.isOpen);
    if (unknown > 0) {
      requireFresh(flags);
      // Where flags prove nothing, one broker whose PIN was right goes on: its login resets the count, or is the last.
      if (!flags.isUncounted && (flags.isCounted || !wasAccepted || unknown > 1))
        return {
          isPassing: false,
          why: `a login was begun at ${turn.origin} and its outcome is not known: make sure that every broker has the right PIN`,
        };
    }
    this.#occupy(serial);
    let isTaken: boolean | undefined;
    try {
      isTaken = await unlessAway(
        steps.takeTurn(serial, cluster.origin, pin, { number: turn.number }, changes),
      );
    } finally {
      if (isTaken !== true) this.#vacate(serial);
    }
    if (isTaken === undefined) this.#known.set(serial, { number: turn.number + 1, outcome: 'harmless' });
    else this.#known.delete(serial);
    return isTaken === true ? undefined : waitFor('its turn to log in');
  }

  #occupy(serial: string): void {
    this.#busy.set(serial, setTimeout(() => this.#busy.delete(serial), TURN_MS).unref());
  }

  #vacate(serial: string): void {
    clearTimeout(this.#busy.get(serial));
    this.#busy.delete(serial);
  }

  /** Once the broker's own ledger has all that it will get of the login. */
  async end(serial: string, isAccepted: boolean): Promise<void> {
    this.#vacate(serial);
    if (isAccepted) this.#known.set(serial, { number: this.#view.turn(serial).number, outcome: 'accepted' });
    await this.settle(serial);
  }

  /** Ends a turn of this broker in which nobody logs in, by what its own ledger has: also one from before a crash. */
  async settle(serial: string): Promise<void> {
    const { cluster, steps, own } = this.#view;
    await this.#ending.get(serial);
    const { isOpen, origin, number, pin } = this.#view.turn(serial);
    if (!isOpen || origin !== cluster.origin || this.#busy.has(serial) || cluster.obstacle !== undefined)
      return;
    const outcome = own.lastLogin(serial, pin)?.outcome;
    const isHarmless = outcome === 'accepted' || outcome === 'cleared';
    const known = this.#known.get(serial);
    const ending =
      outcome === 'rejected'
        ? steps.putRefusal(serial, origin, pin)
        : steps.endTurn(
            serial,
            number,
            known?.number === number ? known.outcome : isHarmless ? 'harmless' : 'unknown',
          );
    this.#ending.set(serial, Promise.allSettled([ending]));
    await unlessAway(ending);
  }

  /** It holds here from now on, over a restart too. */
  async refuse(serial: string, pin: string): Promise<void> {
    const { cluster, steps } = this.#view;
    if (this.#view.turn(serial).refusedAt === '')
      await unlessAway(steps.putRefusal(serial, cluster.origin, pin));
  }

  /** Tells all of a PIN that was refused while this broker was alone, and that it would send. */
  async bringIn(serial: string, pin: string): Promise<void> {
    if (this.#view.own.lastLogin(serial, pin)?.outcome === 'rejected') await this.refuse(serial, pin);
  }

  /** Why no broker logs in, for operators; undefined: no PIN was refused. */
  refusal(serial: string): string | undefined {
    const { refusedAt, refusedPin } = this.#view.turn(serial);
    if (refusedAt === '') return undefined;
    return `the token rejected the PIN of ${refusedPin} at ${refusedAt}, and no broker logs in: correct it wherever it is wrong`;
  }

  /** At all brokers. @throws Failure STATE_UNAVAILABLE */
  async unblock(serial: string): Promise<void> {
    const { cluster, steps } = this.#view;
    await cluster.catchUp();
    await this.settle(serial);
    const { origin, number } = this.#view.turn(serial);
    await steps.unblock(serial, origin === cluster.origin || this.#view.isLive(origin) ? 0 : number);
  }

  /** Clears this broker's own ledger where an operator has unblocked the token anywhere. Not under a login, whose record would go too. */
  followUnblocks(serial: string): void {
    const { unblocks } = this.#view.turn(serial);
    if (unblocks === this.#view.followed(serial).unblocks || this.#busy.has(serial)) return;
    this.#view.own.clearLogins(serial);
    this.#view.noteFollowed(serial, { unblocks });
  }
}

function waitFor(what: string): Hindrance {
  return { isPassing: true, why: `its login waits for ${what}` };
}

function requireFresh({ isFresh }: PinFlags): void {
  if (!isFresh) throw new Error('the token is asked again whether it has counted a wrong PIN');
}
