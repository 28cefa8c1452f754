/**
 * Runs one token's worker process, and brings the token back after every failure that is not for people to decide. In one file
 * because everything that moves a token from one phase to another has to be read together: spread over files, nobody could tell
 * which of two moves comes first.
 */

import {
  AdapterError,
  type DecryptOperation,
  type Device,
  type EncryptResult,
  type ObjectRef,
  type OperationContext,
  type SignOperation,
  type TokenAdapter,
  type TokenAdministration,
  type TokenConfig,
  type TokenInfo,
  type TokenState,
} from '../adapter.ts';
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
import { type AdministrationRequest, type WorkerFailure, WorkerFrame } from '../protocol/worker-frames.ts';
import type { LoginLedger } from './ledger.ts';
import { type BlockedBy, LoginGate } from './login-gate.ts';
import { Occupation } from './occupation.ts';
import { type PinSource, pinSource } from './pin-source.ts';
import { remoteAdministration } from './remote-administration.ts';
import { RemoteOperations } from './remote-operations.ts';
import { type Decode, RequestTable } from './request-table.ts';
import { obstaclesTo } from './token-files.ts';
import { type Phase, TokenStatus } from './token-status.ts';
import { type UseMeter, WorkerMeter } from './use-meter.ts';
import { readFailure, readLoginOutcome, readNothing, readTokenInfo } from './worker-messages.ts';
import { type PinOrder, startMessage, workerSpec } from './worker-start.ts';

/** What the supervisor needs of its worker process: `SupervisedChild`, or a fake in tests. */
export type WorkerProcess = Pick<
  SupervisedChild,
  'start' | 'stop' | 'kill' | 'pid' | 'uid' | 'restarts' | 'startedOn' | 'consecutiveFailures'
>;

export interface PinChanger extends TokenAdapter {
  /** C_SetPIN, once, in a worker that was started with `pinReceipt`. After an AdapterError the receipt says what happened. */
  changePin(): Promise<void>;
}

interface TokenAdapterOptions extends Pick<ChildSpec, 'beforeStart'> {
  readonly config: TokenConfig;
  readonly ledger: LoginLedger;
  /** What the worker becomes; absent when user ids are shared. */
  readonly user?: ChildUser | undefined;
  /** The tree that the worker runs from; by default this one. */
  readonly root?: string | undefined;
  readonly log: (line: string) => void;
  /** Operations at the worker for each of its sessions; the rest of a rush waits, or is refused, in the broker. */
  readonly pipelining?: number | undefined;
  readonly timers?: Timers | undefined;
  /** An operator took it out of service before this broker started. */
  readonly isDrained?: boolean | undefined;
  /** Asked before every login: why this device gets no PIN now. It is then blocked until `reconnect` or `unblock`. */
  readonly objection?: ((found: TokenInfo) => string | undefined) | undefined;
  /** The worker is to change the PIN to `config.nextPin`, and to note in this file how far it came (`pin-receipt.ts`). */
  readonly pinReceipt?: string | undefined;
  /** Where the uses of keys are counted. */
  readonly meter?: UseMeter | undefined;
  readonly startWorker?: ((spec: ChildSpec, handlers: ChildHandlers) => WorkerProcess) | undefined;
}

/** While one operation runs, the next is on its way: with 1 a session idles for a round trip between two. */
const DEFAULT_PIPELINING = 4;
const MAX_ADMINISTRATIONS = 64;
/** Loading a module, reaching the token, a PIN command, C_Login. */
const LEAST_START_LIMIT_MS = 30_000;
/** An RSA pair takes a slow token a minute. */
const ADMINISTRATION_HANG_FACTOR = 12;
const DRAIN_LIMIT_MS = 5_000;
/** Closed files of one token: the first ones tell it all. */
const MAX_OBSTACLES = 3;
/** An HSM that was away is back in service within this long of its return. */
const RESTARTS = { firstDelayMs: 50, maxDelayMs: 5_000, healthyAfterMs: 30_000 } as const;
/** Good answers after a failure of the token's own, before it counts as healthy again. */
const PROBATION = 16;

/**
 * One token's worker process, seen from the broker.
 *
 * Owns the worker, the table of what it was asked, and what moves the token from one phase to the next: the worker's
 * frames, its death, and an operator's word. How an operation is framed is in `remote-operations.ts`, whether C_Login
 * may be called in `login-gate.ts`; that the gate is asked, and an attempt on record, before Login leaves is `#seekLogin`.
 *
 * A crash of the broker takes the worker with it; what was in flight may have happened.
 */
class TokenSupervisor implements PinChanger {
  readonly administration: TokenAdministration;
  readonly #config: TokenConfig;
  readonly #log: (line: string) => void;
  readonly #timers: Timers;
  readonly #pipelining: number;
  readonly #pin: PinSource;
  readonly #pinOrder: PinOrder | undefined;
  readonly #gate: LoginGate;
  readonly #occupation: Occupation;
  readonly #objection: TokenAdapterOptions['objection'];
  /** Of the worker. */
  readonly #user: ChildUser | undefined;
  readonly #worker: WorkerProcess;
  readonly #requests: RequestTable;
  readonly #operations: RemoteOperations;
  readonly #status: TokenStatus;
  readonly #meter: UseMeter | undefined;
  #channel: FrameChannel | undefined;
  /** The worker of which the ledger was asked whether it may log in: once in its life. */
  #admitting: FrameChannel | undefined;
  #info: TokenInfo | undefined;
  #inheritedSerial: string | undefined;
  #loginGeneration = 0;
  #inFlightLimit = 0;
  /** Good answers still to come before a degraded token counts as healthy. */
  #probation = 0;
  /** An operator's word: it holds for every worker to come. */
  #isDrained: boolean;
  #cancelStartLimit: (() => void) | undefined;
  readonly #whenAnswered: (() => void)[] = [];
  #closing: Promise<void> | undefined;

  constructor(options: TokenAdapterOptions) {
    const { config, ledger, user, log } = options;
    const profile = findProfile(config.profile);
    if (profile === undefined) {
      throw new Error(
        `token \`${config.name}\`: no profile \`${config.profile}\`; there are: ${PROFILE_NAMES.join(', ')}`,
      );
    }
    this.#config = config;
    this.#user = user;
    this.#meter = options.meter;
    this.#objection = options.objection;
    this.#log = (line) => log(`token \`${config.name}\`: ${line}`);
    this.#timers = options.timers ?? systemTimers;
    this.#isDrained = options.isDrained ?? false;
    this.#pipelining = options.pipelining ?? DEFAULT_PIPELINING;
    this.#pin = pinSource(config.pin, this.#log);
    if (options.pinReceipt !== undefined && config.nextPin !== undefined)
      this.#pinOrder = { next: pinSource(config.nextPin, this.#log), receipt: options.pinReceipt };
    this.#gate = new LoginGate(config, ledger, this.#pin, profile.pinFlagsReliable, this.#log);
    this.#status = new TokenStatus(config.name, this.#log);
    this.#requests = new RequestTable(this.#timers, {
      cancel: (id) => this.#channel?.send(WorkerFrame.Cancel, id),
      hangs: () => this.#replaceWorker(`the module has not answered for ${config.hangLimitMs} ms`),
    });
    this.#operations = new RemoteOperations(this.#requests, config.hangLimitMs, () => this.#admit());
    this.#occupation = new Occupation(this.#requests, (request, decode) => this.#administer(request, decode));
    this.administration = remoteAdministration(
      (request, decode) => this.#occupation.administer(request, decode),
      (error) => {
        // Without a worker that serves, references are void anyway.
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
      log: this.#log,
    });
    this.#worker.start();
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

  get knownSerial(): string | undefined {
    return this.#gate.knownSerial;
  }

  get devices(): readonly Device[] {
    return this.#gate.devices;
  }

  get stranger(): string | undefined {
    return this.#phase.kind === 'blocked' && this.#phase.by === 'stranger' ? this.#phase.serial : undefined;
  }

  get inFlight(): number {
    return this.#requests.operations;
  }

  get isOccupied(): boolean {
    return this.#occupation.isOccupied;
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
    return this.#operations.sign(operation, context);
  }

  encrypt(
    object: ObjectRef,
    plaintext: Uint8Array,
    associatedData: Uint8Array,
    context: OperationContext,
  ): Promise<EncryptResult> {
    return this.#operations.encrypt(object, plaintext, associatedData, context);
  }

  decrypt(operation: DecryptOperation, context: OperationContext): Promise<Uint8Array> {
    return this.#operations.decrypt(operation, context);
  }

  random(bytes: number, context: OperationContext): Promise<Uint8Array> {
    return this.#operations.random(bytes, context);
  }

  changePin(): Promise<void> {
    return this.#administer({ op: 'change-pin' }, readNothing);
  }

  watch(listener: (token: TokenAdapter) => void): () => void {
    // Wrapped: the same function watching twice is two watchers.
    return this.#status.watch(() => listener(this));
  }

  quarantine(finding: string): void {
    this.#log(`leaves service: ${finding}`);
    this.#inheritedSerial = this.#gate.knownSerial;
    this.#leaveService(finding);
  }

  /** Whatever the phase: what was found counts for the next worker, and for the next broker. */
  #leaveService(finding: string): void {
    const advice = this.#gate.recordFinding(this.#info?.serial, finding, (corrected) =>
      this.#status.advise(phase, corrected),
    );
    const phase = { kind: 'blocked', by: 'finding', advice } as const;
    this.#enterBlocked(phase);
  }

  async unblock({ isCleared } = { isCleared: false }): Promise<void> {
    if (this.#phase.kind !== 'blocked' || this.#phase.by === 'stranger') return;
    // Of a token that was never reached nothing is in the ledger, but for a finding against an earlier worker.
    const serial = this.#info?.serial ?? this.#inheritedSerial;
    this.#inheritedSerial = undefined;
    if (serial !== undefined && !isCleared) await this.#gate.clear(serial, this.#phase.by);
    await this.#leaveBlocked();
  }

  async accept(serial: string): Promise<void> {
    if (this.#info === undefined || this.stranger !== serial) {
      const there = this.stranger === undefined ? '' : `, but one with serial ${this.stranger}`;
      const text = `there is no token with serial ${JSON.stringify(serial)} that waits to be accepted as ${this.name}${there}`;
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
    if (this.#isAsked) await this.#untilAnswered();
    // A finding, `close` or the death of the worker may have come between.
    if (this.#phase === phase) await this.#stopWorker();
    if (this.#phase !== phase) return;
    this.#status.enter({ kind: 'starting' });
    this.#worker.start();
  }

  async #leaveBlocked(): Promise<void> {
    // Somebody else may have unblocked or closed it while the ledger was asked: its new worker is not to be stopped.
    if (this.#phase.kind !== 'blocked') return;
    await this.#worker.stop();
    // Or while the old worker ended.
    if (this.#phase.kind !== 'blocked') return;
    this.#status.enter({ kind: 'starting' });
    this.#worker.start();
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
    if (this.#phase.kind === 'serving' && this.#isAsked) {
      this.#status.enter({ kind: 'closing' });
      await this.#untilAnswered();
    }
    this.#status.enter({ kind: 'closed' });
    await this.#stopWorker();
  }

  get #isAsked(): boolean {
    return this.#requests.operations + this.#requests.administrations > 0;
  }

  /** For `DRAIN_LIMIT_MS` at the most. */
  #untilAnswered(): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#timers.after(DRAIN_LIMIT_MS, resolve);
      this.#whenAnswered.push(cancel, resolve);
    });
  }

  async #stopWorker(): Promise<void> {
    await this.#worker.stop({
      farewell: (channel) => {
        void this.#operations.meter?.count();
        channel.send(WorkerFrame.Stop, 0);
        channel.flush();
      },
    });
  }

  /** The channel for one more operation, or why there is none. */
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
      ? new AdapterError('TOKEN_LOGIN_BLOCKED', `token \`${name}\`: ${this.#phase.advice}`, {
          performed: 'no',
        })
      : new AdapterError('TOKEN_UNREACHABLE', `token \`${name}\` is ${state}`, { performed: 'no' });
  }

  #administer<T>(request: AdministrationRequest, decode: Decode<T>): Promise<T> {
    const channel = this.#channel;
    if (this.#phase.kind !== 'serving' || channel === undefined) return Promise.reject(this.#notServing());
    if (this.#requests.administrations >= MAX_ADMINISTRATIONS) {
      return Promise.reject(
        new AdapterError('QUEUE_FULL', 'too much key administration at once', { performed: 'no' }),
      );
    }
    const limitMs = this.#config.hangLimitMs * ADMINISTRATION_HANG_FACTOR;
    return this.#requests.administration(limitMs, decode, (id) =>
      channel.send(WorkerFrame.Administer, id, Buffer.from(JSON.stringify(request))),
    );
  }

  #started(channel: FrameChannel): void {
    this.#channel = channel;
    channel.send(
      WorkerFrame.Start,
      0,
      startMessage(this.#config, this.#pin, this.#gate.knownSerial, this.#pinOrder),
    );
    const limitMs = Math.max(LEAST_START_LIMIT_MS, this.#config.hangLimitMs);
    this.#cancelStartLimit = this.#timers.after(limitMs, () =>
      this.#replaceWorker(`not ready ${limitMs} ms after its start`),
    );
    this.#status.enter({ kind: 'starting' });
  }

  /** A throw ends the worker. */
  #receive(type: number, id: number, payload: Buffer): void {
    switch (type) {
      case WorkerFrame.Done:
        this.#requests.done(type, id, payload);
        this.#wentWell();
        break;
      case WorkerFrame.Done | TIMED:
        this.#receive(WorkerFrame.Done, id, this.#requests.timed(id, payload));
        break;
      case WorkerFrame.DoneJson:
        this.#requests.done(type, id, payload);
        this.#answered();
        break;
      case WorkerFrame.Failed:
        this.#wentWrong(id, readFailure(payload));
        break;
      case WorkerFrame.Counted:
        if (this.#operations.meter === undefined) throw new FrameError('token worker: Counted out of turn');
        this.#operations.meter.counted(payload);
        break;
      case WorkerFrame.Load:
        // Only for whoever looks at the worker itself: the table here counts what this side needs.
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

  #found(info: TokenInfo): void {
    if (this.#phase.kind === 'blocked' || this.#status.isOver) return;
    const channel = this.#channel;
    if (channel === undefined || this.#phase.kind !== 'starting' || this.#admitting === channel)
      throw new FrameError('token worker: Found out of turn');
    const { serial, label } = this.#config;
    if ((serial !== undefined && info.serial !== serial) || (label !== undefined && info.label !== label)) {
      throw new FrameError(`token worker: found token ${info.serial} instead of the configured one`);
    }
    this.#info = { ...info, sessions: Math.min(info.sessions, this.#config.sessions) };
    const advice = this.#gate.adviceForStranger(info, this.#isDrained);
    if (advice !== undefined) {
      this.#enterBlocked({ kind: 'blocked', by: 'stranger', serial: info.serial, advice });
      return;
    }
    this.#seekLogin(channel, info, true);
  }

  /** Again and again while other brokers have the token's login, or the ledger of a cluster is away. */
  #seekLogin(channel: FrameChannel, info: TokenInfo, isFresh: boolean): void {
    const objection = this.#objection?.(info);
    if (objection !== undefined) {
      this.#block('requirement', objection);
      return;
    }
    this.#admitting = channel;
    // Others are heard while the ledger answers. When this worker is gone by then, or the token is blocked or closed, no Login
    // is sent; an attempt that is on record counts as spent, which asks an operator once too often, and never the token.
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
        } else this.#block(refusal.by, refusal.advice);
      })
      .catch((error: unknown) => {
        if (isAwaited()) this.#replaceWorker(`the login attempt could not be recorded: ${messageOf(error)}`);
      });
  }

  #loggedIn(payload: Buffer): void {
    const { outcome, ckr, why } = readLoginOutcome(payload);
    const code = [ckr ?? 'no code', ...(why === undefined ? [] : [why])].join(', ');
    const info = this.#info;
    // Blocked or closed while the token was asked: what came of the attempt is on record all the same.
    const isExpected = this.#phase.kind === 'logging-in';
    if (info === undefined || (!isExpected && this.#phase.kind !== 'blocked' && !this.#status.isOver)) {
      throw new FrameError('token worker: LoggedIn out of turn');
    }
    if (outcome !== 'error') this.#gate.recordOutcome(info.serial, outcome);
    if (!isExpected) return;
    this.#cancelStartLimit?.();
    this.#cancelStartLimit = undefined;
    switch (outcome) {
      case 'accepted':
        this.#loginGeneration += 1;
        this.#operations.meter =
          this.#meter &&
          new WorkerMeter(this.#meter.of(info.serial), (query) =>
            this.#channel?.send(WorkerFrame.Count, 0, query),
          );
        this.#probation = 0;
        this.#inFlightLimit = this.capacity * this.#pipelining;
        this.#serve(false);
        break;
      case 'rejected':
        this.#block('login', this.#gate.adviceForRejected(code));
        break;
      case 'error':
        this.#replaceWorker(`login failed (${code})`);
        break;
      default:
        outcome satisfies never;
    }
  }

  #gone(failure: WorkerFailure): void {
    const text = withCode(failure);
    if (failure.reason === 'TOKEN_UNREACHABLE' && this.#phase.kind === 'starting') this.#lookForObstacles();
    this.#log(`the worker gives up: ${text}`);
    if (failure.reason === 'TOKEN_LOGIN_BLOCKED') this.#block('login', this.#gate.adviceForUnusable(text));
    else if (failure.reason === 'INVARIANT_BROKEN') this.#leaveService(text);
    else this.#replaceWorker(text);
  }

  /** A module does not tell a token that it may not see from one that is not there: owners and modes do. */
  #lookForObstacles(): void {
    obstaclesTo(this.#config, this.#user).then(
      (found) => {
        const closed = found.filter(({ is }) => is === 'closed');
        this.#status.obstructed((closed.length === 0 ? found : closed).slice(0, MAX_OBSTACLES));
      },
      (error: unknown) => this.#log(`the token’s files cannot be looked at: ${messageOf(error)}`),
    );
  }

  #exited({ code, signal, error }: ChildExit): void {
    const how = error?.message ?? (signal === null ? `exit code ${code}` : signal);
    // Of a directory that the process cannot start in, the system says that the program is not there.
    if (error !== undefined && 'syscall' in error) this.#lookForObstacles();
    const hasRun = this.#channel !== undefined;
    this.#gate.giveUp();
    this.#operations.meter?.ended();
    this.#operations.meter = undefined;
    this.#channel = undefined;
    this.#cancelStartLimit?.();
    this.#cancelStartLimit = undefined;
    if (this.#mayGoDown) {
      const cause = hasRun && this.#phase.kind === 'down' ? this.#phase.cause : how;
      this.#log(`the worker is gone: ${cause}${isChain(error) ? `: ${messageOf(error.cause)}` : ''}`);
      this.#status.enter({ kind: 'down', cause });
    }
    this.#requests.failAll(`the worker of token \`${this.name}\` is gone: ${how}`);
    this.#answered();
  }

  /** In the other phases the worker is meant to end. */
  get #mayGoDown(): boolean {
    return !this.#status.isOver && this.#phase.kind !== 'blocked' && this.#phase.kind !== 'reconnecting';
  }

  /** Not an orderly stop: what is in the module's hands may never come back. */
  #replaceWorker(cause: string): void {
    if (this.#mayGoDown) this.#status.enter({ kind: 'down', cause });
    this.#worker.kill(new Error(cause));
  }

  #block(by: BlockedBy, advice: string): void {
    this.#enterBlocked({ kind: 'blocked', by, advice });
  }

  #enterBlocked(phase: Phase & { readonly kind: 'blocked' }): void {
    if (this.#phase.kind === 'blocked' || this.#status.isOver) return;
    this.#status.enter(phase);
    // A new worker would ask the same token the same thing.
    this.#worker
      .stop()
      .catch((error: unknown) => this.#log(`the worker was not stopped: ${messageOf(error)}`));
  }

  #wentWell(): void {
    if (this.#probation > 0) {
      this.#probation -= 1;
      if (this.#probation === 0 && this.#phase.kind === 'serving') this.#serve(false);
    }
    this.#answered();
  }

  #wentWrong(id: number, failure: WorkerFailure): void {
    this.#requests.failed(id, failure);
    if (isTokensOwn(failure)) {
      this.#log(`an operation failed: ${withCode(failure)}`);
      this.#probation = PROBATION;
      if (this.#phase.kind === 'serving' && !this.#phase.isDegraded) this.#serve(true);
    }
    this.#answered();
  }

  #answered(): void {
    if (this.#whenAnswered.length === 0 || this.#isAsked) return;
    for (const then of this.#whenAnswered.splice(0)) then();
  }
}

/** Starts the worker of one token. Throws when the configuration cannot work; the token itself may be away. */
export function createTokenAdapter(options: TokenAdapterOptions): PinChanger {
  return new TokenSupervisor(options);
}

/** The message, with the code where it does not have it already. */
function withCode({ message, ckr }: WorkerFailure): string {
  return ckr === undefined || message.includes(ckr) ? message : `${message} (${ckr})`;
}

/** A failure that says something about the token, not about the request. */
function isTokensOwn({ reason }: WorkerFailure): boolean {
  return reason === 'TOKEN_UNREACHABLE' || reason === 'SESSION_LOST' || reason === 'SESSION_LIMIT';
}

function isChain(error: Error | undefined): error is Error {
  return error?.cause !== undefined;
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
