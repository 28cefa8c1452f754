/** Starts each token worker with the active PIN, after checking the token's files. */

import { resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { isServing, type PinReference, type TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import { hasSharedLogin } from '../../../../hsm-adapters/profiles/token-profile.ts';
import type { LoginLedger } from '../../../../hsm-adapters/supervisor/login-ledger.ts';
import { pinName } from '../../../../hsm-adapters/supervisor/pin-source.ts';
import type { PinChanger } from '../../../../hsm-adapters/supervisor/token-supervisor.ts';
import type { AuditLog } from '../../../audit/entry/entry.ts';
import { lastmile } from '../../../base/command-hint.ts';
import type { Alarm } from '../../../common/alarms/alarm.ts';
import { remedyMetadata } from '../../../common/alarms/remedy-text.ts';
import { configuredPathProblem, type FileCheckSettings } from '../../../common/config/file-checks.ts';
import type { ConfiguredPathKind } from '../../../common/config/paths.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { isLoggedIn, type TokenKeys } from '../../token-keys.ts';
import { type ActivePins, hasChanged, nextPinRewriteProblem } from './active-pins.ts';
import { ModuleSwaps } from './module-swaps.ts';
import { PinChanges } from './pin-changes.ts';
import { type LoginCheck, type Swapped, SwappingToken } from './swapping-token.ts';

const MODULE_POLL_MS = 5000;

/** Starts a supervised worker by calling `createTokenAdapter` with the token's user and ledger. */
type Supervise = (options: {
  readonly config: TokenConfig;
  readonly isDrained: boolean;
  readonly loginCheck: LoginCheck;
  readonly isPinBeingReplaced?: () => boolean;
  readonly pinReceipt?: string | undefined;
  readonly beforeStart?: () => void;
}) => PinChanger;

interface TokenWorkersOptions {
  readonly config: FileCheckSettings & { readonly state: string };
  readonly tokens: () => readonly SwappingToken[];
  readonly keys: () => TokenKeys;
  readonly pins: ActivePins;
  readonly ledger: (name: string) => LoginLedger;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly log: Log;
}

interface ClusterOperations {
  readonly plans: Pick<PinChanges, 'change' | 'hold' | 'release'> & {
    behind(serial: string): { readonly lines: readonly string[]; readonly isAwaited: boolean };
  };
  readonly tokens: {
    add(token: SwappingToken): void;
    drain(token: SwappingToken): Promise<void>;
    undrain(token: SwappingToken): Promise<void>;
    alarms(token: SwappingToken): readonly Alarm[];
    close(): Promise<void>;
  };
}

/** Owns the PIN changes and module swaps. The caller owns the tokens. */
export class TokenWorkers {
  readonly pins: PinChanges;
  readonly modules: ModuleSwaps;
  /** Set in a cluster, where operators' PIN commands go to the cluster's plans. */
  shared: ClusterOperations | undefined;
  readonly #options: TokenWorkersOptions;
  readonly #supervisors = new Map<string, Supervise>();
  #moduleTimer: NodeJS.Timeout | undefined;

  constructor(options: TokenWorkersOptions) {
    this.#options = options;
    this.modules = new ModuleSwaps(options.tokens, options.log, (token) => {
      if (hasSharedLogin(token.settings) && isServing(token)) {
        return {
          text: `it has a shared login, so the old worker cannot stand by while a new module is tried: run ${lastmile`tokens drain ${token.name} --wait --reason '…'`}, swap the module, then undrain it`,
        };
      }
      const { step, isRunning } = this.pins.describe(token);
      return step === 'changed' && isRunning
        ? {
            text: `a fresh worker is taking over after a change of its PIN; ${lastmile`status`} shows how far that is`,
          }
        : options.pins.loginProblem(token.current.config);
    });
    this.pins = new PinChanges({
      ...options,
      modules: this.modules,
      directory: options.config.state,
      check: (config) => this.#check(config),
      start: (config, loginCheck, pinReceipt) => {
        this.#check(config);
        const { isDrained } = this.named(config.name);
        return this.#supervisors.get(config.name)!({
          config: { ...config, sessions: 1 },
          isDrained,
          loginCheck,
          pinReceipt,
        });
      },
    });
  }

  /** Starts a token's first worker. Its files were already checked when lastmile.yaml was read. */
  open(first: TokenConfig, isDrained: boolean, supervise: Supervise): SwappingToken {
    const { pins } = this.#options;
    this.#supervisors.set(first.name, supervise);
    let isFirst = true;
    const token: SwappingToken = new SwappingToken(first, isDrained, {
      ...this.#options,
      workerLoginBlocker: (config) => pins.loginProblem(config),
      check: (config) => this.#check(config),
      start: (config, isDrained, loginCheck) => {
        if (!isFirst) this.#check(config);
        isFirst = false;
        const pin = pins.pinOf(config);
        // `reconfigure` can promote `next_pin` to `pin` without restarting the worker.
        const now = (): TokenConfig => (token.current.adapter === adapter ? token.current.config : config);
        const adapter = supervise({
          config: { ...config, pin },
          // Recheck on every start: the supervisor restarts workers by itself, and on `unblock` and `readmit`.
          beforeStart: () => this.#check({ ...config, pin, nextPin: undefined }),
          isDrained,
          loginCheck: (found) => loginCheck(found) ?? pins.loginProblem(now(), pinName(pin), found.serial),
          isPinBeingReplaced: () => pins.rowOf(now()).step === 'changed',
        });
        return adapter;
      },
    });
    return token;
  }

  /** Resumes interrupted PIN changes and starts watching the module files. */
  async begin(): Promise<void> {
    this.#moduleTimer ??= setInterval(() => this.modules.poll(), MODULE_POLL_MS).unref();
    await this.pins.resume();
  }

  /** Starts no new worker for a change that does not affect it, such as `next_pin`. @throws Failure CONFLICT */
  async reconfigure(token: SwappingToken, config: TokenConfig, trialMs?: number): Promise<Swapped> {
    const { pins } = this.#options;
    const forWorker = (of: TokenConfig) => ({ ...of, pin: pins.pinOf(of), nextPin: undefined });
    const isTaken = await token.betweenSwaps(async () => {
      const before = token.current.config;
      if (pinName(before.pin) === pinName(config.pin) && pinName(before.nextPin) === pinName(config.nextPin))
        return false;
      this.requirePinsOfPlan(config);
      if (!isDeepStrictEqual(forWorker(before), forWorker(config))) return false;
      token.current.config = config;
      return true;
    });
    return isTaken
      ? { rollbackReason: Promise.resolve(undefined) }
      : await token.replaceWorker(config, trialMs);
  }

  /** @throws Failure CONFLICT if this drops a PIN that a running change needs, or promotes a rewritten `next_pin` */
  requirePinsOfPlan({ name, pin, nextPin }: TokenConfig): void {
    const { config } = this.named(name).current;
    const row = this.#options.pins.rowOf(config);
    const { step, old, next } = row;
    const why = hasChanged(row) && pinName(pin) === next ? nextPinRewriteProblem(row, config) : undefined;
    if (why !== undefined) {
      throw new Failure('CONFLICT', `token ${name} keeps its \`pin\`: ${why.text}`, {
        because: 'token-state',
        metadata: remedyMetadata(why.remedy),
      });
    }
    if (step === 'changing' && (pinName(pin) !== old || pinName(nextPin) !== next)) {
      throw new Failure(
        'CONFLICT',
        `token ${name} keeps \`pin\` and \`next_pin\` while its PIN is being changed; see ${lastmile`status`}`,
        { because: 'change-in-progress' },
      );
    }
  }

  /** Returns the rollback settings, keeping a PIN accepted since, because the earlier one may now be wrong. */
  withAcceptedPin(earlier: TokenConfig): TokenConfig {
    const { pins } = this.#options;
    const now = this.named(earlier.name).current.config;
    const isSame = pinName(pins.pinOf(now)) === pinName(pins.pinOf(earlier));
    return isSame ? earlier : { ...earlier, pin: now.pin, nextPin: now.nextPin };
  }

  /** Clears the ledger even if the token looks healthy: a second worker or an upgrade may have caused the failure. */
  async unblock(token: SwappingToken): Promise<void> {
    const { serial, problem, isRunning } = this.pins.describe(token);
    // In a cluster it may come from another broker, regardless of this worker's state.
    const isOfOthers = this.shared !== undefined && token.state !== 'blocked';
    if (
      serial !== '' &&
      (isOfOthers || token.failure !== undefined || problem !== '' || (isLoggedIn(token) && !isRunning))
    ) {
      const ledger = this.#options.ledger(token.name);
      await ledger.clear(serial);
      if (isLoggedIn(token) && (await ledger.finding(serial)) !== undefined)
        await ledger.clearFinding(serial);
    }
    await token.unblock();
    this.pins.unblocked(token);
  }

  /** Serves the new broker in an upgrade, whose copy of the state may predate a hold or a PIN change. */
  ledgerForSuccessor(name: string): LoginLedger {
    const ledger = this.#options.ledger(name);
    return {
      ...ledger,
      recordAttempt: async (serial, pin, isUncounted, flags) => {
        const token = this.tokens.find(({ knownSerial }) => knownSerial === serial);
        const rejectionReason = token && this.#options.pins.loginProblem(token.current.config, pin)?.text;
        if (rejectionReason !== undefined) throw new Error(rejectionReason);
        return await ledger.recordAttempt(serial, pin, isUncounted, flags);
      },
    };
  }

  get tokens(): readonly SwappingToken[] {
    return this.#options.tokens();
  }

  /** Finds a token by its name in lastmile.yaml, or else by serial. @throws Failure */
  named(word: string): SwappingToken {
    const token =
      this.tokens.find(({ name }) => name === word) ??
      this.tokens.find(({ knownSerial }) => knownSerial === word);
    if (token === undefined)
      throw new Failure(
        'REQUEST_INVALID',
        `there is no token of that name or serial; ${lastmile`tokens list`} shows both`,
      );
    return token;
  }

  alarms(): Alarm[] {
    return this.tokens.flatMap((token) => [
      ...(this.shared?.tokens.alarms(token) ?? []),
      ...this.pins.alarms(token),
      ...this.modules.alarms(token),
    ]);
  }

  close(): Promise<void> {
    clearInterval(this.#moduleTimer);
    this.modules.close();
    return this.pins.close();
  }

  /** Repeats the startup file checks, because ownership may have changed since. Throws Failure CONFLICT. */
  #check({ module, directory, environment, pin, nextPin }: TokenConfig): void {
    const places: readonly (readonly [ConfiguredPathKind, string])[] = [
      ['module', module],
      ['token-directory', directory],
      ...Object.values(environment).map((value) => ['module-variable', resolve(directory, value)] as const),
      ...[pin, nextPin].flatMap(pathsOfPin),
    ];
    for (const [kind, path] of places) {
      const rejectionReason = configuredPathProblem({ kind, path, key: '', yaml: [] }, this.#options.config);
      if (rejectionReason !== undefined) {
        throw new Failure('CONFLICT', rejectionReason, { because: 'token-state' });
      }
    }
  }
}

/** Returns the PIN paths to check. A systemd credential needs none, because it cannot change while the service runs. */
function pathsOfPin(pin: PinReference | undefined): readonly (readonly [ConfiguredPathKind, string])[] {
  return pin?.kind === 'file'
    ? [['pin', pin.path]]
    : pin?.kind === 'command'
      ? [['pin-command', pin.argv[0]!]]
      : [];
}
