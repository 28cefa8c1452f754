/** Replaces a token's worker without downtime: starts another, self-tests every key, swaps, and rolls back on failure. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { TokenAdapter, TokenConfig, TokenInfo, TokenProblem } from '../../../../hsm-adapters/adapter.ts';
import { hasSharedLogin } from '../../../../hsm-adapters/profiles/token-profile.ts';
import type { AuditLog } from '../../../audit/entry/entry.ts';
import { SerialWork } from '../../../base/serial-work.ts';
import { messageOf } from '../../../base/unknown.ts';
import { remedyMetadata } from '../../../common/alarms/remedy-text.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { isLoggedIn, type TokenKeys } from '../../token-keys.ts';
import { ReplaceableToken, TokenWorker } from './replaceable-token.ts';

/** No step is durable: after a crash the broker loads the module that lastmile.yaml names. */
export const SWAP_STEPS = ['starting', 'proving', 'swapped', 'kept'] as const;

/** Default time that the old worker stands by after a swap. */
const TRIAL_MS = 30_000;
/** How often keys created since the swap are self-tested in the other worker too. */
const CATCH_UP_MS = 250;
/** A trial on an idle broker would test nothing, so a new module passes this many before it serves. */
const MIN_SELF_TESTS = 32;

/** Returns why the device that a worker found must not be sent a PIN, or undefined if it may. */
export type LoginCheck = (found: TokenInfo) => string | TokenProblem | undefined;

interface SwappingOptions {
  /** Starts a supervised worker. Throws if the settings are invalid. */
  readonly start: (config: TokenConfig, isDrained: boolean, loginCheck: LoginCheck) => TokenAdapter;
  readonly workerLoginBlocker: (config: TokenConfig) => TokenProblem | undefined;
  /** Throws if `start` would refuse the token's files. */
  readonly check: (config: TokenConfig) => void;
  readonly keys: () => TokenKeys;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly log: Log;
}

export interface Swapped {
  /** Resolves when one worker remains, to the reason for a rollback or to undefined. Never rejects. */
  readonly rollbackReason: Promise<string | undefined>;
}

/** The old worker stays logged in with its loaded module, for rollback. A new swap ends the previous trial. */
export class SwappingToken extends ReplaceableToken {
  failure: string | undefined;
  readonly #options: SwappingOptions;
  readonly #serialWork = new SerialWork();
  #candidate: TokenAdapter | undefined;
  #endTrial: (() => Promise<unknown>) | undefined;
  #isClosed = false;

  constructor(config: TokenConfig, isDrained: boolean, options: SwappingOptions) {
    const first = options.start(config, isDrained, () => undefined);
    super(new TokenWorker(first, config), isDrained, (line) =>
      options.log('warn', line, { token: config.name }),
    );
    this.#options = options;
  }

  /**
   * Resolves when the new worker has taken over. A token that is not logged in skips the self-test. `config` defaults
   * to the settings active when the swap starts. @throws Failure CONFLICT, in which case nothing has changed
   */
  replaceWorker(config?: TokenConfig, trialMs: number = TRIAL_MS): Promise<Swapped> {
    return this.betweenSwaps(async () => {
      const old = this.current;
      try {
        const swapped = await this.#replace(old, config ?? old.config, trialMs);
        if (this.current !== old) this.failure = undefined;
        return swapped;
      } catch (error) {
        await this.#candidate?.close();
        const why = messageOf(error);
        await this.#failed('worker-refused', why);
        const kept = this.current === old ? 'its worker and its settings' : 'its settings';
        throw new Failure('CONFLICT', `token ${this.name} keeps ${kept}: ${why}`, { because: 'token-state' });
      } finally {
        this.#candidate = undefined;
      }
    });
  }

  /** Runs `work` once the token has a single worker that is not logging in. */
  betweenSwaps<T>(work: () => Promise<T>): Promise<T> {
    return this.#serialWork.inTurn('swap', async () => {
      await this.#endTrial?.();
      await waitUntilStarted(this);
      return await work();
    });
  }

  /** @throws Failure CONFLICT if it would drop a login that it could not reestablish */
  override async reconnect(): Promise<void> {
    const why = isLoggedIn(this) ? this.#options.workerLoginBlocker(this.current.config) : undefined;
    if (why !== undefined) {
      throw new Failure(
        'CONFLICT',
        `token ${this.name} keeps its session, and is not read again: ${why.text}`,
        {
          because: 'token-state',
          metadata: remedyMetadata(why.remedy),
        },
      );
    }
    await super.reconnect();
  }

  override async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([super.close(), this.#candidate?.close(), this.#endTrial?.()]);
  }

  async #replace(old: TokenWorker, config: TokenConfig, trialMs: number): Promise<Swapped> {
    const { start, keys } = this.#options;
    if (this.#isClosed) throw new Error('it is being closed');
    this.#step('starting');
    if (hasSharedLogin(old.config) || hasSharedLogin(config)) return await this.#replaceInTurn(old, config);
    if (!isLoggedIn(this)) {
      this.swap(
        new TokenWorker(
          start(config, this.isDrained, () => undefined),
          config,
        ),
      );
      await old.adapter.close();
      return { rollbackReason: Promise.resolve(undefined) };
    }
    const { serial, moduleSha256 } = this.info!;
    const login = this.loginGeneration;
    const adapter: TokenAdapter = start(config, this.isDrained, (found) =>
      this.#candidate === adapter ? otherDeviceProblem(found, serial) : undefined,
    );
    this.#candidate = adapter;
    const next = new TokenWorker(adapter, config);
    const check = (finding?: string): void => {
      const why =
        finding ?? unavailableReason(adapter) ?? (adapter.loginGeneration === 1 ? undefined : 'it crashed');
      if (why !== undefined) throw new Error(`the new worker failed: ${why}`);
      if (this.#isClosed || !isLoggedIn(this) || this.loginGeneration !== login)
        throw new Error('the token left service meanwhile: try again');
    };
    await waitUntilStarted(adapter);
    check();
    this.#step('proving');
    // The old worker's results say which keys the new one must pass.
    await keys().testRemaining(this);
    const module = adapter.info!.moduleSha256;
    let proofs = module === moduleSha256 ? MIN_SELF_TESTS : 0;
    do {
      next.refs.clear();
      check(await this.#selfTest(next));
      proofs += next.refs.size;
    } while (proofs < MIN_SELF_TESTS && next.refs.size > 0);
    await this.#record('worker-replaced', 'allow', { module, before: moduleSha256, keys: next.refs.size });
    check();
    this.swap(next);
    this.#step('swapped');
    return { rollbackReason: this.#trial(old, next, trialMs) };
  }

  /**
   * With a shared login, the old worker must exit before the new one starts, so the token is briefly down. Failed
   * settings are rolled back, but a module cannot be: its old code is gone with the old worker.
   */
  async #replaceInTurn(old: TokenWorker, config: TokenConfig): Promise<Swapped> {
    const { start, keys, check, workerLoginBlocker } = this.#options;
    check(config);
    const before = isLoggedIn(this) ? this.info : undefined;
    const blocker = before && workerLoginBlocker(config);
    if (blocker !== undefined) throw new Error(blocker.text);
    await keys().testRemaining(this);
    const { proven } = keys().report(this);
    const restart = async (settings: TokenConfig, loginCheck: LoginCheck): Promise<void> => {
      await this.current.adapter.close();
      if (this.#isClosed) throw new Error('it is being closed');
      this.swap(new TokenWorker(start(settings, this.isDrained, loginCheck), settings));
      await waitUntilStarted(this);
      await keys().testRemaining(this);
    };
    let serial = before?.serial;
    try {
      await restart(config, (found) => otherDeviceProblem(found, serial ?? found.serial));
      if (before === undefined) return { rollbackReason: Promise.resolve(undefined) };
      const { unusable } = keys().report(this);
      const lost = proven.find((key) => unusable.has(key));
      const why = unavailableReason(this) ?? (lost && `${lost}: ${unusable.get(lost)}`);
      if (why !== undefined) throw new Error(`the new worker failed: ${why}`);
      const module = this.info!.moduleSha256;
      await this.#record('worker-replaced', 'allow', {
        module,
        before: before.moduleSha256,
        keys: proven.length,
      });
    } catch (error) {
      if (this.current === old || config !== old.config) await restart(old.config, () => undefined);
      throw error;
    } finally {
      serial = undefined;
    }
    this.#step('kept');
    return { rollbackReason: Promise.resolve(undefined) };
  }

  #trial(old: TokenWorker, next: TokenWorker, trialMs: number): Promise<string | undefined> {
    const { keys } = this.#options;
    let wentBack: string | undefined;
    let isOver = false;
    const end = (): void => {
      isOver = true;
    };
    const timer = setTimeout(end, trialMs);
    // Close the old worker if it loses its login: restarted with the new file and no keys, it is no rollback.
    const unwatch = old.adapter.watch(() => {
      if (isLoggedIn(old.adapter)) return;
      unwatch();
      end();
      this.guard = undefined;
      void old.adapter.close();
    });
    this.guard = (finding) => {
      const problem = finding ?? unavailableReason(next.adapter);
      if (problem === undefined) return;
      unwatch();
      end();
      this.guard = undefined;
      // An operator called `reconnect` to reread the device, so do not fall back to the old login.
      if (next.adapter.state === 'starting') return void old.adapter.close();
      wentBack = problem;
      // A serving worker blocks itself only for a finding.
      const isFinding = next.adapter.state === 'blocked';
      this.swap(old);
      if (isFinding) this.quarantine(wentBack);
      void next.adapter.close();
    };
    const run = async (): Promise<string | undefined> => {
      let isFollowing = true;
      for (let isLast = false; !isLast && !this.#isClosed;) {
        await sleep(CATCH_UP_MS);
        const { swaps, current, previous } = this;
        isLast = isOver && previous!.administering + previous!.adapter.inFlight === 0;
        const finding = await this.#selfTest(current);
        if (finding !== undefined) this.guard?.(finding);
        // Some modules never see objects that another process created, so stop after the first failure.
        if (!isOver && isFollowing) isFollowing = (await this.#selfTest(old)) === undefined;
        isLast &&= this.swaps === swaps;
      }
      clearTimeout(timer);
      unwatch();
      this.guard = undefined;
      await this.previous!.adapter.close();
      this.previous = undefined;
      if (this.#isClosed) return wentBack;
      // The remaining worker may be able to use keys that the other could not.
      const { proven, unusable } = keys().report(this);
      const lacks = (key: string): boolean =>
        keys()
          .bindings(key)
          .some(({ token, object }) => token === this && !this.current.refs.has(object));
      if (isLoggedIn(this) && (unusable.size > 0 || proven.some(lacks))) await keys().selfTestAll(this);
      if (wentBack === undefined) this.#step('kept');
      else await this.#failed('worker-restored', `the new worker failed after the swap: ${wentBack}`);
      return wentBack;
    };
    const ended = run();
    this.#endTrial = () => {
      end();
      return ended;
    };
    return ended;
  }

  #selfTest({ adapter, refs }: TokenWorker): Promise<string | undefined> {
    return this.#options.keys().selfTestInWorker(this, adapter, refs);
  }

  #step(step: (typeof SWAP_STEPS)[number]): void {
    this.#options.log('info', `worker swap: ${step}`, { token: this.name });
  }

  async #failed(operation: string, why: string): Promise<void> {
    const { log } = this.#options;
    this.failure = why;
    log('error', 'worker swap: keeping the old worker', { token: this.name, why });
    await this.#record(operation, 'deny', { why: why.slice(0, 256) }).catch((error) =>
      log('error', 'cannot write a failed worker swap to the audit log', {
        token: this.name,
        error: String(error),
      }),
    );
  }

  async #record(operation: string, decision: 'allow' | 'deny', more: Record<string, string | number>) {
    const detail = { name: this.name, token: this.knownSerial ?? '', ...more };
    await this.#options.audit.append({
      kind: 'token',
      subject: 'lastmile',
      operation,
      decision,
      performed: 'yes',
      detail,
    });
  }
}

function otherDeviceProblem(found: TokenInfo, serial: string): string | undefined {
  return found.serial === serial
    ? undefined
    : `it found the device with serial ${found.serial}, not ${serial}, and did not log in`;
}

function unavailableReason(adapter: TokenAdapter): string | undefined {
  return isLoggedIn(adapter) && adapter.state !== 'degraded'
    ? undefined
    : (adapter.advice ?? 'it was stopped');
}

/** Resolves when the token serves, is blocked or is down. Its supervisor bounds the time. */
export function waitUntilStarted(token: TokenAdapter): Promise<void> {
  return new Promise((resolve) => {
    const look = (): void => {
      if (token.state === 'starting') return;
      unwatch();
      resolve();
    };
    const unwatch = token.watch(look);
    look();
  });
}
