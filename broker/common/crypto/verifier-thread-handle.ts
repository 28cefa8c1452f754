/** The main thread's handle to one verifier thread. */

import { Worker } from 'node:worker_threads';
import { BoundedMap } from '../../../policy/names/bounded-map.ts';
import { BatchWriter, readVerdicts } from './batch.ts';
import { VerifierError } from './verifier-error.ts';
import type { VerifyInput } from './verify-input.ts';

interface PendingVerification {
  readonly bytes: number;
  readonly resolve: (valid: boolean) => void;
  readonly reject: (error: VerifierError) => void;
}

/** Uses this file's extension, so that it works from source and from a build. */
const ENTRY = new URL(
  import.meta.url.endsWith('.ts') ? './verifier-thread.ts' : './verifier-thread.js',
  import.meta.url,
);

/**
 * Sends batches to one thread. It cannot restart: after `lost`, all pending and later requests reject. The thread
 * caches `maxKeys` public keys, numbered by array identity. A new key reuses the least recently used number.
 */
export class VerifierThreadHandle {
  readonly #worker: Worker;
  readonly #maxKeys: number;
  readonly #lost: (thread: VerifierThreadHandle) => void;
  /** Least recently used first. */
  readonly #keyNumbers: BoundedMap<Uint8Array, number>;
  #latestKey: Uint8Array | undefined;
  #batch: BatchWriter | undefined;
  #unposted: PendingVerification[] = [];
  /** Batches awaiting a response, oldest first. */
  readonly #posted: PendingVerification[][] = [];
  #pending = 0;
  #pendingBytes = 0;
  #hasAnswered = false;
  #error: VerifierError | undefined;

  constructor(options: { readonly maxKeys: number; readonly lost: (thread: VerifierThreadHandle) => void }) {
    this.#maxKeys = options.maxKeys;
    this.#keyNumbers = new BoundedMap(options.maxKeys);
    this.#lost = options.lost;
    this.#worker = new Worker(ENTRY, {
      name: 'signature-verifier',
      env: {},
      execArgv: [],
      resourceLimits: { maxOldGenerationSizeMb: 64, maxYoungGenerationSizeMb: 4 },
    });
    this.#worker.on('message', (reply: unknown) => this.#handleReply(reply));
    this.#worker.on('messageerror', (error) =>
      this.#fail('verifier thread sent an unreadable message', error),
    );
    this.#worker.on('error', (error) => this.#fail('verifier thread failed', error));
    this.#worker.on('exit', () => this.#fail('verifier thread exited'));
    // Idle threads do not keep a process alive.
    this.#worker.unref();
  }

  get pending(): number {
    return this.#pending;
  }

  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** True if the thread has ever responded. Otherwise it is replaced only on demand. */
  get hasAnswered(): boolean {
    return this.#hasAnswered;
  }

  ask(input: VerifyInput): Promise<boolean> {
    if (this.#error !== undefined) return Promise.reject(this.#error);
    if (this.#batch === undefined) {
      this.#batch = new BatchWriter();
      setImmediate(() => this.#post());
    }
    this.#batch.addVerification(this.#numberOf(input.publicKey, this.#batch), input);
    const bytes = input.data.length + input.signature.length;
    if (this.#pending === 0) this.#worker.ref();
    this.#pending += 1;
    this.#pendingBytes += bytes;
    return new Promise((resolve, reject) => this.#unposted.push({ bytes, resolve, reject }));
  }

  /** Terminates the thread. Pending verifications reject with `error`. */
  async end(error: VerifierError): Promise<void> {
    this.#rejectAll(error);
    await this.#worker.terminate();
  }

  #numberOf(publicKey: Uint8Array, batch: BatchWriter): number {
    const known = this.#keyNumbers.get(publicKey);
    const isLatest = publicKey === this.#latestKey;
    this.#latestKey = publicKey;
    if (known !== undefined) {
      if (isLatest) return known;
      this.#keyNumbers.delete(publicKey);
      this.#keyNumbers.set(publicKey, known);
      return known;
    }
    const evicted = this.#keyNumbers.size < this.#maxKeys ? undefined : this.#keyNumbers.oldest();
    const number = evicted?.[1] ?? this.#keyNumbers.size;
    batch.addKey(number, publicKey);
    this.#keyNumbers.set(publicKey, number);
    return number;
  }

  #post(): void {
    const batch = this.#batch;
    if (batch === undefined || this.#error !== undefined) return;
    this.#batch = undefined;
    this.#posted.push(this.#unposted);
    this.#unposted = [];
    const records = batch.take();
    this.#worker.postMessage(records, [records]);
  }

  #handleReply(reply: unknown): void {
    if (this.#error !== undefined) return;
    const questions = this.#posted[0];
    try {
      if (questions === undefined || !(reply instanceof ArrayBuffer)) throw new RangeError('not a reply');
      const verdicts = readVerdicts(reply, questions.length);
      this.#posted.shift();
      this.#hasAnswered = true;
      questions.forEach((question, index) => {
        this.#pending -= 1;
        this.#pendingBytes -= question.bytes;
        const verdict = verdicts[index]!;
        if (typeof verdict === 'boolean') question.resolve(verdict);
        else question.reject(new VerifierError(verdict.reason, verdict.message));
      });
    } catch (error) {
      // Verdicts can no longer be matched to requests, so none can be trusted.
      this.#fail('verifier thread sent an unexpected response', error);
      return;
    }
    if (this.#pending === 0) this.#worker.unref();
  }

  #fail(message: string, cause?: unknown): void {
    if (this.#error !== undefined) return;
    this.#rejectAll(new VerifierError('thread-lost', message, cause));
    void this.#worker.terminate();
    this.#lost(this);
  }

  #rejectAll(error: VerifierError): void {
    if (this.#error !== undefined) return;
    this.#error = error;
    for (const question of [...this.#posted.flat(), ...this.#unposted]) question.reject(error);
    this.#posted.length = 0;
    this.#unposted = [];
    this.#pending = 0;
    this.#pendingBytes = 0;
  }
}
