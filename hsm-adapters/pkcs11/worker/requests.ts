/** Decodes the request frames that a token worker receives. */

import { AdapterError } from '../../adapter.ts';
import { FrameError } from '../../processes/frame-channel.ts';
import type {
  AdministrationRequest,
  CounterQuery,
  PinInput,
  WorkerStart,
} from '../../protocol/worker-frames.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import type { SessionHandle } from '../cryptoki/cryptoki.ts';
import type { Turns } from '../cryptoki/turns.ts';
import type { Administration } from '../objects/administration.ts';
import type { Connection } from '../sessions/connection.ts';
import type { KeyLookups } from './key-lookups.ts';
import type { RequestDispatcher } from './request-dispatcher.ts';

/** A frame that is too short throws, which terminates the worker. `protocol/worker-frames.ts` has the layouts. */

function requireLength(payload: Buffer, bytes: number): void {
  if (payload.length < bytes) throw new FrameError(`truncated frame of ${payload.length} bytes`);
}

export function decodeSign(admission: RequestDispatcher, id: number, payload: Buffer, now: number): void {
  requireLength(payload, 9);
  const deadline = now + payload.readUInt32BE(5);
  admission.sign(id, payload.readUInt32BE(0), payload[4]!, deadline, payload.subarray(9));
}

export function decodeEncrypt(admission: RequestDispatcher, id: number, payload: Buffer, now: number): void {
  requireLength(payload, 12);
  const dataAt = 12 + payload.readUInt32BE(8);
  requireLength(payload, dataAt);
  const deadline = now + payload.readUInt32BE(4);
  admission.encrypt(
    id,
    payload.readUInt32BE(0),
    deadline,
    payload.subarray(12, dataAt),
    payload.subarray(dataAt),
  );
}

const ANY_SESSION = 0xffff;

export function decodeDecrypt(admission: RequestDispatcher, id: number, payload: Buffer, now: number): void {
  requireLength(payload, 12);
  const notSession = payload.readUInt16BE(9);
  const ivEnd = 12 + payload[11]!;
  requireLength(payload, ivEnd + 4);
  const sealedAt = ivEnd + 4 + payload.readUInt32BE(ivEnd);
  requireLength(payload, sealedAt);
  admission.decrypt(
    id,
    payload.readUInt32BE(0),
    payload[4]!,
    now + payload.readUInt32BE(5),
    notSession === ANY_SESSION ? -1 : notSession,
    {
      iv: payload.subarray(12, ivEnd),
      associatedData: payload.subarray(ivEnd + 4, sealedAt),
      sealed: payload.subarray(sealedAt),
    },
  );
}

export function decodeRandom(admission: RequestDispatcher, id: number, payload: Buffer, now: number): void {
  requireLength(payload, 8);
  admission.generateRandom(id, now + payload.readUInt32BE(0), payload.readUInt32BE(4));
}

function decodeJson(payload: Buffer): Readonly<Record<string, unknown>> {
  let value: unknown;
  try {
    value = JSON.parse(payload.toString('utf8'));
  } catch (cause) {
    throw new FrameError('the frame is not valid JSON', { cause });
  }
  if (typeof value !== 'object' || value === null) throw new FrameError('the frame is not a JSON object');
  return value as Readonly<Record<string, unknown>>;
}

export function decodeCount(payload: Buffer): CounterQuery | undefined {
  return decodeJson(payload)['counters'] as CounterQuery | undefined;
}

export function decodeStart(payload: Buffer): WorkerStart {
  const { token, module, profile, overrides, serial, label, known, pin, role, sessions, usageApi, change } =
    decodeJson(payload);
  const text = (value: unknown): value is string => typeof value === 'string' && value !== '';
  const choice = (value: unknown): value is string | undefined => value === undefined || text(value);
  if (
    !text(token) ||
    !text(module) ||
    !text(profile) ||
    !choice(serial) ||
    !choice(label) ||
    !choice(known)
  ) {
    throw new FrameError('Start lacks the token, the module or the profile');
  }
  if (!Number.isSafeInteger(sessions) || (sessions as number) < 1 || (sessions as number) >= ANY_SESSION) {
    throw new FrameError('Start has no valid session count');
  }
  const source = (value: unknown, own: 5 | 6): PinInput => {
    const { file, mayBeSecret, descriptor } = (value ?? {}) as Readonly<Record<string, unknown>>;
    if (text(file)) return mayBeSecret === true ? { file, mayBeSecret } : { file };
    if (descriptor !== own) throw new FrameError('Start has no PIN source');
    return { descriptor: own };
  };
  const start: WorkerStart = {
    token,
    module,
    profile,
    overrides: overrides as WorkerStart['overrides'],
    serial,
    label,
    known,
    pin: pin === 'none' ? pin : source(pin, 5),
    role: role as WorkerStart['role'],
    sessions: sessions as number,
    usageApi: usageApi as WorkerStart['usageApi'],
  };
  const { next, receipt } = (change ?? {}) as Readonly<Record<string, unknown>>;
  return text(receipt) ? { ...start, change: { next: source(next, 6), receipt } } : start;
}

export interface AdministrationParts {
  readonly calls: AsyncCryptoki;
  readonly connection: Connection;
  readonly lookups: KeyLookups;
  readonly administration: Administration;
  /** Runs the requests that change the token one at a time. */
  readonly changes: Turns;
  readonly admission: RequestDispatcher;
  /** Rereads the token's flags. */
  readonly inspect: () => Promise<unknown>;
  readonly changePin: (() => void) | undefined;
}

/** Starts an Administer request, and resolves with the result for DoneJson. Throws FrameError before it returns. */
export function administer(payload: Buffer, parts: AdministrationParts): Promise<unknown> {
  const request = decodeJson(payload) as unknown as AdministrationRequest;
  const { administration, admission, changes, lookups } = parts;
  const { replicas } = administration;
  switch (request.op) {
    case 'bind':
      return lookups.inOrder(request.ref, () =>
        lookups.bind(request.ref, request.query, optionalBytes(request.publicKey)),
      );
    case 'release':
      return lookups.inOrder(request.ref, async () => admission.release(request.ref));
    case 'list':
      return lookups.list(request.cursor);
    case 'narrow':
      return changes.run(async () => ({
        changed: await administration.narrow(request.query, request.purpose),
      }));
    case 'generate':
      return changes.run(() => administration.generate(request.object));
    case 'open-replica-transport':
      return changes.run(() => replicas.openTransport());
    case 'generate-replicated':
      return changes.run(() => replicas.generate(request.object, request.destinations.map(bytes)));
    case 'receive-replica':
      return changes.run(() =>
        replicas.receive(request.transport, request.object, {
          wrappedKek: bytes(request.wrappedKek),
          wrappedKey: bytes(request.wrappedKey),
        }),
      );
    case 'close-replica-transport':
      return changes.run(() => replicas.closeTransport(request.transport));
    case 'import-wrapped':
      return changes.run(() => {
        const { blob, publicKey, ...rest } = request.request;
        return administration.importWrapped({
          ...rest,
          blob: bytes(blob),
          publicKey: optionalBytes(publicKey),
        });
      });
    case 'destroy':
      return changes.run(() => administration.destroy(request.query));
    case 'destroy-bound':
      return lookups.inOrder(request.ref, () =>
        changes.run(() => destroyBound(parts, request.ref, bytes(request.publicKey))),
      );
    case 'change-pin':
      if (parts.changePin === undefined)
        throw new FrameError('this worker was not started to change the PIN');
      return changes.run(parts.changePin);
    case 'inspect':
      return parts.inspect();
    default:
      request satisfies never;
      throw new FrameError('Administer has an unknown operation');
  }
}

function destroyBound(parts: AdministrationParts, ref: number, publicKey: Uint8Array): Promise<void> {
  const bound = parts.admission.bound(ref);
  if (bound?.location === undefined)
    throw new AdapterError('KEY_MISSING_ON_TOKEN', 'no object is bound to this reference', {
      performed: 'no',
    });
  const { spec, location } = bound;
  const locate = async (session: SessionHandle) => {
    await parts.connection.check(session);
    return location.current(session);
  };
  return parts.administration.destroyBound(spec, locate, publicKey);
}

function optionalBytes(base64: string | undefined): Uint8Array | undefined {
  return base64 === undefined ? undefined : bytes(base64);
}

function bytes(base64: string): Uint8Array {
  return new Uint8Array(Buffer.from(base64, 'base64'));
}

export function encodeJson(value: unknown): Buffer {
  const text = JSON.stringify(value, (_, part: unknown) =>
    part instanceof Uint8Array ? Buffer.from(part).toString('base64') : part,
  );
  return Buffer.from(text);
}
