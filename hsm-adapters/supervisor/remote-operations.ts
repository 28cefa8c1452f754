/** Sends sign, encrypt, decrypt and random requests to the token's worker. */

import {
  AdapterError,
  type DecryptOperation,
  type EncryptResult,
  type ObjectRef,
  type OperationContext,
  type SignOperation,
  type TokenAdapter,
  type TokenCall,
} from '../adapter.ts';
import { ALGORITHMS } from '../algorithms.ts';
import { type FrameChannel, FrameError, TIMED } from '../processes/frame-channel.ts';
import type { Profile } from '../profiles/profile.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';
import type { RequestTable } from './request-table.ts';
import type { WorkerMeter } from './use-meter.ts';
import { detach, readEncryptResult } from './worker-messages.ts';

const PROBE_BYTES = 8;

type Admit = () => FrameChannel | AdapterError;

/** This is the supervisor's hottest path, so all operations share one header buffer. */
export class RemoteOperations implements Pick<TokenAdapter, 'sign' | 'encrypt' | 'decrypt' | 'random'> {
  /** The logged-in worker's meter, if key uses are counted. */
  meter: WorkerMeter | undefined;
  readonly #requests: RequestTable;
  readonly #hangLimitMs: number;
  readonly #admit: Admit;
  readonly #probe: Profile['probe'];
  /** Safe to reuse, because `FrameChannel.send` copies it immediately. */
  readonly #header: Buffer = Buffer.alloc(40);

  /** The module is considered hung if an operation has no reply after `hangLimitMs`. */
  constructor(requests: RequestTable, hangLimitMs: number, admit: Admit, probe: Profile['probe']) {
    this.#probe = probe;
    this.#requests = requests;
    this.#hangLimitMs = hangLimitMs;
    this.#admit = admit;
  }

  sign(operation: SignOperation, context: OperationContext): Promise<Uint8Array> {
    const channel = this.#admit();
    if (channel instanceof AdapterError) return Promise.reject(channel);
    const send = (id: number, left: number): void => {
      const header = this.#header;
      header.writeUInt32BE(operation.object, 0);
      header[4] = ALGORITHMS.indexOf(operation.algorithm);
      header.writeUInt32BE(left, 5);
      channel.send(WorkerFrame.Sign | timing(context, 'C_Sign'), id, header.subarray(0, 9), operation.data);
    };
    const metered = this.meter?.object(operation.object);
    return this.#requests.operation<Uint8Array>(context, this.#hangLimitMs, readSignature, send, metered);
  }

  encrypt(
    object: ObjectRef,
    plaintext: Uint8Array,
    associatedData: Uint8Array,
    context: OperationContext,
  ): Promise<EncryptResult> {
    const channel = this.#admit();
    if (channel instanceof AdapterError) return Promise.reject(channel);
    const length = plaintext.byteLength;
    const decode = (payload: Buffer) => readEncryptResult(payload, length);
    const send = (id: number, left: number): void => {
      const header = this.#header;
      header.writeUInt32BE(object, 0);
      header.writeUInt32BE(left, 4);
      header.writeUInt32BE(associatedData.byteLength, 8);
      channel.send(
        WorkerFrame.Encrypt | timing(context, 'C_Encrypt'),
        id,
        header.subarray(0, 12),
        associatedData,
        plaintext,
      );
    };
    return this.#requests.operation(context, this.#hangLimitMs, decode, send, this.meter?.object(object));
  }

  decrypt(operation: DecryptOperation, context: OperationContext): Promise<Uint8Array> {
    const channel = this.#admit();
    if (channel instanceof AdapterError) return Promise.reject(channel);
    const { object, algorithm, iv, sealed, associatedData, notSession } = operation;
    if (iv.byteLength > 0xff) {
      return Promise.reject(new AdapterError('REQUEST_INVALID', 'the IV is too long', { performed: 'no' }));
    }
    const send = (id: number, left: number): void => {
      const header = this.#header;
      header.writeUInt32BE(object, 0);
      header[4] = ALGORITHMS.indexOf(algorithm);
      header.writeUInt32BE(left, 5);
      header.writeUInt16BE(notSession ?? 0xffff, 9);
      header[11] = iv.byteLength;
      header.writeUInt32BE(associatedData.byteLength, 12);
      const [before, after] = [header.subarray(0, 12), header.subarray(12, 16)];
      channel.send(
        WorkerFrame.Decrypt | timing(context, 'C_Decrypt'),
        id,
        before,
        iv,
        after,
        associatedData,
        sealed,
      );
    };
    const metered = this.meter?.object(object);
    // A decryption can make two calls: after a failure, the worker may decrypt a known-good ciphertext.
    return this.#requests.operation<Uint8Array>(context, this.#hangLimitMs, detach, send, metered, 2);
  }

  probe(context: OperationContext): Promise<unknown> {
    if (this.#probe !== 'token-info') return this.random(PROBE_BYTES, context);
    const channel = this.#admit();
    if (channel instanceof AdapterError) return Promise.reject(channel);
    return this.#requests.operation(context, this.#hangLimitMs, detach, (id) =>
      channel.send(WorkerFrame.TokenInfo, id),
    );
  }

  random(bytes: number, context: OperationContext): Promise<Uint8Array> {
    const channel = this.#admit();
    if (channel instanceof AdapterError) return Promise.reject(channel);
    const decode = (payload: Buffer) => {
      if (payload.length !== bytes) throw new FrameError('token worker: random bytes of the wrong length');
      return detach(payload);
    };
    return this.#requests.operation<Uint8Array>(context, this.#hangLimitMs, decode, (id, left) => {
      const header = this.#header;
      header.writeUInt32BE(left, 0);
      header.writeUInt32BE(bytes, 4);
      channel.send(WorkerFrame.Random | timing(context, 'C_GenerateRandom'), id, header.subarray(0, 8));
    });
  }
}

/** Reports the call to the trace, if any, and returns the flag to add to the frame type. */
function timing({ trace }: OperationContext, call: TokenCall): number {
  trace?.calls(call);
  return trace === undefined ? 0 : TIMED;
}

/** Rejects an empty signature or MAC. Plaintexts may be empty and do not use this decoder. */
function readSignature(payload: Buffer): Uint8Array {
  if (payload.length === 0) throw new FrameError('token worker: an empty result');
  return detach(payload);
}
