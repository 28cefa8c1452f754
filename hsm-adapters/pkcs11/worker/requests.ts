/** Decodes the request frames that a token worker receives. */

import { FrameError } from '../../processes/frame-channel.ts';
import type { AdministrationRequest, CounterQuery, WorkerStart } from '../../protocol/worker-frames.ts';
import type { Cryptoki, SessionHandle } from '../cryptoki/cryptoki.ts';
import type { Administration } from '../objects/administration.ts';
import { walkObjects } from './object-walk.ts';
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
  const { token, module, profile, overrides, serial, label, known, pin, sessions, change } =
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
  const source = (value: unknown, own: 5 | 6): WorkerStart['pin'] => {
    const { file, descriptor } = (value ?? {}) as Readonly<Record<string, unknown>>;
    if (text(file)) return { file };
    if (descriptor !== own) throw new FrameError('Start has no PIN source');
    return { descriptor: own };
  };
  const start = {
    token,
    module,
    profile,
    overrides: overrides as WorkerStart['overrides'],
    serial,
    label,
    known,
    pin: source(pin, 5),
    sessions: sessions as number,
  };
  const { next, receipt } = (change ?? {}) as Readonly<Record<string, unknown>>;
  return text(receipt) ? { ...start, change: { next: source(next, 6), receipt } } : start;
}

/** Executes an Administer request and returns the result for DoneJson. `inspect` rereads the token's flags. */
export function administer(
  payload: Buffer,
  parts: {
    readonly cryptoki: Cryptoki;
    readonly anchor: SessionHandle;
    readonly administration: Administration;
    readonly admission: RequestDispatcher;
    readonly inspect: () => unknown;
    readonly changePin?: (() => void) | undefined;
  },
): unknown {
  const request = decodeJson(payload) as unknown as AdministrationRequest;
  const { administration, admission } = parts;
  switch (request.op) {
    case 'bind': {
      const given = request.publicKey === undefined ? undefined : bytes(request.publicKey);
      const { handle, attributes } = administration.find(request.query, given);
      const { spec, usages, permitted } = attributes;
      admission.bind(
        request.ref,
        { handle, spec, usages, permitted },
        request.query.ckaId ?? attributes.ckaId,
      );
      return attributes;
    }
    case 'narrow':
      return { changed: administration.narrow(request.query, request.purpose) };
    case 'release':
      admission.release(request.ref);
      return null;
    case 'generate':
      return administration.generate(request.object);
    case 'open-replica-transport':
      return administration.replicas.openTransport();
    case 'generate-replicated':
      return administration.replicas.generate(request.object, request.destinations.map(bytes));
    case 'receive-replica':
      return administration.replicas.receive(request.transport, request.object, {
        wrappedKek: bytes(request.wrappedKek),
        wrappedKey: bytes(request.wrappedKey),
      });
    case 'close-replica-transport':
      administration.replicas.closeTransport(request.transport);
      return null;
    case 'import-wrapped': {
      const { blob, publicKey, ...rest } = request.request;
      return administration.importWrapped({
        ...rest,
        blob: bytes(blob),
        publicKey: publicKey === undefined ? undefined : bytes(publicKey),
      });
    }
    case 'list':
      return walkObjects(parts.cryptoki, parts.anchor, request.cursor);
    case 'destroy':
      administration.destroy(request.query);
      return null;
    case 'destroy-bound':
      administration.destroyBound(admission.bound(request.ref), bytes(request.publicKey));
      return null;
    case 'change-pin':
      if (parts.changePin === undefined)
        throw new FrameError('this worker was not started to change the PIN');
      parts.changePin();
      return null;
    case 'inspect':
      return parts.inspect();
    default:
      request satisfies never;
      throw new FrameError('Administer has an unknown operation');
  }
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
