/** Runs each token in lastmile.yaml behind its own worker process, and audits its state changes. */

import type { PinReference, TokenAdapter, TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { LoginLedger } from '../../../hsm-adapters/supervisor/login-ledger.ts';
import { custodyOf } from '../../../hsm-adapters/supervisor/pin-custody.ts';
import { pinName, pinSource } from '../../../hsm-adapters/supervisor/pin-source.ts';
import { sharedPlaceholderProblem } from '../../../hsm-adapters/supervisor/token-identity.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import { UseMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import { workerSpec } from '../../../hsm-adapters/supervisor/worker-start.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { systemClock } from '../../audit/write/clock.ts';
import type { FileCheckSettings } from '../../common/config/file-checks.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { RestrictionWrites } from '../../state/restriction-writes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { PinRows } from '../../state/tables/pin-rows.ts';
import { KnownTokenRows, TokenRows, type TokenStore } from '../../state/tables/token-rows.ts';
import type { TokenKeys } from '../token-keys.ts';
import { acceptToken } from './accept-token.ts';
import { shareTokens } from './cluster/share.ts';
import { PinRetryLedger } from './pin-retry-ledger.ts';
import type { ProcessUsers } from './process-users.ts';
import { TokenAuditor } from './token-audit.ts';
import { PIPELINING } from './token-ranking.ts';
import { ActivePins } from './workers/active-pins.ts';
import { restrictedUnderOtherName } from './workers/renamed-tokens.ts';
import type { Swapped, SwappingToken } from './workers/swapping-token.ts';
import { TokenWorkers } from './workers/token-workers.ts';

const SETTLE_MS = 10_000;
/** Startup stops waiting for a token after this many. One may be transient, but the other tokens are needed. */
const MAX_START_FAILURES = 2;
/** Serializes drains. Two concurrent drains could each rely on the other token staying in service. */
const DRAINS = 'drain';

interface ConfiguredTokensOptions {
  readonly config: FileCheckSettings & { readonly tokens: readonly TokenConfig[]; readonly state: string };
  readonly users: ProcessUsers;
  readonly store: StateStore;
  readonly cluster?: Cluster | undefined;
  readonly writes: RestrictionWrites;
  readonly audit: Pick<Sequencer, 'append'> & { readonly reader: Pick<Sequencer['reader'], 'query'> };
  readonly log: Log;
  /** Overrides the login ledger that a token's workers use. */
  readonly viaLedger?: (name: string, own: LoginLedger) => LoginLedger;
  readonly supervise?: typeof createTokenAdapter | undefined;
}

/** Call `flushAudit` before closing the audit log and `close` after, because a token signs the last checkpoint. */
export class ConfiguredTokens {
  readonly #all: SwappingToken[] = [];
  /** Mutated when a token is added or removed. Copy it before iterating across an `await`. */
  readonly all: readonly SwappingToken[] = this.#all;
  readonly workers: TokenWorkers;
  /** Counts the key operations sent to all workers. */
  readonly meter = new UseMeter();
  /** Keyed by token name. */
  readonly #users = new Map<string, ProcessUsers['workers'][number]>();
  /** The PIN sources that workers were started with, by token name and ledger reference. */
  readonly #pinSources = new Map<string, PinReference>();
  #onState: ((token: TokenAdapter) => void) | undefined;
  readonly #options: ConfiguredTokensOptions;
  readonly #ledger: PinRetryLedger;
  readonly #pins: ActivePins;
  #keys: TokenKeys | undefined;
  readonly #store: TokenStore;
  readonly #writes: RestrictionWrites;
  readonly #tokenAuditor: TokenAuditor;
  readonly #log: Log;
  /** Suppresses warnings about token state during shutdown. */
  #isClosing = false;

  /** Starts the workers. A token that an operator drained stays drained. */
  static async open(options: ConfiguredTokensOptions): Promise<ConfiguredTokens> {
    const store = portOf(TokenRows, options.store);
    const pins = await ActivePins.open({
      store: portOf(PinRows, options.store),
      known: new KnownTokenRows(options.store),
      audit: options.audit,
    });
    // Otherwise the workers of earlier tokens would keep a broker running that has failed to start.
    for (const config of options.config.tokens) checkWorkerSettings({ ...config, pin: pins.pinOf(config) });
    return new ConfiguredTokens(
      options,
      store,
      await recoverSerialsFromLog(options),
      await store.drains(),
      pins,
    );
  }

  private constructor(
    options: ConfiguredTokensOptions,
    store: TokenStore,
    untold: ReadonlySet<string>,
    drained: ReadonlySet<string>,
    pins: ActivePins,
  ) {
    const { config, users, writes, audit, log } = options;
    this.#store = store;
    this.#writes = writes;
    this.#log = log;
    this.#options = options;
    this.#pins = pins;
    this.#ledger = new PinRetryLedger({ store, labels: new KnownTokenRows(options.store), writes, untold });
    this.workers = new TokenWorkers({
      config,
      pins,
      audit,
      log,
      tokens: () => this.all,
      keys: () => this.#keys!,
      ledger: (name) => this.ledgerOf(name),
    });
    this.#tokenAuditor = new TokenAuditor({
      audit,
      clock: systemClock,
      custodyOf: (name, reference) => custodyOf(this.#pinSources.get(`${name} ${reference}`)),
      onFailure: (error) =>
        log('error', 'cannot write a token event to the audit log', { error: String(error) }),
    });
    for (const [i, token] of config.tokens.entries())
      this.#all.push(this.#start(token, users.workers[i], drained.has(token.name)));
    this.share(options.cluster);
  }

  /** In an upgrade, the new broker opens its tokens before its cluster, and uses the old broker's ledger until then. */
  share(cluster: Cluster | undefined): void {
    if (cluster === undefined) return;
    const { store, log } = this.#options;
    const ledgerOf = (name: string): LoginLedger => this.ledgerOf(name);
    shareTokens({
      store,
      cluster,
      ledger: this.#ledger,
      ledgerOf,
      workers: this.workers,
      pins: this.#pins,
      log,
    });
  }

  #start(first: TokenConfig, user: ProcessUsers['workers'][number], isDrained: boolean): SwappingToken {
    const { users, store, log, supervise = createTokenAdapter } = this.#options;
    this.#users.set(first.name, user);
    return this.workers.open(first, isDrained, ({ config, ...rest }) => {
      this.#pinSources.set(`${config.name} ${pinName(config.pin)}`, config.pin);
      return supervise({
        ...rest,
        config,
        loginCheck: (found) =>
          sharedPlaceholderProblem(this.all, config.name, found.serial) ??
          restrictedUnderOtherName(store, this.all, config, found.serial) ??
          rest.loginCheck(found),
        ledger:
          this.#options.viaLedger?.(config.name, this.ledgerOf(config.name)) ?? this.ledgerOf(config.name),
        // Keep the user id, which owns the token's files. Take the groups from the current settings.
        user: user && { ...user, groups: users.roles.worker(0, config.groups)?.groups ?? [] },
        meter: this.meter,
        pipelining: PIPELINING + 2,
        log: (line) => log('warn', line, { token: config.name }),
      });
    });
  }

  /** Call before the first `reconfigure`. `TokenKeys` needs the token list, so it is created after this class. */
  setTokenKeys(keys: TokenKeys): void {
    this.#keys = keys;
  }

  /** Returns the active settings, which are the earlier ones after a rolled-back swap. @throws Failure */
  configOf(name: string): TokenConfig {
    return this.#named(name).current.config;
  }

  /** See `SwappingToken.replaceWorker`. The old worker stands by for `trialMs` (default 30 s). */
  async reconfigure(name: string, config: TokenConfig, trialMs?: number): Promise<Swapped> {
    return await this.workers.reconfigure(this.#named(name), config, trialMs);
  }

  /** Returns a token's login ledger, which writes to both the state and the audit log. */
  ledgerOf(name: string): LoginLedger {
    return this.#tokenAuditor.ledger(this.#ledger, name);
  }

  /** The workers' operating system users, in the order of `all`. */
  get users(): ProcessUsers['workers'] {
    return this.all.map(({ name }) => this.#users.get(name));
  }

  /** Stores the workers' users for later starts. A failure stops nothing, and the next start or reload tries again. */
  async recordUsers(configured: readonly TokenConfig[]): Promise<void> {
    const users = configured.map(({ name }) => this.#users.get(name));
    try {
      await this.#options.users.record(configured, users);
    } catch (error) {
      this.#log('error', 'cannot record the users of the token workers', { error: String(error) });
    }
  }

  /** Runs the startup checks. @throws Error if workers with these settings cannot be started */
  async prepareToStart(tokens: readonly TokenConfig[]): Promise<void> {
    // Fail now instead of at worker start, when other components have already switched configuration.
    for (const config of tokens) checkWorkerSettings(config);
    if ((await recoverSerialsFromLog({ ...this.#options, config: { tokens } })).size > 0)
      throw new Error('cannot read the audit log to find which devices these tokens used before');
  }

  /**
   * Returns a function that starts the workers, or throws if one cannot start. Each token inherits the serial, drain
   * and rejected logins recorded under its name. `configured` is the whole new list, which includes `tokens`.
   */
  async prepareToAdd(
    tokens: readonly TokenConfig[],
    configured = tokens,
  ): Promise<() => readonly TokenAdapter[]> {
    await this.prepareToStart(tokens);
    const users = await this.#options.users.assign(configured, this.#users);
    const drained = await this.#store.drains();
    return () =>
      tokens.map((config) => {
        const token = this.#start(config, users[configured.indexOf(config)], drained.has(config.name));
        this.#all.push(token);
        this.workers.shared?.tokens.add(token);
        this.#watch(token);
        // It may have been removed in the middle of a PIN change.
        void this.workers.pins.runPlan(token);
        return token;
      });
  }

  /** Stops sending work to the token. The caller closes it once its operations in flight have finished. */
  remove(token: SwappingToken): void {
    this.#all.splice(this.#all.indexOf(token), 1);
    this.#users.delete(token.name);
    token.drain();
  }

  /** Starts auditing token state, and calls `onState` on every change. */
  watch(onState: (token: TokenAdapter) => void): void {
    this.#onState = onState;
    for (const token of this.all) this.#watch(token);
  }

  #watch(token: SwappingToken): void {
    this.#tokenAuditor.watch(token);
    token.watch(() => {
      if (!this.all.includes(token)) return;
      const isExpected = token.state === 'ready' || token.state === 'starting' || this.#isClosing;
      this.#log(isExpected ? 'info' : 'warn', `token ${token.state}`, {
        token: token.name,
        ...(token.advice === undefined ? {} : { advice: token.advice }),
      });
      this.#onState?.(token);
    });
  }

  /** Waits until every token is serving, blocked or sealed, or has gone down `MAX_START_FAILURES` times. */
  settled(tokens: readonly TokenAdapter[] = this.all): Promise<void> {
    const ends = new Map<TokenAdapter, number>();
    const isSettled = (): boolean =>
      tokens.every(
        (token) =>
          (token.state !== 'starting' && token.state !== 'down') ||
          (ends.get(token) ?? 0) >= MAX_START_FAILURES,
      );
    if (isSettled()) return Promise.resolve();
    return new Promise((resolve) => {
      const stops: (() => void)[] = [];
      const done = (): void => {
        clearTimeout(timer);
        for (const stop of stops) stop();
        resolve();
      };
      const timer = setTimeout(done, SETTLE_MS);
      for (const token of tokens) {
        let before = token.state;
        stops.push(
          token.watch(() => {
            if (token.state === 'down' && before !== 'down') ends.set(token, (ends.get(token) ?? 0) + 1);
            before = token.state;
            if (isSettled()) done();
          }),
        );
      }
    });
  }

  /** Allows another login attempt. @throws Failure */
  async unblock(name: string): Promise<void> {
    await this.workers.unblock(this.#named(name));
  }

  /** Accepts a replacement device. @throws Failure */
  accept(name: string, serial: string): Promise<void> {
    return acceptToken(this.all, name, serial);
  }

  /** Drains durably and returns the operations in flight. `check` runs after earlier drains and throws to refuse. */
  drain(name: string, check: () => void): Promise<number> {
    const token = this.#named(name);
    // Serialized with `undrain`, so that memory and the store end up with the same value.
    return this.#writes.inTurn(DRAINS, async () => {
      check();
      await this.#writes.restrict({
        about: `drain ${name}`,
        outcome: `token ${name} is drained`,
        apply: () => token.drain(),
        write: async () => {
          await this.#store.putDrain(name);
          await this.workers.shared?.tokens.drain(token);
        },
      });
      return token.inFlight;
    });
  }

  /** Returns when the token's drain was stored, in Unix milliseconds. */
  drainedAt(name: string): number | undefined {
    return new KnownTokenRows(this.#options.store).drainedAt(name);
  }

  undrain(name: string): Promise<void> {
    const token = this.#named(name);
    return this.#writes.inTurn(DRAINS, async () => {
      // Firmware and mode are compared only while drained, so the next broker would log in to the changed device.
      if (token.unrecognisedSerial !== undefined && token.unrecognisedSerial === token.knownSerial) {
        throw new Failure('CONFLICT', `token ${name} stays drained: ${token.advice}`, {
          because: 'token-state',
        });
      }
      await this.#writes.allow(`drain ${name}`, async () => {
        await this.workers.shared?.tokens.undrain(token);
        await this.#store.removeDrain(name);
      });
      token.undrain();
    });
  }

  /** Flushes pending audit entries while the log is still open. Later token events are not audited. */
  async flushAudit(): Promise<void> {
    this.#isClosing = true;
    await this.#ledger.close();
    await this.workers.shared?.tokens.close();
    this.#tokenAuditor.close();
  }

  async close(): Promise<void> {
    await Promise.all(this.all.map((token) => token.close()));
  }

  #named(name: string): SwappingToken {
    const token = this.all.find((candidate) => candidate.name === name);
    if (token === undefined) throw new Failure('REQUEST_INVALID', 'there is no token of that name');
    return token;
  }
}

const PAGE = 1000;

/** Recovers serials that an older or restored state lacks. Returns the tokens whose history could not be read. */
async function recoverSerialsFromLog({
  config,
  store,
  audit,
  log,
}: Pick<ConfiguredTokensOptions, 'store' | 'audit' | 'log'> & {
  readonly config: { readonly tokens: readonly TokenConfig[] };
}): Promise<ReadonlySet<string>> {
  const rows = new KnownTokenRows(store);
  const wanted = new Map(
    config.tokens.flatMap(({ name, label }) =>
      label === undefined || rows.knownSerial(name, label) !== undefined ? [] : [[name, label] as const],
    ),
  );
  try {
    for (let before: number | undefined; wanted.size > 0;) {
      const found = await audit.reader.query({
        kind: 'token',
        operation: 'login-accepted',
        limit: PAGE,
        before,
      });
      for (const { entry } of found) {
        const { name, token } = entry.detail ?? {};
        if (typeof name !== 'string' || typeof token !== 'string') continue;
        const label = wanted.get(name);
        if (label === undefined) continue;
        rows.putKnownSerial(name, label, token);
        wanted.delete(name);
      }
      if (found.length < PAGE) return new Set();
      before = found.at(-1)?.leafIndex;
    }
    return new Set();
  } catch (error) {
    log(
      'error',
      'cannot read token history from the audit log: tokens unknown to the state will not be logged in to',
      {
        tokens: [...wanted.keys()].join(', '),
        error: String(error),
      },
    );
    return new Set(wanted.keys());
  }
}

/** @throws Error if no worker can start with these settings */
function checkWorkerSettings(config: TokenConfig): void {
  const pin = pinSource(config.pin, () => undefined);
  workerSpec(config, pin, undefined);
}
