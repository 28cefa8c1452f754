/**
 * What the brokers of a cluster share about a token, by its serial: whose turn it is to log in, whether it is drained, and who changes
 * its PIN. Names of tokens and sources of PINs are each broker's own, and nothing here is derived from a PIN.
 */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** Brokers log in one after the other: none can tell whether its PIN is the one that another is trying. */
export interface LoginTurn {
  /** Of the last turn; 0: there was none. */
  readonly number: number;
  readonly origin: string;
  /** Where that broker's PIN comes from, as its own ledger names it. */
  readonly pin: string;
  readonly isOpen: boolean;
  /** Turns that ended without an outcome since a PIN was last accepted. */
  readonly unknown: number;
  /** The broker whose PIN the token has refused; empty: none since the last `unblock`. */
  readonly refusedAt: string;
  readonly refusedPin: string;
  readonly unblocks: number;
}

export interface PinPlan {
  /** Of the last plan; 0: there was none. */
  readonly number: number;
  /** `joining`: the others hold their logins and say so. `changing`: C_SetPIN may have been called. */
  readonly step: 'none' | 'joining' | 'changing';
  /** Of the last plan; empty: an operator has ended it. */
  readonly changer: string;
  /** Of the changer's own `PinRow` when the plan began: a later one tells how far it came. */
  readonly rowNumber: number;
  /** By `tokens hold`. */
  readonly isHeld: boolean;
  /** How often the token has got its next PIN. */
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

/** Whether a hold, or another broker's plan, keeps this broker from logging in. */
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
   * Takes the turn after `last`. One that is still open is passed over, and counts as without an outcome.
   *
   * @param last as the broker has judged it
   * @param changes of the PIN, as far as the broker has followed them
   * @returns false: something has come between, or speaks against a login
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

  /** @param outcome `harmless`: no wrong PIN was sent in it, and perhaps none at all */
  endTurn(serial: string, number: number, outcome: 'accepted' | 'harmless' | 'unknown'): void {
    const turn = this.turn(serial);
    if (turn.number !== number || !turn.isOpen) return;
    const unknown = outcome === 'accepted' ? 0 : turn.unknown + Number(outcome === 'unknown');
    this.#putTurn(serial, { ...turn, isOpen: false, unknown });
  }

  /** Whether or not it was that broker's turn. The first one is kept. */
  putRefusal(serial: string, origin: string, pin: string): void {
    const turn = this.turn(serial);
    const first = turn.refusedAt === '' ? { refusedAt: origin, refusedPin: pin } : {};
    this.#putTurn(serial, { ...turn, ...first, isOpen: turn.isOpen && turn.origin !== origin });
  }

  /** @param givenUp the number of a turn whose broker is gone; any other that is open goes on */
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

  /** @returns its number; undefined: there is a plan or a hold, or the PIN has changed more often than the broker knows */
  beginPlan(serial: string, changer: string, rowNumber: number, changes: number): number | undefined {
    const plan = this.plan(serial);
    if (plan.step !== 'none' || plan.isHeld || plan.changes !== changes) return undefined;
    this.#putPlan(serial, { ...plan, number: plan.number + 1, step: 'joining', changer, rowNumber });
    return plan.number + 1;
  }

  /** Before C_SetPIN. @returns false: the plan has ended, or a hold has come before */
  beginChange(serial: string, number: number): boolean {
    const plan = this.plan(serial);
    if (plan.number !== number || plan.step === 'none' || (plan.step === 'joining' && plan.isHeld))
      return false;
    this.#putPlan(serial, { ...plan, step: 'changing' });
    return true;
  }

  /**
   * Ends a plan that is still at this step.
   *
   * @param guess the changer's next PIN: that the token has refused it says nothing against the one that all go on with
   */
  endPlan(serial: string, at: Pick<PinPlan, 'number' | 'step'>, isChanged: boolean, guess: string): void {
    const [plan, turn] = [this.plan(serial), this.turn(serial)];
    if (plan.number !== at.number || plan.step !== at.step || plan.step === 'none') return;
    this.#putPlan(serial, { ...plan, step: 'none', changes: plan.changes + Number(isChanged) });
    if (!isChanged && turn.refusedAt === plan.changer && turn.refusedPin === guess)
      this.#putTurn(serial, { ...turn, refusedAt: '', refusedPin: '' });
  }

  /** An operator ends the hold or the plan that they have seen. @returns false: it is another by now */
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
