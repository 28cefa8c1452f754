import { Duplex } from 'node:stream';
import type { Device, TokenConfig, TokenInfo } from '../../../hsm-adapters/adapter.ts';
import type {
  ChildExit,
  ChildHandlers,
  ChildSpec,
  StopOptions,
  Timers,
} from '../../../hsm-adapters/processes/child-process.ts';
import { FrameChannel } from '../../../hsm-adapters/processes/frame-channel.ts';
import { WorkerFrame } from '../../../hsm-adapters/protocol/worker-frames.ts';
import type { LoginLedger } from '../../../hsm-adapters/supervisor/login-ledger.ts';
import type { WorkerProcess } from '../../../hsm-adapters/supervisor/token-supervisor.ts';

/** A manual clock for tests. */
export class FakeTimers implements Timers {
  #now = 1_000;
  readonly #timers = new Set<{ readonly at: number; readonly run: () => void }>();

  now(): number {
    return this.#now;
  }

  after(ms: number, run: () => void): () => void {
    const timer = { at: this.#now + ms, run };
    this.#timers.add(timer);
    return () => this.#timers.delete(timer);
  }

  get pending(): number {
    return this.#timers.size;
  }

  advance(ms: number): void {
    const until = this.#now + ms;
    for (;;) {
      const [next] = [...this.#timers].filter(({ at }) => at <= until).sort((a, b) => a.at - b.at);
      if (next === undefined) break;
      this.#timers.delete(next);
      this.#now = Math.max(this.#now, next.at);
      next.run();
    }
    this.#now = until;
  }
}

export class FakeLedger implements LoginLedger {
  readonly events: string[] = [];
  readonly #known = new Map<string, 'unfinished' | 'accepted' | 'rejected'>();
  /** By serial. */
  readonly findings = new Map<string, string>();
  /** By name and label. */
  readonly serials = new Map<string, string>();
  refusal: Error | undefined;

  async recordAttempt(
    tokenSerial: string,
    pinReference: string,
    isUncounted = false,
  ): Promise<number | 'rejected' | 'unfinished'> {
    if (this.refusal !== undefined) throw this.refusal;
    const last = await this.lookup(tokenSerial, pinReference);
    if (last === 'rejected' || (last === 'unfinished' && !isUncounted)) return last;
    this.events.push(`attempt ${tokenSerial} ${pinReference}`);
    this.#known.set(`${tokenSerial} ${pinReference}`, 'unfinished');
    return this.events.filter((event) => event.startsWith('attempt ')).length;
  }

  async recordOutcome(
    tokenSerial: string,
    pinReference: string,
    outcome: 'accepted' | 'rejected' | 'deferred',
  ): Promise<void> {
    this.events.push(`${outcome} ${tokenSerial} ${pinReference}`);
    this.#known.set(`${tokenSerial} ${pinReference}`, outcome === 'deferred' ? 'accepted' : outcome);
  }

  async lookup(tokenSerial: string, pinReference: string): Promise<'clear' | 'rejected' | 'unfinished'> {
    const known = this.#known.get(`${tokenSerial} ${pinReference}`);
    return known === undefined || known === 'accepted' ? 'clear' : known;
  }

  async clear(tokenSerial: string): Promise<void> {
    this.events.push(`clear ${tokenSerial}`);
    for (const key of this.#known.keys()) if (key.startsWith(`${tokenSerial} `)) this.#known.delete(key);
  }

  async recordFinding(tokenSerial: string, finding: string): Promise<void> {
    if (this.refusal !== undefined) throw this.refusal;
    if (!this.findings.has(tokenSerial)) this.findings.set(tokenSerial, finding);
  }

  async finding(tokenSerial: string): Promise<string | undefined> {
    return this.findings.get(tokenSerial);
  }

  async clearFinding(tokenSerial: string): Promise<void> {
    this.findings.delete(tokenSerial);
  }

  readonly #devices = new Map<string, readonly Device[]>();

  devices(name: string): readonly Device[] {
    return this.#devices.get(name) ?? [];
  }

  rememberDevice(name: string, device: Device): void {
    this.#devices.set(name, [...this.devices(name).filter(({ serial }) => serial !== device.serial), device]);
  }

  knownSerial(name: string, label: string): string | undefined {
    return this.serials.get(`${name} ${label}`);
  }

  rememberSerial(name: string, label: string, tokenSerial: string): void {
    if (this.refusal !== undefined) throw this.refusal;
    this.serials.set(`${name} ${label}`, tokenSerial);
  }
}

interface Sent {
  readonly type: number;
  readonly id: number;
  readonly payload: Buffer;
}

/** Two ends of a pipe; what one writes the other reads in the same turn. */
function pipePair(): [Duplex, Duplex] {
  const make = (other: () => Duplex): Duplex =>
    new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) => {
        other().emit('data', Buffer.from(chunk));
        done();
      },
      final: (done) => {
        other().emit('end');
        done();
      },
    });
  const left: Duplex = make(() => right);
  const right: Duplex = make(() => left);
  return [left, right];
}

/**
 * A scripted token worker over a real FrameChannel. Fails the test on misuse: two concurrent processes, a frame to an
 * exited process, or a second Login to one process.
 */
export class FakeWorker implements WorkerProcess {
  readonly spec: ChildSpec;
  readonly #handlers: ChildHandlers;
  #broker: FrameChannel | undefined;
  #own: FrameChannel | undefined;
  #starts = 0;
  #isWanted = false;
  #kill: Error | undefined;
  consecutiveFailures = 0;
  startedOn = 0;
  readonly sent: Sent[] = [];
  readonly kills: string[] = [];
  /** If true, `stop` leaves the worker running until the test calls `exit`. */
  lingers = false;
  /** Called for each received frame. */
  onFrame: ((frame: Sent) => void) | undefined;
  #logins = 0;

  constructor(spec: ChildSpec, handlers: ChildHandlers) {
    this.spec = spec;
    this.#handlers = handlers;
  }

  get pid(): number | undefined {
    return this.#own === undefined ? undefined : 4711;
  }

  get uid(): number {
    return this.spec.user?.uid ?? 0;
  }

  get restarts(): number {
    return Math.max(0, this.#starts - 1);
  }

  /** The number of Login frames received. */
  get logins(): number {
    this.#broker?.flush();
    return this.#logins;
  }

  /** True if an exit now would reset the back-off. */
  get wasServing(): boolean {
    return this.#handlers.wasServing?.() === true;
  }

  get isRunning(): boolean {
    return this.#own !== undefined;
  }

  start(): void {
    if (this.#isWanted) return;
    this.#isWanted = true;
    this.respawn();
  }

  /** Restarts the worker, as SupervisedChild does after its back-off. */
  respawn(): void {
    if (this.#own !== undefined) throw new Error('two workers at once');
    if (!this.#isWanted) throw new Error('a worker that nobody wants');
    this.#starts += 1;
    const [left, right] = pipePair();
    let loggedIn = false;
    this.#own = new FrameChannel(right, {
      frame: (type, id, payload) => {
        if (type === WorkerFrame.Login) {
          if (loggedIn) throw new Error('a second Login in one life');
          loggedIn = true;
          this.#logins += 1;
        }
        this.sent.push({ type, id, payload: Buffer.from(payload) });
        this.onFrame?.(this.sent.at(-1)!);
      },
      closed: () => undefined,
    });
    this.#broker = new FrameChannel(left, {
      frame: (type, id, payload) => this.#handlers.frame(type, id, payload),
      closed: (error) => {
        if (error !== undefined) this.kill(error);
      },
    });
    this.#handlers.started(this.#broker);
  }

  kill(error: Error): void {
    if (this.#own === undefined) return;
    this.#kill ??= error;
    this.kills.push(error.message);
  }

  stop(options: StopOptions = {}): Promise<void> {
    this.#isWanted = false;
    if (this.#broker !== undefined) options.requestShutdown?.(this.#broker);
    if (this.#own !== undefined && !this.lingers) this.exit({ code: 0 });
    return Promise.resolve();
  }

  /** Simulates the process exiting, on its own or after a kill. */
  exit(exit: Partial<ChildExit> = {}): void {
    const error = this.#kill;
    this.#broker?.flush();
    this.#own = undefined;
    this.#broker?.destroy();
    this.#broker = undefined;
    this.#kill = undefined;
    if (this.#isWanted) this.consecutiveFailures += 1;
    this.#handlers.exited({ code: null, signal: error === undefined ? null : 'SIGKILL', error, ...exit });
  }

  /** Sends a frame, which the broker reads synchronously. */
  say(type: number, id: number, payload: object | Uint8Array): void {
    if (this.#own === undefined) throw new Error('the worker is gone');
    this.#own.send(type, id, payload instanceof Uint8Array ? payload : Buffer.from(JSON.stringify(payload)));
    this.#own.flush();
  }

  /** Returns the received frames of one type. */
  received(type: number): readonly Sent[] {
    this.#broker?.flush();
    return this.sent.filter((frame) => frame.type === type);
  }
}

export const FAKE_INFO: TokenInfo = {
  serial: 'cafe0001',
  label: 'demo',
  manufacturer: 'maker',
  model: 'model',
  firmware: '1.0',
  hardware: '1.0',
  mode: 'unknown',
  custody: 'software',
  pinCountLow: false,
  pinFinalTry: false,
  pinLocked: false,
  sessions: 2,
  algorithms: ['ES256'],
  moduleSha256: '0'.repeat(64),
  namesakes: [],
};

export const FAKE_CONFIG: TokenConfig = {
  name: 'one',
  module: '/usr/lib/example/module.so',
  profile: 'generic',
  label: 'demo',
  pin: { kind: 'file', path: '/etc/example/pin' },
  sessions: 2,
  directory: '/var/lib/example',
  environment: {},
  groups: [],
  hangLimitMs: 1_000,
};
