/** Detects a connection that a NAT or a load balancer has forgotten, or that did not survive a suspended process. */

interface LivenessOptions {
  /** Sends a request that the gateway answers itself, and calls `onAnswer` then. Returns a function that cancels it. */
  readonly ping: (onAnswer: () => void) => () => void;
  /** Tries a new connection, and returns true if calls are better off with one. Never rejects. */
  readonly isReplaceable: () => Promise<boolean>;
  readonly onDead: () => void;
  /** Returns milliseconds since the epoch. Unlike the monotonic clock, it runs while the machine is suspended. */
  readonly wall: () => number;
}

/** A connection is checked if it answers none of its requests for this long. */
const SILENCE_MS = 1000;
const PING_MS = 500;
/** After this long without an answer, a connection is checked before it is used. */
const IDLE_MS = 10_000;

/**
 * Silence alone proves nothing, because either side may be busy. A connection is dead if it leaves a ping unanswered
 * while a later handshake succeeds, which takes more round trips and more work.
 */
export class Liveness {
  readonly #options: LivenessOptions;
  readonly #abandonable = new Set<() => void>();
  #heardAt: number;
  #answers = 0;
  #expected = 0;
  #timer: NodeJS.Timeout | undefined;
  #checking: Promise<void> | undefined;
  #endCheck: (() => void) | undefined;
  #isDead = false;

  constructor(options: LivenessOptions) {
    this.#options = options;
    this.#heardAt = options.wall();
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  get isIdle(): boolean {
    return Math.abs(this.#options.wall() - this.#heardAt) > IDLE_MS;
  }

  /** Call it for each answer, and when the connection opens. */
  heard(): void {
    this.#heardAt = this.#options.wall();
    this.#answers++;
    this.#endCheck?.();
  }

  /** Call it for a request that should be answered promptly, and `settled` when that ends in any way. */
  expect(): void {
    this.#expected++;
    if (this.#timer === undefined) this.#watch();
  }

  settled(): void {
    this.#expected--;
  }

  /** Calls `abandon` if the connection is found dead. Returns a function that unregisters it. */
  whenDead(abandon: () => void): () => void {
    this.#abandonable.add(abandon);
    return () => this.#abandonable.delete(abandon);
  }

  /** Starts a check or joins the running one. Never rejects. */
  check(): Promise<void> {
    this.#checking ??= this.#check().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  #watch(): void {
    const answers = this.#answers;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      if (this.#isDead) return;
      // Also if the request has timed out since, or short deadlines would never reveal the silence.
      if (this.#answers === answers) void this.check();
      if (this.#expected > 0) this.#watch();
    }, SILENCE_MS).unref();
  }

  async #check(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    this.#endCheck = () => resolve(false);
    const timer = setTimeout(() => void this.#options.isReplaceable().then(resolve), PING_MS);
    const cancelPing = this.#options.ping(() => this.heard());
    const isDead = await promise;
    this.#endCheck = undefined;
    clearTimeout(timer);
    cancelPing();
    if (!isDead) return;
    this.#isDead = true;
    this.#options.onDead();
    for (const abandon of this.#abandonable) abandon();
  }
}
