/** Stores a cluster's login turns, drains and PIN changes by token serial. Nothing here is derived from a PIN. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** Brokers take turns to log in, because none can know whether another is trying the same wrong PIN. */
export interface LoginTurn {
  /** The number of the last turn, or 0. */
  readonly number: number;
  readonly origin: string;
  /** The source of that broker's PIN, as its login ledger names it. */
  readonly pin: string;
  readonly isOpen: boolean;
  /** The number of turns with an unknown outcome since a PIN was last accepted. */
  readonly unknown: number;
  /** The origin of the broker whose PIN the token rejected. Empty if there has been none since the last `unblock`. */
  readonly refusedAt: string;
  readonly refusedPin: string;
  readonly unblocks: number;
}

export interface PinPlan {
  /** The number of the last plan, or 0. */
  readonly number: number;
  /** `joining`: the peers have yet to confirm that they hold logins. `changing`: C_SetPIN may have been called. */
  readonly step: 'none' | 'joining' | 'changing';
  /** The origin of the broker that runs the last plan. Empty after an operator's release. */
  readonly changer: string;
  /** The number of the changer's `PinRow` when the plan began. A later row shows how far the change got. */
  readonly rowNumber: number;
  /** Set by `tokens hold`. */
  readonly isHeld: boolean;
  readonly changes: number;
}

const NO_TURN: LoginTurn = {
  number: 0,
  origin: '',
  pin: '',
  isOpen: false,
  unknown: 0,
  refusedAt: '',
  refusedPin: '',
  unblocks: 0,
};
const NO_PLAN: PinPlan = { number: 0, step: 'none', changer: '', rowNumber: 0, isHeld: false, changes: 0 };

/** Returns true if a hold, or another broker's PIN change, blocks logins by `origin`. */
export function holdsLoginsOf({ step, changer, isHeld }: PinPlan, origin: string): boolean {
  return step === 'none' ? isHeld : changer !== origin;
}

export type SerialStore = Port<SerialRows>;

export class SerialRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  turn(serial: string): LoginTurn {
    const row = this.#store
      .sql(
        `SELECT number, origin, pin, open AS isOpen, unknown, refused_at AS refusedAt, refused_pin AS refusedPin, unblocks
         FROM login_turn WHERE serial = ?`,
      )
      .get(serial);
    return row === undefined ? NO_TURN : ({ ...row, isOpen: row['isOpen'] === 1 } as LoginTurn);
  }

  /**
   * Takes the turn after `last`, which counts as unknown if still open. Returns false if a later turn exists, the PIN
   * has changed more than `changes` times, or a rejection, hold or plan blocks the login.
   */
  takeTurn(
    serial: string,
    origin: string,
    pin: string,
    last: Pick<LoginTurn, 'number'>,
    changes: number,
  ): boolean {
    const [turn, plan] = [this.turn(serial), this.plan(serial)];
    if (turn.number !== last.number || turn.refusedAt !== '') return false;
    if (plan.changes !== changes || holdsLoginsOf(plan, origin)) return false;
    const unknown = turn.unknown + Number(turn.isOpen);
    this.#putTurn(serial, { ...turn, number: turn.number + 1, origin, pin, isOpen: true, unknown });
    return true;
  }

  /** @param outcome `harmless` means that no wrong PIN was sent, and possibly no PIN at all */
  endTurn(serial: string, number: number, outcome: 'accepted' | 'harmless' | 'unknown'): void {
    const turn = this.turn(serial);
    if (turn.number !== number || !turn.isOpen) return;
    const unknown = outcome === 'accepted' ? 0 : turn.unknown + Number(outcome === 'unknown');
    this.#putTurn(serial, { ...turn, isOpen: false, unknown });
  }

  /** Records a rejected PIN, even outside that broker's turn. Only the first rejection is kept. */
  putRefusal(serial: string, origin: string, pin: string): void {
    const turn = this.turn(serial);
    const first = turn.refusedAt === '' ? { refusedAt: origin, refusedPin: pin } : {};
    this.#putTurn(serial, { ...turn, ...first, isOpen: turn.isOpen && turn.origin !== origin });
  }

  /** @param givenUp the number of a turn whose broker is gone, which is closed. Any other open turn continues */
  unblock(serial: string, givenUp: number): void {
    const turn = this.turn(serial);
    this.#putTurn(serial, {
      ...turn,
      isOpen: turn.isOpen && turn.number !== givenUp,
      unknown: 0,
      refusedAt: '',
      refusedPin: '',
      unblocks: turn.unblocks + 1,
    });
  }

  #putTurn(serial: string, turn: LoginTurn): void {
    const { number, origin, pin, isOpen, unknown, refusedAt, refusedPin, unblocks } = turn;
    this.#store
      .sql('REPLACE INTO login_turn VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)')
      .run(serial, number, origin, pin, Number(isOpen), unknown, refusedAt, refusedPin, unblocks);
  }

  isDrained(serial: string): boolean {
    return this.#store.sql('SELECT 1 FROM token_out WHERE serial = ?').get(serial) !== undefined;
  }

  putDrain(serial: string): void {
    this.#store.sql('INSERT INTO token_out VALUES (?) ON CONFLICT DO NOTHING').run(serial);
  }

  removeDrain(serial: string): void {
    this.#store.sql('DELETE FROM token_out WHERE serial = ?').run(serial);
  }

  plan(serial: string): PinPlan {
    const row = this.#store
      .sql(
        'SELECT number, step, changer, row_number AS rowNumber, held AS isHeld, changes FROM pin_plan WHERE serial = ?',
      )
      .get(serial);
    return row === undefined ? NO_PLAN : ({ ...row, isHeld: row['isHeld'] === 1 } as PinPlan);
  }

  putHold(serial: string): void {
    this.#putPlan(serial, { ...this.plan(serial), isHeld: true });
  }

  /** @returns the plan's number, or undefined if a plan or hold exists or the broker has missed a PIN change */
  beginPlan(serial: string, changer: string, rowNumber: number, changes: number): number | undefined {
    const plan = this.plan(serial);
    if (plan.step !== 'none' || plan.isHeld || plan.changes !== changes) return undefined;
    this.#putPlan(serial, { ...plan, number: plan.number + 1, step: 'joining', changer, rowNumber });
    return plan.number + 1;
  }

  /** Call before C_SetPIN. @returns false if the plan has ended or a hold came first */
  beginChange(serial: string, number: number): boolean {
    const plan = this.plan(serial);
    if (plan.number !== number || plan.step === 'none' || (plan.step === 'joining' && plan.isHeld))
      return false;
    this.#putPlan(serial, { ...plan, step: 'changing' });
    return true;
  }

  /**
   * Ends the plan if it is still at the given step. `guess` is the source of the changer's next PIN. If the PIN is
   * unchanged, a rejection of `guess` is cleared, because it says nothing about the PIN that the brokers still use.
   */
  endPlan(serial: string, at: Pick<PinPlan, 'number' | 'step'>, isChanged: boolean, guess: string): void {
    const [plan, turn] = [this.plan(serial), this.turn(serial)];
    if (plan.number !== at.number || plan.step !== at.step || plan.step === 'none') return;
    this.#putPlan(serial, { ...plan, step: 'none', changes: plan.changes + Number(isChanged) });
    if (!isChanged && turn.refusedAt === plan.changer && turn.refusedPin === guess)
      this.#putTurn(serial, { ...turn, refusedAt: '', refusedPin: '' });
  }

  /** Ends the hold or plan that an operator has seen. @returns false if it has changed since */
  release(serial: string, at: Pick<PinPlan, 'number' | 'step' | 'changes'>, isChanged: boolean): boolean {
    const plan = this.plan(serial);
    if (plan.number !== at.number || plan.step !== at.step || plan.changes !== at.changes) return false;
    const changes = plan.changes + Number(isChanged);
    this.#putPlan(serial, { ...plan, step: 'none', changer: '', isHeld: false, changes });
    return true;
  }

  #putPlan(serial: string, { number, step, changer, rowNumber, isHeld, changes }: PinPlan): void {
    this.#store
      .sql('REPLACE INTO pin_plan VALUES (?, ?, ?, ?, ?, ?, ?)')
      .run(serial, number, step, changer, rowNumber, Number(isHeld), changes);
  }
}
