/** Supervises one token's worker process and recovers from every failure that needs no operator decision. */

import { messageOf } from '../../broker/base/unknown.ts';
import {
  AdapterError,
  type BlockedBy,
  type DecryptOperation,
  type Device,
  type EncryptResult,
  isPlaceholderSerial,
  KEY_GENERATION_LIMIT_MS,
  MessageTooLong,
  mayMeanOverload,
  type ObjectRef,
  type OperationContext,
  type SignOperation,
  type TokenAdapter,
  type TokenAdministration,
  type TokenConfig,
  type TokenInfo,
  type TokenProblem,
  type TokenState,
} from '../adapter.ts';
import { vendorFirmware } from '../firmware.ts';
import {
  type ChildExit,
  type ChildHandlers,
  type ChildSpec,
  SupervisedChild,
  systemTimers,
  type Timers,
} from '../processes/child-process.ts';
import type { ChildUser } from '../processes/child-side.ts';
import { type FrameChannel, FrameError, TIMED } from '../processes/frame-channel.ts';
import { findProfile, PROFILE_NAMES } from '../profiles/profiles.ts';
import { roleRestriction } from '../profiles/token-profile.ts';
import { type AdministrationRequest, type WorkerFailure, WorkerFrame } from '../protocol/worker-frames.ts';
import { FaultCheck } from './fault-check.ts';
import { LoginBackoff } from './login-backoff.ts';
import type { LoginLedger, LoginOutcome } from './login-ledger.ts';
import { isInCustody, sealedProblem } from './pin-custody.ts';
import { PinRetryGate } from './pin-retry-gate.ts';
import { type PinSource, pinSource } from './pin-source.ts';
import { remoteAdministration } from './remote-administration.ts';
import { RemoteOperations } from './remote-operations.ts';
import { type Decode, RequestTable } from './request-table.ts';
import { changesToken, generatesKey, RsaGenerationTracker } from './rsa-generation.ts';
import { findAccessProblems } from './token-files.ts';
import { identityProblem } from './token-identity.ts';
import { type Phase, TokenStatus } from './token-status.ts';
import { type UseMeter, WorkerMeter } from './use-meter.ts';
import { WorkerExit } from './worker-exit.ts';
import { readFailure, readLoginOutcome, readNothing, readTokenInfo } from './worker-messages.ts';
import { type PinChangeOptions, startMessage, usageApiOf, workerSpec } from './worker-start.ts';

/** The part of `SupervisedChild` that the supervisor uses, so that tests can supply a fake. */
export type WorkerProcess = Pick<
  SupervisedChild,
  'start' | 'stop' | 'kill' | 'pid' | 'uid' | 'restarts' | 'startedOn' | 'consecutiveFailures'
>;

export interface PinChanger extends TokenAdapter {
  /** Calls C_SetPIN once, and needs `pinReceipt`. After an AdapterError, read the receipt for the outcome. */
  changePin(): Promise<void>;
}

interface TokenAdapterOptions extends Pick<ChildSpec, 'beforeStart'> {
  readonly config: TokenConfig;
  readonly ledger: LoginLedger;
  /** The user that the worker switches to. Absent if processes share the broker's user id. */
  readonly user?: ChildUser | undefined;
  /** The source tree that the worker runs from. Defaults to this one. */
  readonly root?: string | undefined;
  readonly log: (line: string) => void;
  /** The number of in-flight operations per session. Excess requests wait or are refused in the broker. */
  readonly pipelining?: number | undefined;
  readonly timers?: Timers | undefined;
  /** True if an operator drained the token before this broker started. */
  readonly isDrained?: boolean | undefined;
  /** Called before every login. A reason withholds the PIN and blocks the device until `reconnect` or `unblock`. */
  readonly loginCheck?: ((found: TokenInfo) => string | TokenProblem | undefined) | undefined;
  /** True while a worker with a new PIN is taking over, so that this worker's PIN may be outdated. */
  readonly isPinBeingReplaced?: (() => boolean) | undefined;
  /** Enables a PIN change to `config.nextPin`. The worker records its progress in this file (see `pin-receipt.ts`). */
  readonly pinReceipt?: string | undefined;
  readonly meter?: UseMeter | undefined;
  readonly startWorker?: ((spec: ChildSpec, handlers: ChildHandlers) => WorkerProcess) | undefined;
}

/** Keeps the next operations queued at the worker. With 1, a session would idle for a round trip between operations. */
const DEFAULT_PIPELINING = 4;
const MAX_ADMINISTRATIONS = 64;
/** The minimum startup timeout. It covers the PIN command, loading the module, finding the token and C_Login. */
const MIN_START_TIMEOUT_MS = 30_000;
/** One administration request makes many calls into the module. */
const ADMINISTRATION_HANG_FACTOR = 12;
const DRAIN_LIMIT_MS = 5_000;
/** The number of inaccessible paths to report. The first few explain the problem. */
const MAX_OBSTACLES = 3;
/** `maxDelayMs` bounds the time until a recovered HSM is back in service. */
const RESTARTS = { firstDelayMs: 50, maxDelayMs: 5_000, healthyAfterMs: 30_000 } as const;
const SUCCESSES_TO_RECOVER = 16;
const SEALED_POLL_MS = 250;

/**
 * Owns the worker, its pending requests and all phase transitions. `#seekLogin` sends Login only after `PinRetryGate`
 * has recorded the attempt. If the broker crashes, the worker exits too, and in-flight operations may have run.
 */
class TokenSupervisor implements PinChanger {
  readonly administration: TokenAdministration;
  readonly #config: TokenConfig;
  readonly #log: (line: string) => void;
  readonly #timers: Timers;
  readonly #pipelining: number;
  readonly #pin: PinSource;
  readonly #pinOrder: PinChangeOptions | undefined;
  readonly #gate: PinRetryGate;
  /** Used only for a device that never locks. */
  readonly #backoff = new LoginBackoff();
  readonly #rsaGeneration: RsaGenerationTracker;
  readonly #loginBlocker: TokenAdapterOptions['loginCheck'];
  readonly #isPinBeingReplaced: TokenAdapterOptions['isPinBeingReplaced'];
  readonly #user: ChildUser | undefined;
  readonly #worker: WorkerProcess;
  readonly #exit: WorkerExit;
  readonly #logsInPerSession: boolean;
  readonly #requests: RequestTable;
  readonly #operations: RemoteOperations;
  readonly #checked: FaultCheck;
  readonly #maxMessageBytes: number;
  readonly #status: TokenStatus;
  readonly #meter: UseMeter | undefined;
  #channel: FrameChannel | undefined;
  /** The channel of the worker whose login has been requested. Each worker gets at most one login. */
  #admitting: FrameChannel | undefined;
  #info: TokenInfo | undefined;
  #inheritedSerial: string | undefined;
  #loginGeneration = 0;
  #inFlightLimit = 0;
  #successesToRecover = 0;
  /** Set by an operator, and kept across worker restarts. */
  #isDrained: boolean;
  #cancelStartLimit: (() => void) | undefined;
  #cancelSealedPoll: (() => void) | undefined;
  readonly #whenAnswered: (() => void)[] = [];
  #closing: Promise<void> | undefined;

  constructor(options: TokenAdapterOptions) {
    const { config, ledger, user, log } = options;
    const profile = findProfile(config.profile, config.overrides, config.role);
    if (profile === undefined) {
      throw new Error(
        `token \`${config.name}\`: unknown profile \`${config.profile}\`; available profiles: ${PROFILE_NAMES.join(', ')}`,
      );
    }
    this.#config = config;
    this.#user = user;
    this.#meter = options.meter;
    this.#loginBlocker = options.loginCheck;
    this.#isPinBeingReplaced = options.isPinBeingReplaced;
    this.#log = (line) => log(`token \`${config.name}\`: ${line}`);
    this.#timers = options.timers ?? systemTimers;
    this.#isDrained = options.isDrained ?? false;
    this.#pipelining = options.pipelining ?? DEFAULT_PIPELINING;
    this.#pin = pinSource(config.pin, this.#log);
    if (options.pinReceipt !== undefined && config.nextPin !== undefined)
      this.#pinOrder = { next: pinSource(config.nextPin, this.#log), receipt: options.pinReceipt };
    this.#gate = new PinRetryGate(config, ledger, this.#pin, profile, this.#log);
    this.#status = new TokenStatus(config.name, this.#log);
    this.#requests = new RequestTable(this.#timers, {
      cancel: (id) => this.#channel?.send(WorkerFrame.Cancel, id),
      hangs: (limitMs) => this.#replaceWorker(`the module has not answered for ${limitMs} ms`),
    });
    this.#operations = new RemoteOperations(
      this.#requests,
      config.hangLimitMs,
      () => this.#admit(),
      profile.probe,
    );
    this.#checked = new FaultCheck(this.#operations, profile, this.#timers, (error, needsWorker) => {
      this.#degrade(error);
      if (needsWorker && this.#phase.kind === 'serving')
        this.#replaceWorker(`known-good operations keep failing: ${withCode(error)}`);
    });
    this.#maxMessageBytes = profile.maxMessageBytes ?? Number.POSITIVE_INFINITY;
    this.#rsaGeneration = new RsaGenerationTracker(this.#requests, (request, decode) =>
      this.#administer(request, decode),
    );
    const restriction = roleRestriction({ name: config.name, settings: config });
    this.administration = remoteAdministration(
      (request, decode) => {
        // The device would answer CKR_USER_NOT_LOGGED_IN or a vendor's code, which look like faults.
        if (restriction !== undefined && changesToken(request)) {
          return Promise.reject(new AdapterError('OPERATION_UNSUPPORTED', restriction, { performed: 'no' }));
        }
        if (request.op === 'bind' || request.op === 'release') this.#checked.forget(request.ref);
        return this.#checked.administered(this.#rsaGeneration.administer(request, decode));
      },
      (error) => {
        // An AdapterError means that no worker is serving, so the reference is already invalid.
        if (!(error instanceof AdapterError)) this.#log(`release failed: ${String(error)}`);
      },
      () => this.#operations.meter,
    );
    const startWorker =
      options.startWorker ??
      ((worker, handlers) =>
        new SupervisedChild(worker, handlers, { timers: this.#timers, restartPolicy: RESTARTS }));
    const { root, beforeStart } = options;
    const spec = { ...workerSpec(config, this.#pin, user, root, this.#pinOrder), beforeStart };
    this.#worker = startWorker(spec, {
      started: (channel) => this.#started(channel),
      frame: (type, id, payload) => this.#receive(type, id, payload),
      exited: (exit) => this.#exited(exit),
      // A worker that hung or lost its device has left this phase, so a sick HSM gets ever fewer logins.
      wasServing: () => this.#phase.kind === 'serving' && this.#requests.hasServedCaller,
      log: this.#log,
    });
    this.#exit = new WorkerExit(this.#worker, this.#timers);
    this.#logsInPerSession = profile.loginPerSession === true;
    this.#startWorker();
  }

  #startWorker(): void {
    if (!this.#waitIfSealed()) this.#worker.start();
  }

  /** Call only while no worker runs. Polls, because the PIN's directory may not exist yet. */
  #waitIfSealed(): boolean {
    const { name, pin, nextPin } = this.#config;
    const problem = sealedProblem(name, pin) ?? (this.#pinOrder && sealedProblem(name, nextPin));
    if (problem === undefined) return false;
    // This cancels a pending restart.
    void this.#worker.stop();
    this.#cancelSealedPoll?.();
    this.#cancelSealedPoll = this.#timers.after(SEALED_POLL_MS, () => {
      if (this.#phase.kind === 'sealed') this.#startWorker();
    });
    if (this.advice !== problem.text) this.#status.enter({ kind: 'sealed', problem });
    return true;
  }

  get isPinInCustody(): boolean {
    return isInCustody(this.#config.pin);
  }

  get #phase(): Phase {
    return this.#status.phase;
  }

  get name(): string {
    return this.#config.name;
  }

  get state(): TokenState {
    return this.#status.state;
  }

  get info(): TokenInfo | undefined {
    return this.#info;
  }

  get advice(): string | undefined {
    return this.#status.advice(this.#worker.consecutiveFailures, this.#requests.operations);
  }

  get problem(): TokenProblem | undefined {
    return this.#status.problem(this.#worker.consecutiveFailures);
  }

  get blockedBy(): TokenAdapter['blockedBy'] {
    return this.#phase.kind === 'blocked' ? this.#phase.by : undefined;
  }

  get knownSerial(): string | undefined {
    return this.#gate.knownSerial;
  }

  get devices(): readonly Device[] {
    return this.#gate.devices;
  }

  get unrecognisedSerial(): string | undefined {
    return this.#phase.kind === 'blocked' && this.#phase.by === 'stranger' ? this.#phase.serial : undefined;
  }

  get inFlight(): number {
    return this.#requests.operations;
  }

  get isGeneratingKey(): boolean {
    return this.#rsaGeneration.isGeneratingKey;
  }

  get capacity(): number {
    return this.#info?.sessions ?? this.#config.sessions;
  }

  get loginGeneration(): number {
    return this.#loginGeneration;
  }

  get restarts(): number {
    return this.#worker.restarts;
  }

  get worker(): TokenAdapter['worker'] {
    const { pid, uid, restarts, startedOn } = this.#worker;
    return pid === undefined || startedOn === undefined
      ? undefined
      : { pid, uid, restarts, startedAt: startedOn };
  }

  sign(operation: SignOperation, context: OperationContext): Promise<Uint8Array> {
    if (operation.data.length > this.#maxMessageBytes)
      return Promise.reject(new MessageTooLong(operation, this.#maxMessageBytes));
    return this.#checked.sign(operation, context);
  }

  encrypt(
    object: ObjectRef,
    plaintext: Uint8Array,
    associatedData: Uint8Array,
    context: OperationContext,
  ): Promise<EncryptResult> {
    if (plaintext.length > this.#maxMessageBytes)
      return Promise.reject(
        new MessageTooLong({ algorithm: 'A256GCM', data: plaintext }, this.#maxMessageBytes),
      );
    return this.#checked.encrypt(object, plaintext, associatedData, context);
  }

  decrypt(operation: DecryptOperation, context: OperationContext): Promise<Uint8Array> {
    return this.#checked.decrypt(operation, context);
  }

  random(bytes: number, context: OperationContext): Promise<Uint8Array> {
    return this.#checked.random(bytes, context);
  }

  probe(context: OperationContext): Promise<unknown> {
    return this.#checked.probe(context);
  }

  changePin(): Promise<void> {
    return this.#administer({ op: 'change-pin' }, readNothing);
  }

  watch(listener: (token: TokenAdapter) => void): () => void {
    // The wrapper lets one listener subscribe twice.
    return this.#status.watch(() => listener(this));
  }

  quarantine(finding: string): void {
    this.#log(`quarantined: ${finding}`);
    this.#inheritedSerial = this.#gate.knownSerial;
    this.#leaveService(finding);
  }

  /** Stores the finding in any phase, so that it also blocks later workers and survives a restart. */
  #leaveService(finding: string): void {
    const problem = this.#gate.recordFinding(this.#info?.serial, finding, (corrected) =>
      this.#status.advise(phase, corrected),
    );
    const phase = { kind: 'blocked', by: 'finding', problem } as const;
    this.#enterBlocked(phase);
  }

  async unblock({ isCleared } = { isCleared: false }): Promise<void> {
    if (this.#phase.kind !== 'blocked' || this.#phase.by === 'stranger') return;
    // If this supervisor never reached the token, the ledger can hold only a finding against an earlier worker.
    const serial = this.#info?.serial ?? this.#inheritedSerial;
    this.#inheritedSerial = undefined;
    if (serial !== undefined && !isCleared) await this.#gate.clear(serial, this.#phase.by);
    await this.#leaveBlocked();
  }

  async accept(serial: string): Promise<void> {
    if (this.#info === undefined || this.unrecognisedSerial !== serial) {
      const there =
        this.unrecognisedSerial === undefined
          ? ''
          : `; the waiting token has serial ${this.unrecognisedSerial}`;
      const text = `no token with serial ${JSON.stringify(serial)} is waiting to be accepted as ${this.name}${there}`;
      throw new AdapterError('REQUEST_INVALID', text, { performed: 'no' });
    }
    this.#gate.accept(this.#info);
    await this.#leaveBlocked();
  }

  async reconnect(): Promise<void> {
    const before = this.#phase;
    const isOnlyRead = before.kind === 'blocked' && (before.by === 'stranger' || before.by === 'requirement');
    if (before.kind !== 'serving' && !isOnlyRead) return;
    const phase = { kind: 'reconnecting' } as const;
    this.#status.enter(phase);
    if (this.#hasPendingRequests) await this.#untilAnswered();
    // A finding, `close` or the worker's death may have changed the phase during the wait.
    if (this.#phase === phase) await this.#stopWorker();
    if (this.#phase !== phase) return;
    this.#status.enter({ kind: 'starting' });
    this.#startWorker();
  }

  async #leaveBlocked(): Promise<void> {
    // A concurrent call may have unblocked or closed the token during the ledger update. Do not stop its new worker.
    if (this.#phase.kind !== 'blocked') return;
    await this.#exit.stop();
    // The same can happen while the old worker stops.
    if (this.#phase.kind !== 'blocked') return;
    this.#status.enter({ kind: 'starting' });
    this.#startWorker();
  }

  drain(): void {
    this.#setDrained(true);
  }

  undrain(): void {
    this.#setDrained(false);
  }

  #setDrained(isDrained: boolean): void {
    if (this.#isDrained === isDrained) return;
    this.#isDrained = isDrained;
    if (this.#phase.kind === 'serving') this.#serve(this.#phase.isDegraded);
  }

  #serve(isDegraded: boolean): void {
    this.#status.enter({ kind: 'serving', isDegraded, isDrained: this.#isDrained });
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#cancelSealedPoll?.();
    if (this.#phase.kind === 'serving' && this.#hasPendingRequests) {
      this.#status.enter({ kind: 'closing' });
      await this.#untilAnswered();
    }
    this.#status.enter({ kind: 'closed' });
    await this.#stopWorker();
  }

  get #hasPendingRequests(): boolean {
    return this.#requests.operations + this.#requests.administrations > 0;
  }

  #untilAnswered(): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#timers.after(DRAIN_LIMIT_MS, resolve);
      this.#whenAnswered.push(cancel, resolve);
    });
  }

  async #stopWorker(): Promise<void> {
    await this.#exit.stop({
      requestShutdown: (channel) => {
        void this.#operations.meter?.count();
        channel.send(WorkerFrame.Stop, 0);
        channel.flush();
      },
    });
  }

  #admit(): FrameChannel | AdapterError {
    const channel = this.#channel;
    if (this.#phase.kind !== 'serving' || channel === undefined) return this.#notServing();
    if (this.#requests.operations >= this.#inFlightLimit) {
      return new AdapterError('QUEUE_FULL', 'all sessions of the token are busy', { performed: 'no' });
    }
    return channel;
  }

  #notServing(): AdapterError {
    const { name, state } = this;
    return this.#phase.kind === 'blocked' && this.#phase.by === 'login'
      ? new AdapterError('TOKEN_LOGIN_BLOCKED', `token \`${name}\`: ${this.#phase.problem.text}`, {
          performed: 'no',
        })
      : new AdapterError('TOKEN_UNREACHABLE', `token \`${name}\` is ${state}`, { performed: 'no' });
  }

  #administer<T>(request: AdministrationRequest, decode: Decode<T>): Promise<T> {
    const channel = this.#channel;
    if (this.#phase.kind !== 'serving' || channel === undefined) return Promise.reject(this.#notServing());
    if (this.#requests.administrations >= MAX_ADMINISTRATIONS) {
      return Promise.reject(
        new AdapterError('QUEUE_FULL', 'too many concurrent key administration requests', {
          performed: 'no',
        }),
      );
    }
    const usualMs = this.#config.hangLimitMs * ADMINISTRATION_HANG_FACTOR;
    const limitMs = generatesKey(request) ? Math.max(usualMs, KEY_GENERATION_LIMIT_MS) : usualMs;
    const send = (id: number) =>
      channel.send(WorkerFrame.Administer, id, Buffer.from(JSON.stringify(request)));
    return this.#requests.administration(limitMs, decode, send, changesToken(request));
  }

  #started(channel: FrameChannel): void {
    this.#channel = channel;
    channel.send(
      WorkerFrame.Start,
      0,
      startMessage(this.#config, this.#pin, this.#gate.knownSerial, this.#pinOrder),
    );
    const limitMs = Math.max(MIN_START_TIMEOUT_MS, this.#config.hangLimitMs);
    this.#cancelStartLimit = this.#timers.after(limitMs, () =>
      this.#replaceWorker(`not ready ${limitMs} ms after its start`),
    );
    this.#status.enter({ kind: 'starting' });
  }

  /** Handles a frame from the worker. If this throws, the worker is killed. */
  #receive(type: number, id: number, payload: Buffer): void {
    switch (type) {
      case WorkerFrame.Done:
        this.#requests.done(type, id, payload);
        this.#onSuccess();
        break;
      case WorkerFrame.Done | TIMED:
        this.#receive(WorkerFrame.Done, id, this.#requests.timed(id, payload));
        break;
      case WorkerFrame.DoneJson:
        this.#requests.done(type, id, payload);
        this.#answered();
        break;
      case WorkerFrame.Failed:
        this.#requests.failed(id, readFailure(payload));
        this.#answered();
        break;
      case WorkerFrame.Counted:
        if (this.#operations.meter === undefined)
          throw new FrameError('token worker: unexpected Counted frame');
        this.#operations.meter.counted(payload);
        break;
      case WorkerFrame.Load:
        // Load frames are only for diagnostics. The request table has the counts that the supervisor needs.
        break;
      case WorkerFrame.Found:
        this.#found(readTokenInfo(payload));
        break;
      case WorkerFrame.LoggedIn:
        this.#loggedIn(payload);
        break;
      case WorkerFrame.Gone:
        this.#gone(readFailure(payload));
        break;
      default:
        throw new FrameError(`token worker: a frame of type ${type}`);
    }
  }

  #found(reported: TokenInfo): void {
    if (this.#phase.kind === 'blocked' || this.#status.isOver) return;
    const channel = this.#channel;
    if (channel === undefined || this.#phase.kind !== 'starting' || this.#admitting === channel)
      throw new FrameError('token worker: unexpected Found frame');
    const { serial, label, identity } = this.#config;
    if (
      (serial !== undefined && reported.serial !== serial) ||
      (label !== undefined && reported.label !== label)
    ) {
      throw new FrameError(`token worker: found token ${reported.serial} instead of the configured one`);
    }
    const problem = identityProblem(this.name, reported.serial, identity);
    if (problem !== undefined) {
      this.#block('requirement', problem);
      return;
    }
    const firmware = vendorFirmware(reported);
    const info = { ...reported, firmware, serial: identity ?? reported.serial };
    // A module reports `unknown` while it cannot read the serial. Withhold the PIN, and look again.
    if (info.serial === 'unknown' && !isPlaceholderSerial(this.#gate.knownSerial ?? '')) {
      this.#replaceWorker(
        'the module cannot read the token’s serial: the device is busy, or refuses the module’s credentials',
      );
      return;
    }
    this.#info = { ...info, sessions: Math.min(info.sessions, this.#config.sessions) };
    const unrecognised = this.#gate.unrecognisedDeviceProblem(info, this.#isDrained);
    if (unrecognised !== undefined) {
      this.#enterBlocked({ kind: 'blocked', by: 'stranger', serial: info.serial, problem: unrecognised });
      return;
    }
    this.#seekLogin(channel, info, true);
  }

  /** Repeats while another broker is logging in or the cluster's ledger is unavailable. */
  #seekLogin(channel: FrameChannel, info: TokenInfo, isFresh: boolean): void {
    const rejectionReason = this.#loginBlocker?.(info);
    if (rejectionReason !== undefined) {
      this.#block('requirement', this.#gate.withheldProblem(rejectionReason));
      return;
    }
    const pauseCause = this.#backoff.pauseCause(this.#timers.now());
    if (pauseCause !== undefined) {
      this.#replaceWorker(pauseCause);
      return;
    }
    this.#admitting = channel;
    // The worker may exit, or the token be blocked or closed, while the ledger responds. Login is then not sent, but
    // the attempt still counts as a used PIN retry, which may cost an `unblock` but never risks a lockout.
    const isAwaited = (): boolean => this.#channel === channel && this.#phase.kind === 'starting';
    this.#gate
      .admit(info, isFresh)
      .then((refusal) => {
        if (!isAwaited()) {
          if (refusal === undefined) this.#gate.giveUp();
        } else if (refusal === undefined) {
          channel.send(WorkerFrame.Login, 0);
          this.#status.enter({ kind: 'logging-in' });
        } else if (refusal.by === 'others') {
          this.#status.waitsFor(refusal.advice);
          this.#seekLogin(channel, info, false);
        } else this.#block(refusal.by, refusal.problem);
      })
      .catch((error: unknown) => {
        if (isAwaited()) this.#replaceWorker(`the login attempt could not be recorded: ${messageOf(error)}`);
      });
  }

  #loggedIn(payload: Buffer): void {
    const { outcome, code } = this.#readLogin(payload);
    const info = this.#info;
    // Record the outcome even if the token was blocked or closed during C_Login.
    const isExpected = this.#phase.kind === 'logging-in';
    if (info === undefined || (!isExpected && this.#phase.kind !== 'blocked' && !this.#status.isOver)) {
      throw new FrameError('token worker: unexpected LoggedIn frame');
    }
    if (outcome !== 'error') this.#gate.recordOutcome(info.serial, outcome);
    if (outcome === 'accepted' && this.#logsInPerSession) this.#exit.loginsBegan(this.#channel);
    if (!isExpected) return;
    this.#cancelStartLimit?.();
    this.#cancelStartLimit = undefined;
    switch (outcome) {
      case 'accepted':
        this.#gate.pinPlaceholder(info);
        this.#loginGeneration += 1;
        this.#checked.reset();
        this.#operations.meter =
          this.#meter &&
          new WorkerMeter(
            this.#meter.of(info.serial),
            (query) => this.#channel?.send(WorkerFrame.Count, 0, query),
            () => this.#usageApiProblem(info),
          );
        this.#successesToRecover = 0;
        this.#inFlightLimit = this.capacity * this.#pipelining;
        this.#serve(false);
        break;
      case 'rejected':
        this.#block('login', this.#gate.rejectedPinProblem(code));
        break;
      case 'deferred':
      case 'error':
        this.#replaceWorker(`login failed (${code})`);
        break;
      default:
        outcome satisfies never;
    }
  }

  /** On a device that never locks, a rejection only defers the login. */
  #readLogin(payload: Buffer): { readonly outcome: LoginOutcome | 'error'; readonly code: string } {
    const { outcome, ckr, why } = readLoginOutcome(payload);
    const code = [ckr, why].filter((part) => part !== undefined).join(', ') || 'no code';
    if (this.#info === undefined || !this.#gate.neverLocks(this.#info)) return { outcome, code };
    if (outcome === 'rejected') {
      this.#backoff.refused(`login failed (${code})`, this.#timers.now());
      return { outcome: 'deferred', code };
    }
    const endsOutage = outcome === 'accepted' && this.#backoff.accepted();
    const lacksSerial = this.#gate.knownSerial === undefined;
    if (!endsOutage || !lacksSerial) return { outcome, code };
    // The device may still have barred the user with which the module reads the serial.
    const cause = 'the token’s serial must be read again after an outage';
    this.#backoff.pause(cause, this.#timers.now());
    return { outcome: 'deferred', code: cause };
  }

  /** Each request to the `UsageApi` carries the PIN, so whatever stops a login stops it too. */
  #usageApiProblem(info: TokenInfo): string | undefined {
    if (this.#phase.kind !== 'serving') return `the token is ${this.state}`;
    const hold = this.#loginBlocker?.(info);
    if (hold !== undefined) return typeof hold === 'string' ? hold : hold.summary;
    if (this.#isPinBeingReplaced?.() === true) return 'a worker with the new PIN is taking over';
    if (usageApiOf(this.#config, this.#pinOrder) === undefined) return 'its worker runs without `usage_api`';
    return undefined;
  }

  #gone(failure: WorkerFailure): void {
    const text = withCode(failure);
    if (failure.reason === 'TOKEN_UNREACHABLE' && this.#phase.kind === 'starting') this.#checkFileAccess();
    this.#log(`the worker is exiting: ${text}`);
    const wasLoggedIn = this.#exit.mayLogIn || this.#phase.kind === 'serving';
    this.#exit.loginsEnded();
    if (failure.reason === 'TOKEN_LOGIN_BLOCKED' && wasLoggedIn) this.#pinChanged(text);
    else if (failure.reason === 'TOKEN_LOGIN_BLOCKED') {
      this.#block('login', this.#gate.unusablePinProblem(text));
    } else if (mayMeanOverload(failure.ckr)) this.#replaceWorker(text);
    else if (failure.reason === 'INVARIANT_BROKEN') this.#leaveService(text);
    else this.#replaceWorker(text);
  }

  /** Handles a rejected login of a later session. During a planned change, the old PIN must not block the new one. */
  #pinChanged(text: string): void {
    const hold = this.#loginBlocker?.(this.#info!);
    if (hold === undefined) this.#gate.recordOutcome(this.#info!.serial, 'rejected');
    if (hold === undefined) this.#block('login', this.#gate.unusablePinProblem(text));
    else this.#block('requirement', this.#gate.withheldProblem(hold));
    // The worker stays until its report has been read.
    this.#worker.kill(new Error(text));
  }

  /** Checks file owners and modes, because a module reports an inaccessible token as a missing one. */
  #checkFileAccess(): void {
    findAccessProblems(this.#config, this.#user).then(
      (found) => {
        const closed = found.filter(({ is }) => is === 'closed');
        this.#status.setAccessProblems((closed.length === 0 ? found : closed).slice(0, MAX_OBSTACLES));
      },
      (error: unknown) => this.#log(`cannot inspect the token’s files: ${messageOf(error)}`),
    );
  }

  #exited({ code, signal, error }: ChildExit): void {
    const how = error?.message ?? (signal === null ? `exit code ${code}` : signal);
    // spawn reports an unusable working directory as a missing program.
    if (error !== undefined && 'syscall' in error) this.#checkFileAccess();
    const hasRun = this.#channel !== undefined;
    this.#exit.loginsEnded();
    this.#gate.giveUp();
    this.#operations.meter?.ended();
    this.#operations.meter = undefined;
    this.#channel = undefined;
    this.#cancelStartLimit?.();
    this.#cancelStartLimit = undefined;
    if (this.#mayGoDown && !this.#waitIfSealed()) {
      const cause = hasRun && this.#phase.kind === 'down' ? this.#phase.cause : how;
      this.#log(`the worker is gone: ${cause}${hasCause(error) ? `: ${messageOf(error.cause)}` : ''}`);
      this.#status.enter({ kind: 'down', cause });
    }
    this.#requests.failAll(`the worker of token \`${this.name}\` is gone: ${how}`);
    this.#answered();
  }

  /** False in the phases in which the worker is expected to exit. */
  get #mayGoDown(): boolean {
    return !this.#status.isOver && this.#phase.kind !== 'blocked' && this.#phase.kind !== 'reconnecting';
  }

  /** Does not stop the worker gracefully, because a call into the module may never return. */
  #replaceWorker(cause: string): void {
    if (this.#mayGoDown) this.#status.enter({ kind: 'down', cause });
    this.#exit.replace(new Error(cause));
  }

  #block(by: BlockedBy, problem: TokenProblem): void {
    this.#enterBlocked({ kind: 'blocked', by, problem });
  }

  #enterBlocked(phase: Phase & { readonly kind: 'blocked' }): void {
    if (this.#phase.kind === 'blocked' || this.#status.isOver) return;
    this.#status.enter(phase);
    // Do not restart the worker. A new one would hit the same block.
    this.#exit.stop().catch((error: unknown) => this.#log(`the worker was not stopped: ${messageOf(error)}`));
  }

  #onSuccess(): void {
    if (this.#successesToRecover > 0) {
      this.#successesToRecover -= 1;
      if (this.#successesToRecover === 0 && this.#phase.kind === 'serving') this.#serve(false);
    }
    this.#answered();
  }

  #degrade(failure: WorkerFailure): void {
    this.#log(`an operation failed: ${withCode(failure)}`);
    this.#successesToRecover = SUCCESSES_TO_RECOVER;
    if (this.#phase.kind === 'serving' && !this.#phase.isDegraded) this.#serve(true);
  }

  #answered(): void {
    if (this.#whenAnswered.length === 0 || this.#hasPendingRequests) return;
    for (const then of this.#whenAnswered.splice(0)) then();
  }
}

/** Starts the worker for one token. Throws if the configuration is invalid, but not if the token is unreachable. */
export function createTokenAdapter(options: TokenAdapterOptions): PinChanger {
  return new TokenSupervisor(options);
}

function withCode({ message, ckr }: WorkerFailure): string {
  return ckr === undefined || message.includes(ckr) ? message : `${message} (${ckr})`;
}

function hasCause(error: Error | undefined): error is Error {
  return error?.cause !== undefined;
}
