import { createHash, createPublicKey, type KeyObject, verify } from 'node:crypto';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { type LastmileClient, LastmileError } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import {
  type At,
  type Entry,
  entries,
  PAYMENTS,
  type Status,
  status,
  tokenOf,
  untilStatus,
} from '../../fakes/instance/instance-clients.ts';
import { paceLoad } from '../../fakes/runner/property-runs.ts';

/** Helpers for whole-broker fault tests: a load generator that keeps its results, and process inspection. */

export const KEY = 'payments/jwt';

/** A signature released to a client. It must be in the audit log after any crash. */
interface Held {
  readonly message: Buffer;
  readonly signature: Uint8Array;
  readonly leafIndex: number;
}

/** Signs until it is stopped. Keeps every signature, and every error by its reason. */
export class Load {
  readonly held: Held[] = [];
  readonly errors: LastmileError[] = [];
  readonly #client: LastmileClient;
  readonly #waiting = new Set<() => void>();
  readonly #loops: Promise<void>[];
  readonly #prefix: string;
  #isStopped = false;
  #count = 0;

  constructor(client: LastmileClient, prefix: string, inFlight = 24) {
    this.#client = client;
    this.#prefix = prefix;
    this.#loops = Array.from({ length: inFlight }, () => this.#loop());
  }

  /** Resolves when `count` more signatures have arrived. */
  async more(count: number, withinMs = 30_000): Promise<void> {
    const wanted = this.held.length + count;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const check = () => {
      if (this.held.length >= wanted) resolve();
    };
    const tooLate = setTimeout(
      () => reject(new Error(`${this.held.length} of ${wanted} signatures; ${this.summary()}`)),
      withinMs,
    );
    this.#waiting.add(check);
    check();
    await promise.finally(() => {
      clearTimeout(tooLate);
      this.#waiting.delete(check);
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  /** Counts errors by reason and `performed`. */
  reasons(): Readonly<Record<string, number>> {
    const found: Record<string, number> = {};
    for (const { reason, performed } of this.errors) {
      const name = `${reason} ${performed}`;
      found[name] = (found[name] ?? 0) + 1;
    }
    return found;
  }

  summary(): string {
    return JSON.stringify({ held: this.held.length, errors: this.reasons() });
  }

  async #loop(): Promise<void> {
    while (!this.#isStopped) {
      const message = Buffer.from(`${this.#prefix} ${this.#count++}`);
      try {
        const { signature, log } = await this.#client.sign({ key: KEY, algorithm: 'ES256', message });
        this.held.push({ message, signature, leafIndex: log.leafIndex });
        for (const check of this.#waiting) check();
        if (this.#loops.length <= 2) await paceLoad(25);
      } catch (error) {
        if (!(error instanceof LastmileError)) throw error;
        this.errors.push(error);
        // Refusals can be immediate, so yield to avoid starving the event loop.
        await new Promise((resolve) => setTimeout(resolve, 5));
      }
    }
  }
}

/** The order of P-256. The log normalises s to at most half of it. */
const ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;

/** SHA-256, base64url, of r ‖ min(s, n−s), as entries have it. */
export function signatureDigest(signature: Uint8Array): string {
  const s = BigInt(`0x${Buffer.from(signature.subarray(32)).toString('hex')}`);
  const low = s > ORDER / 2n ? ORDER - s : s;
  return createHash('sha256')
    .update(signature.subarray(0, 32))
    .update(Buffer.from(low.toString(16).padStart(64, '0'), 'hex'))
    .digest('base64url');
}

/** Lists problems with released signatures. Empty if each verifies and is in the audit log. */
export function findings(
  held: readonly Held[],
  publicKey: KeyObject,
  log: ReadonlyMap<number, Entry>,
): string[] {
  const found: string[] = [];
  const leaves = new Set<number>();
  for (const { message, signature, leafIndex } of held) {
    if (leaves.has(leafIndex)) found.push(`leaf ${leafIndex} stands for two signatures`);
    leaves.add(leafIndex);
    if (!verify('sha256', message, { key: publicKey, dsaEncoding: 'ieee-p1363' }, signature)) {
      found.push(`the signature of leaf ${leafIndex} does not verify`);
    }
    const entry = log.get(leafIndex);
    if (entry === undefined) found.push(`leaf ${leafIndex} is not in the log`);
    else if (
      entry.subject !== PAYMENTS ||
      entry.key !== KEY ||
      entry.operation !== 'sign' ||
      entry.decision !== 'allow' ||
      entry.performed !== 'yes' ||
      entry.output?.sha256 !== signatureDigest(signature) ||
      entry.input?.sha256 !== createHash('sha256').update(message).digest('base64url')
    ) {
      found.push(`leaf ${leafIndex} tells of something else: ${JSON.stringify(entry)}`);
    }
  }
  return found;
}

export async function publicKeyOf(client: LastmileClient): Promise<KeyObject> {
  return createPublicKey((await client.getPublicKey({ key: KEY })).pem);
}

/** The whole log by leaf index. */
export async function wholeLog(client: ControlClient): Promise<ReadonlyMap<number, Entry>> {
  const found = new Map<number, Entry>();
  let before: number | undefined;
  for (;;) {
    const page = await entries(client, before === undefined ? {} : { before });
    for (const entry of page) found.set(entry.leaf, entry);
    const last = page.at(-1);
    if (last === undefined || last.leaf === 0) return found;
    before = last.leaf;
  }
}

/** `lastmile audit verify` over the network. @throws Error with its output if verification fails */
export async function verifyAudit(instance: At): Promise<string> {
  const as = ['--instance', instance.directory, '--as', 'operator'];
  const pin = pinOf(await runLastmile(['audit', 'verifier-key', ...as]));
  return await runLastmile(['audit', 'verify', pin, ...as, '--json']);
}

/** Process ids of all descendants. Linux. */
export function descendants(pid: number): number[] {
  const children = new Map<number, number[]>();
  for (const name of readdirSync('/proc')) {
    if (!/^\d+$/.test(name)) continue;
    const parent = parentOf(Number(name));
    if (parent !== undefined) children.set(parent, [...(children.get(parent) ?? []), Number(name)]);
  }
  const found: number[] = [];
  for (const queue = [pid]; queue.length > 0;) {
    const next = children.get(queue.pop()!) ?? [];
    found.push(...next);
    queue.push(...next);
  }
  return found;
}

function parentOf(pid: number): number | undefined {
  const text = readIfThere(`/proc/${pid}/stat`);
  // The name in parentheses may hold anything, parentheses too.
  return text === undefined ? undefined : Number(text.slice(text.lastIndexOf(')') + 2).split(' ')[1]);
}

/** False once the process has exited, even if it is still a zombie. */
export function isRunning(pid: number): boolean {
  const text = readIfThere(`/proc/${pid}/stat`);
  return text !== undefined && !/^[ZX]/.test(text.slice(text.lastIndexOf(')') + 2));
}

/** The current resident set size. */
export function residentBytes(pid: number): number {
  return Number(/^VmRSS:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1024;
}

export function readIfThere(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ESRCH') return undefined;
    throw error;
  }
}

/** Polls until `condition` is true, for changes that send no notification. */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  withinMs = 45_000,
): Promise<void> {
  const end = performance.now() + withinMs;
  while (!(await condition())) {
    if (performance.now() > end) throw new Error(`not within ${withinMs} ms: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 25));
  }
}

/** Whether the token is logged in and the key has passed its self-test since that login. */
export function isServing(now: Status, token: string): boolean {
  const { state, keys } = tokenOf(now, token);
  return (state === 'ready' || state === 'degraded') && keys.includes(`${KEY}#1`);
}

export async function processOf(client: ControlClient, role: string) {
  const found = (await status(client)).processes.find((candidate) => candidate.role === role);
  if (found === undefined) throw new Error(`no process ${role}`);
  return found;
}

/** SIGKILLs the worker and waits until its successor is ready or blocked. */
export async function killTokenWorker(client: ControlClient, token: string): Promise<void> {
  const role = `token worker ${token}`;
  const before = await processOf(client, role);
  // 0 would be this whole process group.
  if (before.pid === 0) throw new Error(`${role} does not run`);
  process.kill(before.pid, 'SIGKILL');
  await untilStatus(client, ({ processes }) =>
    processes.some(
      (now) =>
        now.role === role && now.pid !== before.pid && (now.state === 'ready' || now.state === 'blocked'),
    ),
  );
}

/** Edits a text file; the pattern must be in it. */
export function edit(path: string, pattern: string | RegExp, replacement: string): void {
  const before = readFileSync(path, 'utf8');
  const after = before.replace(pattern, replacement);
  if (after === before) throw new Error(`${path} has no ${String(pattern)}`);
  writeFileSync(path, after);
}
