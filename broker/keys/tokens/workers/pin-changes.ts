/** Changes the PINs of tokens while they serve, each as a durable plan over its serial, and holds logins for a change elsewhere. */

import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import { BLANK_RECEIPT, readReceipt } from '../../../../hsm-adapters/supervisor/pin-receipt.ts';
import { pinName } from '../../../../hsm-adapters/supervisor/pin-source.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { SerialWork } from '../../../state/restriction-writes.ts';
import type { PinRow } from '../../../state/tables/pin-rows.ts';
import { isLoggedIn } from '../../token-keys.ts';
import type { ModuleSwaps } from './module-swaps.ts';
import { pinNoticeFile } from './pin-notice.ts';
import { hasChanged, type PinsInForce, releaseAdvice, writtenAt } from './pins-in-force.ts';
import { type PinTools, setPin } from './set-pin.ts';
import { type SwappingToken, started } from './swapping-token.ts';

/** A step that could not be done is tried again after so long. The login ledger keeps that from costing attempts. */
const RETRY_MS = 15_000;

interface PinChangesOptions extends PinTools {
  readonly pins: PinsInForce;
  readonly modules: Pick<ModuleSwaps, 'freshWorker'>;
  readonly tokens: () => readonly SwappingToken[];
  /** @throws Failure when the token's files are not fit for a worker */
  readonly check: (config: TokenConfig) => void;
  /** Where receipts and notices for `doctor` are kept: the state directory. */
  readonly directory: string;
  readonly log: Log;
}

/** The steps are `PIN_STEPS`. Each is in the state and in the log before its work begins, and its work may be done twice. */
export class PinChanges {
  readonly #options: PinChangesOptions;
  /** By serial, as are the next three. */
  readonly #turns = new SerialWork();
  readonly #running = new Map<string, Promise<void>>();
  /** What the plan waits for, or why the last one ended without a change. */
  readonly #problems = new Map<string, string>();
  readonly #retries = new Map<string, NodeJS.Timeout>();
  #isClosed = false;
  /** Set in a cluster, and asked before C_SetPIN: whether the other brokers still hold their logins for it. */
  mayChange: ((serial: string) => Promise<boolean>) | undefined;

  constructor(options: PinChangesOptions) {
    this.#options = options;
  }

  /** Goes on with what an earlier broker began. Resolves when no token is out of service that need not be. */
  async resume(): Promise<void> {
    await this.#options.pins.load();
    await Promise.all(
      this.#options.tokens().map((token) => {
        const running = this.goOn(token);
        return this.#rowOf(token).step === 'changing' ? running : undefined;
      }),
    );
  }

  /**
   * Begins a plan, or has it go on; durable when it resolves.
   *
   * @param othersHold the operator's word that no other broker will log in; without it the plan waits
   * @param gather has the other brokers of a cluster hold their logins, once nothing here speaks against the change
   * @throws Failure CONFLICT, also where `next_pin` is the PIN in use: it may lead to another by now, and the broker cannot look
   */
  change(token: SwappingToken, othersHold: boolean, gather?: (row: PinRow) => Promise<void>): Promise<void> {
    return this.#command(token, async (row) => {
      const { name } = token;
      const [old, next] = [pinName(token.current.config.pin), pinName(token.current.config.nextPin)];
      const isSame = row.old === old && row.next === next;
      if (row.step === 'changing') return;
      const objection = this.#options.pins.objectionToWorker(token.current.config);
      if (objection !== undefined) throw conflict(token, objection);
      if (row.step === 'changed' && isSame) return;
      if (row.step === 'changed')
        throw conflict(
          token,
          `no fresh worker has taken over with the PIN of ${row.next} yet; ${releaseAdvice(row.serial)}`,
        );
      if (row.step === 'done' && isSame)
        throw conflict(
          token,
          `its PIN was changed to that of ${next} already. To change it again, make that \`pin\` in lastmile.yaml, and name another \`next_pin\`. If it gives another PIN by now, the next login would be wrong: put the PIN that the token has where \`pin\` leads, then ${lastmile`tokens release ${row.serial} --use pin --reason '…'`}`,
        );
      if (next === '') throw conflict(token, NO_NEXT_PIN);
      if (row.step === 'waiting' && !isSame)
        throw conflict(
          token,
          `a change to the PIN of ${row.next} waits; ${lastmile`tokens release ${row.serial} --use pin --reason '…'`} ends it`,
        );
      if (!isLoggedIn(token))
        throw conflict(token, `it is ${token.state}; see ${lastmile`tokens status ${name}`}`);
      this.#options.check(token.current.config);
      await gather?.(row);
      if (othersHold) await replaceFile(this.#receipt(row), BLANK_RECEIPT);
      const written = writtenAt(token.current.config.nextPin);
      await this.#put(token, { step: othersHold ? 'changing' : 'waiting', old, next, written });
    });
  }

  /** When it resolves no login is under way, and none begins until `release`, over restarts too. Sessions stay. @throws Failure */
  hold(token: SwappingToken): Promise<void> {
    return this.#command(token, async ({ step, serial }) => {
      if (step !== 'none' && step !== 'done')
        throw conflict(
          token,
          `this broker has a plan of its own for the PIN (${step}); ${releaseAdvice(serial)}, and ends the plan`,
        );
      await this.#put(token, { isHeld: true });
      await token.betweenSwaps(async () => undefined);
    });
  }

  /**
   * The operator says which PIN the token has. Ends a hold or a plan; a fresh worker then tries that PIN once.
   *
   * @param tellOthers in a cluster, first; it also clears the ledger, which is that of all
   * @throws Failure
   */
  release(token: SwappingToken, use: 'pin' | 'next_pin', tellOthers?: () => Promise<void>): Promise<void> {
    return this.#command(token, async ({ serial }) => {
      const { pin, nextPin } = token.current.config;
      const [old, next] = use === 'pin' ? ['', pinName(pin)] : [pinName(pin), pinName(nextPin)];
      if (next === '') throw conflict(token, NO_NEXT_PIN);
      await tellOthers?.();
      await this.#put(token, { isHeld: false, step: 'changed', old, next, written: '' });
      if (tellOthers === undefined) await this.#options.ledger(token.name).clear(serial);
    });
  }

  /** Ends a hold because the cluster has. The ledger is not cleared: another broker's new PIN may just have been refused. @throws Failure */
  endHold(token: SwappingToken, isChanged: boolean): Promise<void> {
    return this.#command(token, async () => {
      const { pin, nextPin } = token.current.config;
      if (!isChanged) return await this.#put(token, { isHeld: false });
      if (nextPin === undefined) throw conflict(token, NO_NEXT_PIN);
      const [old, next] = [pinName(pin), pinName(nextPin)];
      await this.#put(token, { isHeld: false, step: 'changed', old, next, written: '' });
    });
  }

  describe(token: SwappingToken) {
    const row = this.#rowOf(token);
    const { serial, step, isHeld } = row;
    const problem = this.#problems.get(serial) ?? '';
    return {
      serial,
      step,
      isHeld,
      isRunning: this.#running.has(serial),
      problem,
      advice: this.#advice(token, row) ?? '',
    };
  }

  #advice({ name, current: { config } }: SwappingToken, row: PinRow): string | undefined {
    const { pins } = this.#options;
    if (row.step === 'changing') return 'its PIN is being changed, and its logins are held';
    if (row.step === 'waiting')
      return `the change of its PIN waits: run ${lastmile`tokens hold ${row.serial} --reason '…'`} at every other broker that has this PIN, then ${lastmile`tokens change-pin ${name} --others-hold --reason '…'`} here`;
    const objection = pins.objectionToWorker(config);
    if (objection !== undefined || !hasChanged(row) || row.old !== pinName(config.pin)) return objection;
    return `it has the PIN of ${row.next}: make that \`pin\` in lastmile.yaml, and remove \`next_pin\``;
  }

  /** After `tokens unblock`: a plan that waits goes on, and one that has failed is forgotten. */
  unblocked(token: SwappingToken): void {
    if (this.#problems.delete(this.#rowOf(token).serial)) void this.goOn(token);
  }

  /** Does what is left of the token's plan. Never rejects. */
  goOn(token: SwappingToken): Promise<void> {
    // First: a retry timer may fire after the state was closed.
    if (this.#isClosed) return Promise.resolve();
    const { serial, number } = this.#rowOf(token);
    if (number === 0 || !this.#options.tokens().includes(token)) return Promise.resolve();
    clearTimeout(this.#retries.get(serial));
    const running = this.#turns
      .inTurn(serial, () => this.#advance(token))
      .catch((error: unknown) => {
        this.#note(
          token,
          `the change of its PIN is not finished: ${error instanceof Error ? error.message : error}`,
        );
        this.#retries.set(serial, setTimeout(() => this.goOn(token), RETRY_MS).unref());
      })
      .finally(() => this.#running.get(serial) === running && this.#running.delete(serial));
    this.#running.set(serial, running);
    return running;
  }

  /**
   * To be called before the state is copied for a new broker. That broker starts all workers again if a row has changed since,
   * and those of a held token could not log in; and requests would be held while `close` waits for a plan.
   *
   * @returns throws Error when the upgrade has to be given up
   */
  checkForUpgrade(): () => void {
    const numbers = this.#options.tokens().map((token) => [token, this.#rowOf(token).number] as const);
    return () => {
      for (const [token, before] of numbers) {
        const { serial, number, step } = this.#rowOf(token);
        if (number !== before || (this.#running.has(serial) && (step === 'changing' || step === 'changed')))
          throw new Error(
            `token ${token.name} had its logins held or its PIN changed meanwhile: upgrade again when ${lastmile`status`} shows that this is over`,
          );
      }
    };
  }

  /** Waits for a C_SetPIN that is under way. The next broker does the rest. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#turns.settled();
  }

  async #advance(token: SwappingToken): Promise<void> {
    const row = this.#rowOf(token);
    await this.#record(token);
    this.#problems.delete(row.serial);
    if (row.step === 'changing') {
      const isEnded =
        (await this.mayChange?.(row.serial)) === false &&
        (await readReceipt(this.#receipt(row))) === 'unsent';
      const why = isEnded
        ? 'its plan was ended or held at another broker'
        : await token.betweenSwaps(() => setPin(token, row, this.#receipt(row), this.#options));
      if (this.#isClosed) return;
      await this.#put(token, { step: why === undefined ? 'changed' : 'none' });
      if (why !== undefined) this.#note(token, `its PIN was not changed: ${why}`);
    }
    const { step, isHeld } = this.#rowOf(token);
    // A worker that started during the hold.
    if (
      (step === 'none' || (step === 'done' && this.mayChange !== undefined)) &&
      !isHeld &&
      token.state === 'blocked'
    ) {
      await token.reconnect();
      await started(token);
    }
    if (step === 'changed') {
      // After a `release` the file may still be corrected, until the token has accepted what it holds.
      const { nextPin } = token.current.config;
      const written = row.written || (pinName(nextPin) === row.next ? writtenAt(nextPin) : '');
      const wentBack = await this.#options.modules.freshWorker(token);
      if (this.#isClosed && wentBack !== undefined) return;
      await started(token);
      if (wentBack !== undefined || !isLoggedIn(token)) throw new Error(wentBack ?? token.advice);
      await this.#put(token, { step: 'done', written });
    }
    await rm(this.#receipt(row), { force: true });
  }

  async #command(token: SwappingToken, act: (row: PinRow) => Promise<void>): Promise<void> {
    const before = this.#rowOf(token);
    const { serial } = before;
    if (serial === '')
      throw conflict(token, `it was never reached; see ${lastmile`tokens status ${token.name}`}`);
    if (this.#options.tokens().some((other) => other !== token && other.knownSerial === serial))
      throw conflict(token, `another token has serial ${serial} too: they cannot be told apart`);
    const busy = () =>
      conflict(token, `its PIN is being changed right now; ${lastmile`status`} shows how far that is`);
    if (this.#running.has(serial) && (before.step === 'changing' || before.step === 'changed')) throw busy();
    await this.#turns.inTurn(serial, async () => {
      if (this.#rowOf(token).number !== before.number) throw busy();
      try {
        await act(before);
      } catch (error) {
        // What is in the state is carried out, even if its entry has to wait for the log.
        if (this.#rowOf(token).number !== before.number) void this.goOn(token);
        throw error;
      }
    });
    void this.goOn(token);
  }

  async #put(token: SwappingToken, change: Partial<PinRow>): Promise<void> {
    const { pins, log } = this.#options;
    const row = this.#rowOf(token);
    await pins.put(row, change);
    log('info', `PIN change: ${change.step ?? 'held'}`, { token: token.name });
    await this.#record(token);
  }

  async #record(token: SwappingToken): Promise<void> {
    const { pins, directory } = this.#options;
    const row = this.#rowOf(token);
    await pins.record(row.serial);
    await replaceFile(pinNoticeFile(directory, row.serial), JSON.stringify(row));
  }

  #note(token: SwappingToken, problem: string): void {
    this.#problems.set(this.#rowOf(token).serial, problem);
    this.#options.log('error', problem, { token: token.name });
  }

  #rowOf(token: SwappingToken): PinRow {
    return this.#options.pins.rowOf(token.current.config);
  }

  #receipt({ serial }: PinRow): string {
    return join(this.#options.directory, `pin-change-${Buffer.from(serial).toString('hex')}`);
  }
}

export const NO_NEXT_PIN = `the configuration in force has no \`next_pin\` for it: say in lastmile.yaml where the new PIN comes from, then ${lastmile`config reload`}`;

export function conflict({ name }: SwappingToken, why: string): Failure {
  return new Failure('CONFLICT', `nothing is changed for token ${name}: ${why}`);
}
