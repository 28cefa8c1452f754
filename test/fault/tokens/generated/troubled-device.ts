/** Gives a fake token its troubles, a worker that counts calls and has a hang limit, and a usage log. */

import {
  AdapterError,
  type DecryptOperation,
  DeviceRefusal,
  type EncryptResult,
  type SignOperation,
} from '../../../../hsm-adapters/adapter.ts';
import { type TokenMeter, WorkerMeter } from '../../../../hsm-adapters/supervisor/use-meter.ts';
import type { FakeToken, TokenFault } from '../../../fakes/tokens/fake-token.ts';
import { type CallEnd, inputOf, type Method, TimedDevice } from '../../../fakes/tokens/timed-device.ts';
import { ERRORS, type Token, type Trouble } from './scenario.ts';
import { type Asked, covers, delayMs, HANG_LIMIT_MS, isAmong, widthOf } from './troubles.ts';

const RESTART_MS = 500;

interface Surroundings {
  readonly troubles: readonly Trouble[];
  readonly random: () => number;
  /** Milliseconds since the load began. */
  readonly now: () => number;
  readonly keyOf: (ckaId: string | undefined) => string | undefined;
  readonly meter: TokenMeter;
}

export class TroubledDevice {
  /** The CKA_ID of each use of a key that the device has performed. */
  readonly uses: string[] = [];
  /** The CKA_ID of each call that failed or was lost with its worker. */
  readonly lost: string[] = [];
  /** The times at which a call took the last free session, and at which one became free again. */
  readonly full: { from: number; until: number }[] = [];
  readonly #token: FakeToken;
  readonly #around: Surroundings;
  readonly #timed: TimedDevice;
  readonly #meter: WorkerMeter;
  readonly #ckaIds = new Map<number | undefined, string>();
  #unreported: Record<string, number> = {};
  #pending = 0;

  constructor(token: FakeToken, { sessions, ms }: Token, around: Surroundings) {
    this.#token = token;
    this.#around = around;
    this.#meter = new WorkerMeter(around.meter, () => {
      this.#meter.counted(Buffer.from(JSON.stringify({ calls: this.#unreported, counters: {} })));
      this.#unreported = {};
    });
    token.capacity = sessions;
    token.fault = ({ kind, ckaId }) =>
      kind === 'bind' ? undefined : this.#fault({ call: kind as Method, key: around.keyOf(ckaId), bytes: 0 });
    this.#watchBindings();
    for (const method of ['sign', 'encrypt', 'decrypt'] as const) this.#spoil(method);
    this.#timed = new TimedDevice(token);
    this.#timed.accepted = (object, isOwn) => this.#accept(object, isOwn);
    this.#timed.ms = ({ kind, ckaId }, bytes) =>
      this.#duration({ call: kind as Method, key: around.keyOf(ckaId), bytes }, ms);
    token.watch(({ state }) => {
      if (state !== 'ready') this.#timed.endWorker();
    });
  }

  /** Returns the troubles that hit this call. */
  #hits(asked: Asked, isWanted: (trouble: Trouble) => boolean): Trouble[] {
    const { troubles, random } = this.#around;
    const now = this.#around.now();
    return troubles.filter((trouble) => {
      if (now < trouble.from || now >= trouble.until) return false;
      return isWanted(trouble) && covers(trouble, asked) && random() * trouble.oneIn < 1;
    });
  }

  #duration(asked: Asked, usualMs: number): number {
    const { now, random } = this.#around;
    const hits = this.#hits(asked, () => true);
    this.#timed.width = widthOf(hits);
    const ms = Math.max(Math.round(usualMs * (1 - random() / 5)), ...hits.map((hit) => delayMs(hit, now())));
    if (ms > HANG_LIMIT_MS) this.#replaceWorkerAtHangLimit();
    return ms;
  }

  #replaceWorkerAtHangLimit(): void {
    const token = this.#token;
    const login = token.loginGeneration;
    setTimeout(() => {
      if (token.state !== 'ready' || token.loginGeneration !== login) return;
      token.setState('down');
      setTimeout(() => token.state === 'down' && token.login(), RESTART_MS);
    }, HANG_LIMIT_MS);
  }

  /** Returns what the supervisor reports once it has diagnosed the device's error. */
  #fault(asked: Asked): TokenFault | undefined {
    const [hit] = this.#hits(asked, (trouble) => isAmong(ERRORS, trouble));
    if (hit === undefined) return undefined;
    if (hit.kind === 'lost-key') return { reason: 'KEY_MISSING_ON_TOKEN', performed: 'no' };
    const error = { reason: 'TOKEN_UNREACHABLE', performed: 'unknown', ckr: 'CKR_DEVICE_ERROR' } as const;
    if (hit.kind === 'unreachable') return error;
    const reason = hit.kind === 'flaky' ? 'SESSION_LIMIT' : 'KEY_UNUSABLE';
    return { throws: new DeviceRefusal(reason, new AdapterError(error.reason, 'refused', error)) };
  }

  #watchBindings(): void {
    const { administration } = this.#token;
    const bind = administration.bind.bind(administration);
    administration.bind = async (ref, query, publicKey) => {
      const asked = { call: 'sign', key: this.#around.keyOf(query.ckaId), bytes: 0 } as const;
      if (this.#hits(asked, ({ kind }) => kind === 'lost-key').length > 0)
        throw new AdapterError('KEY_MISSING_ON_TOKEN', 'no such key', { performed: 'no' });
      const attributes = await bind(ref, query, publicKey);
      this.#ckaIds.set(ref, attributes.ckaId);
      this.#meter.bound(ref, attributes.ckaId);
      return attributes;
    };
  }

  #spoil(method: Exclude<Method, 'random'>): void {
    const token = this.#token;
    const run = token[method].bind(token) as (...args: unknown[]) => Promise<Uint8Array | EncryptResult>;
    const spoilt = async (...args: unknown[]) => {
      const ckaId = this.#ckaIds.get(inputOf(method, args).object)!;
      const asked = { call: method, key: this.#around.keyOf(ckaId), bytes: 0 };
      const isDamaged = this.#hits(asked, ({ kind }) => kind === 'damaged-key').length > 0;
      const hasWrongBit = this.#hits(asked, ({ kind }) => kind === 'wrong-bit').length > 0;
      const result = await run(...(isDamaged ? damaged(method, args, token.name) : args));
      this.uses.push(ckaId);
      if (!hasWrongBit) return result;
      if (result instanceof Uint8Array) return this.#flip(result);
      return { ...result, sealed: this.#flip(result.sealed) };
    };
    Object.assign(token, { [method]: spoilt });
  }

  /** The bit differs between tokens and between a token's calls, so that two wrong results never agree. */
  #flip(bytes: Uint8Array): Buffer {
    const copy = Buffer.from(bytes);
    copy[this.uses.length % copy.length]! ^= 1 << (this.#token.name.charCodeAt(0) % 8);
    return copy;
  }

  #accept(object: number | undefined, isOwn: boolean): (end: CallEnd) => void {
    const ckaId = this.#ckaIds.get(object);
    const metered = object === undefined ? undefined : this.#meter.object(object);
    const { capacity } = this.#token;
    metered?.asked(1, isOwn);
    if (++this.#pending === capacity)
      this.full.push({ from: this.#around.now(), until: Number.POSITIVE_INFINITY });
    return (end) => {
      if (this.#pending-- === capacity) this.full.at(-1)!.until = this.#around.now() + 1;
      if (ckaId === undefined) return;
      if (end === 'lost') this.lost.push(ckaId);
      if (end !== 'done') return metered?.failed(1, end === 'lost');
      this.#unreported[ckaId] = (this.#unreported[ckaId] ?? 0) + 1;
      metered?.done(1);
    };
  }
}

/** Changes the authenticated input, which has the effect of another key. */
function damaged(method: Method, args: readonly unknown[], tokenName: string): unknown[] {
  const changed = (bytes: unknown) => Buffer.concat([bytes as Uint8Array, Buffer.from(tokenName)]);
  if (method === 'encrypt') return args.with(2, changed(args[2]));
  const operation = args[0] as SignOperation & DecryptOperation;
  const field = method === 'sign' ? 'data' : 'associatedData';
  return args.with(0, { ...operation, [field]: changed(operation[field]) });
}
