/** Rotates a serving token's PIN as a durable plan per serial, and holds logins while another broker changes it. */

import { rm } from 'node:fs/promises';
import type { TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import { hasSharedLogin, profileOf } from '../../../../hsm-adapters/profiles/token-profile.ts';
import { sealedHint } from '../../../../hsm-adapters/supervisor/pin-custody.ts';
import { BLANK_RECEIPT, readReceipt } from '../../../../hsm-adapters/supervisor/pin-receipt.ts';
import { mayBeMisplacedPin, pinName } from '../../../../hsm-adapters/supervisor/pin-source.ts';
import { lastmile } from '../../../base/command-hint.ts';
import type { Step } from '../../../base/remedy.ts';
import { SerialWork } from '../../../base/serial-work.ts';
import { messageOf } from '../../../base/unknown.ts';
import type { Alarm } from '../../../common/alarms/alarm.ts';
import { remedyMetadata } from '../../../common/alarms/remedy-text.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import { statePath } from '../../../common/state-files/names.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { NAMES_NO_FILE } from '../../../common/text/secret-path.ts';
import type { PinRow } from '../../../state/tables/pin-rows.ts';
import { isLoggedIn } from '../../token-keys.ts';
import { type ActivePins, releaseHint, releaseSteps, writtenAt } from './active-pins.ts';
import type { ModuleSwaps } from './module-swaps.ts';
import { failedProblem, type PinProblem, planProblem, stuckProblem } from './pin-problems.ts';
import { pinStatusFile } from './pin-status-file.ts';
import { type PinTools, setPin } from './set-pin.ts';
import { type SwappingToken, waitUntilStarted } from './swapping-token.ts';
import { workerAlarm } from './worker-alarm.ts';

/** Retry interval for a failed step. The login ledger ensures that this does not use up PIN retries. */
const RETRY_MS = 15_000;

interface PinChangesOptions extends PinTools {
  readonly pins: ActivePins;
  readonly modules: Pick<ModuleSwaps, 'freshWorker'>;
  readonly tokens: () => readonly SwappingToken[];
  /** @throws Failure if the token's files fail the worker's safety checks */
  readonly check: (config: TokenConfig) => void;
  /** The state directory, which holds the receipts and the PIN status files for `doctor`. */
  readonly directory: string;
  readonly log: Log;
}

/** Runs `PIN_STEPS`. Each step is stored and audited before its work starts, and the work is idempotent. */
export class PinChanges {
  readonly #options: PinChangesOptions;
  /** This field and the next three are keyed by serial. */
  readonly #serialWork = new SerialWork();
  readonly #running = new Map<string, Promise<void>>();
  /** Why the plan is blocked, or why the last one ended without a change. */
  readonly #problems = new Map<string, PinProblem>();
  readonly #retries = new Map<string, NodeJS.Timeout>();
  /** The serials of the tokens that were unblocked, or whose plan has moved, since the start. */
  readonly #attended = new Set<string>();
  #isClosed = false;
  /** Set in a cluster. Checks, just before C_SetPIN, that the other brokers still hold their logins. */
  mayChange: ((serial: string) => Promise<boolean>) | undefined;

  constructor(options: PinChangesOptions) {
    this.#options = options;
  }

  /** Resumes interrupted PIN changes. Waits only for those that are keeping a token out of service. */
  async resume(): Promise<void> {
    await this.#options.pins.load();
    await Promise.all(
      this.#options.tokens().map((token) => {
        const running = this.runPlan(token);
        return this.#rowOf(token).step === 'changing' ? running : undefined;
      }),
    );
  }

  /**
   * Durably starts or continues a PIN change, which waits until the operator asserts `othersHold`. `gather` makes peers
   * hold their logins after the local checks pass.
   * @throws Failure CONFLICT, also if `next_pin` is the source in use: the broker cannot see whether it has changed
   */
  change(token: SwappingToken, othersHold: boolean, gather?: (row: PinRow) => Promise<void>): Promise<void> {
    return this.#command(token, async (row) => {
      const { name } = token;
      const old = pinName(token.current.config.pin);
      const next = pinName(token.current.config.nextPin);
      const isSame = row.old === old && row.next === next;
      if (row.step === 'changing') return;
      requirePin(token);
      if (hasSharedLogin(token.settings))
        throw conflict(
          token,
          "it has a shared login, and a PIN change needs a second one: stop the broker, change the PIN with the vendor's tools, store it in the source for `pin`, then start the broker",
        );
      const blocker = this.#options.pins.loginProblem(token.current.config);
      if (blocker !== undefined) throw conflict(token, blocker.text, blocker.remedy);
      if (row.step === 'changed' && isSame) return;
      if (row.step === 'changed') {
        throw conflict(
          token,
          `no fresh worker has taken over with the PIN of ${row.next} yet; ${releaseHint(row.serial)}`,
          releaseSteps(row.serial),
        );
      }
      if (row.step === 'done' && isSame)
        throw conflict(
          token,
          `its PIN was already changed to the one in ${next}. To change it again, set \`pin\` to that source in lastmile.yaml, and configure a new \`next_pin\`. If that source now holds a different PIN, the next login would fail: store the token's current PIN in the source for \`pin\`, then run ${lastmile`tokens release ${row.serial} --use pin --reason '…'`}`,
        );
      if (next === '') throw conflict(token, noNextPinToChangeTo(name, gather !== undefined));
      if (row.step === 'waiting' && !isSame)
        throw conflict(
          token,
          `a change to the PIN of ${row.next} waits; ${lastmile`tokens release ${row.serial} --use pin --reason '…'`} ends it`,
        );
      if (!isLoggedIn(token))
        throw conflict(token, `it is ${token.state}; see ${lastmile`tokens status ${name}`}`);
      if (profileOf(token)?.loginPerSession && !token.isDrained)
        throw conflict(
          token,
          `its worker keeps the PIN, and would go on sending the old one: first run ${lastmile`tokens drain ${name} --wait --reason '…'`}`,
        );
      const absent = absentNextPinProblem(token);
      if (absent !== undefined) throw conflict(token, absent);
      this.#options.check(token.current.config);
      await gather?.(row);
      if (othersHold) await replaceFile(this.#receipt(row), BLANK_RECEIPT);
      const written = writtenAt(token.current.config.nextPin);
      await this.#put(token, { step: othersHold ? 'changing' : 'waiting', old, next, written });
    });
  }

  /** Durably blocks logins until `release`, and resolves once none is in progress. Existing sessions continue. */
  hold(token: SwappingToken): Promise<void> {
    return this.#command(token, async ({ step, serial }) => {
      if (step !== 'none' && step !== 'done') {
        throw conflict(
          token,
          `this broker has a plan of its own for the PIN (${step}); ${releaseHint(serial)}, and ends the plan`,
          releaseSteps(serial),
        );
      }
      await this.#put(token, { isHeld: true });
      await token.betweenSwaps(async () => undefined);
    });
  }

  /** Ends a hold or plan; a new worker tries `use` once. `notifyPeers` runs first and clears the shared ledger. */
  release(token: SwappingToken, use: 'pin' | 'next_pin', notifyPeers?: () => Promise<void>): Promise<void> {
    return this.#command(token, async ({ serial }) => {
      const { pin, nextPin } = token.current.config;
      const [old, next] = use === 'pin' ? ['', pinName(pin)] : [pinName(pin), pinName(nextPin)];
      if (next === '') throw conflict(token, NO_NEXT_PIN);
      if (mayBeMisplacedPin(use === 'pin' ? pin : nextPin)) {
        throw conflict(token, `its \`${use}\` ${NAMES_NO_FILE}`);
      }
      await notifyPeers?.();
      await this.#put(token, { isHeld: false, step: 'changed', old, next, written: '' });
      if (notifyPeers === undefined) await this.#options.ledger(token.name).clear(serial);
    });
  }

  /** Ends a hold that the cluster released. Keeps the ledger: the token may just have rejected a peer's new PIN. */
  endHold(token: SwappingToken, isChanged: boolean): Promise<void> {
    return this.#command(token, async () => {
      const { pin, nextPin } = token.current.config;
      if (!isChanged) return await this.#put(token, { isHeld: false });
      if (nextPin === undefined) throw conflict(token, NO_NEXT_PIN);
      const old = pinName(pin);
      const next = pinName(nextPin);
      await this.#put(token, { isHeld: false, step: 'changed', old, next, written: '' });
    });
  }

  describe(token: SwappingToken) {
    const row = this.#rowOf(token);
    const { serial, step, isHeld } = row;
    const problem = this.#problems.get(serial)?.text ?? '';
    return {
      serial,
      step,
      isHeld,
      isRunning: this.#running.has(serial),
      problem,
      advice: planProblem(this.#options.pins, token.current.config)?.text ?? '',
    };
  }

  /** Returns the setting whose PIN the next login sends, or undefined while logins are withheld. */
  settingInUse({ current: { config } }: SwappingToken): 'pin' | 'next_pin' | undefined {
    const { pins } = this.#options;
    if (pins.loginProblem(config) !== undefined) return undefined;
    return pinName(pins.pinOf(config)) === pinName(config.pin) ? 'pin' : 'next_pin';
  }

  alarms(token: SwappingToken): Alarm[] {
    const failure = this.#problems.get(this.#rowOf(token).serial);
    return [failure, planProblem(this.#options.pins, token.current.config)]
      .filter((problem) => problem !== undefined)
      .map((problem) => workerAlarm(problem.id, token.name, problem));
  }

  /** True if nothing has superseded a PIN change that failed before the start. */
  isUnattended(token: SwappingToken): boolean {
    const { serial, step } = this.#rowOf(token);
    return step === 'none' && !this.#attended.has(serial);
  }

  /** Call after `tokens unblock`. Resumes a blocked plan, or clears the error of a failed one. */
  unblocked(token: SwappingToken): void {
    const { serial } = this.#rowOf(token);
    this.#attended.add(serial);
    if (this.#problems.delete(serial)) void this.runPlan(token);
  }

  /** Runs the remaining steps of the token's plan. Never rejects. */
  runPlan(token: SwappingToken): Promise<void> {
    // Check this first, because a retry timer may fire after the state is closed.
    if (this.#isClosed) return Promise.resolve();
    const { serial, number } = this.#rowOf(token);
    if (number === 0 || !this.#options.tokens().includes(token)) return Promise.resolve();
    clearTimeout(this.#retries.get(serial));
    const running = this.#serialWork
      .inTurn(serial, () => this.#advance(token))
      .catch((error: unknown) => {
        this.#reportProblem(token, stuckProblem(serial, messageOf(error)));
        this.#retries.set(serial, setTimeout(() => this.runPlan(token), RETRY_MS).unref());
      })
      .finally(() => this.#running.get(serial) === running && this.#running.delete(serial));
    this.#running.set(serial, running);
    return running;
  }

  /**
   * Call before copying the state for an upgrade; the result throws if the upgrade must abort. After a later PIN row
   * change the new broker restarts all workers, and a held one could not log in. `close` would also stall on a plan.
   */
  checkForUpgrade(): () => void {
    const shared = this.#options.tokens().find(({ settings }) => hasSharedLogin(settings));
    if (shared !== undefined)
      throw new Error(
        `token ${shared.name} has a shared login, so two brokers cannot use it at once: stop the broker, then start the new version`,
      );
    const numbers = this.#options.tokens().map((token) => [token, this.#rowOf(token).number] as const);
    return () => {
      for (const [token, before] of numbers) {
        const { serial, number, step } = this.#rowOf(token);
        const isChanging = this.#running.has(serial) && (step === 'changing' || step === 'changed');
        if (number !== before || isChanging)
          throw new Error(
            `token ${token.name} had its logins held or its PIN changed meanwhile: upgrade again when ${lastmile`status`} shows that this is over`,
          );
      }
    };
  }

  /** Waits for any C_SetPIN in progress. The next broker finishes the plan. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#serialWork.settled();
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
      if (why !== undefined) this.#reportProblem(token, failedProblem(token.name, why));
    }
    const { step, isHeld } = this.#rowOf(token);
    const isSettled = step === 'none' || (step === 'done' && this.mayChange !== undefined);
    // Reconnect a worker that started during the hold and could not log in.
    if (isSettled && !isHeld && token.state === 'blocked') {
      await token.reconnect();
      await waitUntilStarted(token);
    }
    if (step === 'changed') {
      // After a `release`, the operator may still correct the file until the token accepts its PIN.
      const { nextPin } = token.current.config;
      const written = row.written || (pinName(nextPin) === row.next ? writtenAt(nextPin) : '');
      const wentBack = await this.#options.modules.freshWorker(token);
      if (this.#isClosed && wentBack !== undefined) return;
      await waitUntilStarted(token);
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
    await this.#serialWork.inTurn(serial, async () => {
      if (this.#rowOf(token).number !== before.number) throw busy();
      try {
        await act(before);
      } catch (error) {
        // Carry out a stored change even if its audit entry could not be written yet.
        if (this.#rowOf(token).number !== before.number) void this.runPlan(token);
        throw error;
      }
    });
    void this.runPlan(token);
  }

  async #put(token: SwappingToken, change: Partial<PinRow>): Promise<void> {
    const { pins, log } = this.#options;
    const row = this.#rowOf(token);
    await pins.put(row, change);
    this.#attended.add(row.serial);
    log('info', `PIN change: ${change.step ?? 'held'}`, { token: token.name });
    await this.#record(token);
  }

  async #record(token: SwappingToken): Promise<void> {
    const { pins, directory } = this.#options;
    const row = this.#rowOf(token);
    await pins.record(row.serial);
    await replaceFile(pinStatusFile(directory, row.serial), JSON.stringify(row));
  }

  #reportProblem(token: SwappingToken, problem: PinProblem): void {
    this.#problems.set(this.#rowOf(token).serial, problem);
    this.#options.log('error', problem.text, { token: token.name });
  }

  #rowOf(token: SwappingToken): PinRow {
    return this.#options.pins.rowOf(token.current.config);
  }

  #receipt({ serial }: PinRow): string {
    return statePath(this.#options.directory, 'pinChangeReceipt', Buffer.from(serial).toString('hex'));
  }
}

export const NO_NEXT_PIN = `the active configuration has no \`next_pin\` for it: set the new PIN's source in lastmile.yaml, then run ${lastmile`config reload`}`;

function noNextPinToChangeTo(name: string, isCluster: boolean): string {
  if (isCluster) return NO_NEXT_PIN;
  return `${NO_NEXT_PIN}; or, on the broker's host, run ${lastmile`tokens change-pin ${name} --new-pin-file FILE --reason '…'`}`;
}

export function conflict({ name }: SwappingToken, why: string, remedy: readonly Step[] = []): Failure {
  return new Failure('CONFLICT', `nothing is changed for token ${name}: ${why}`, {
    because: 'token-state',
    metadata: remedyMetadata(remedy),
  });
}

export function absentNextPinProblem({ name, current }: SwappingToken): string | undefined {
  if (mayBeMisplacedPin(current.config.nextPin)) return `its \`next_pin\` ${NAMES_NO_FILE}`;
  const hint = sealedHint(name, current.config.nextPin);
  return hint && `its \`next_pin\` is sealed: ${hint}`;
}

function requirePin(token: SwappingToken): void {
  if (token.settings.pin.kind !== 'none') return;
  throw conflict(token, 'it has `login: none`, and so no PIN to change');
}
