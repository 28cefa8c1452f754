/** Runs the search, digest, sign, verify, random and key operations of one PKCS#11 session. */

import type { CallOptions, LastmileClient } from '../../client.ts';
import { isValid } from '../../verification.ts';
import type { Agent } from '../core/agent.ts';
import { getAttributes, readTemplate } from './attributes.ts';
import { fail } from './errors.ts';
import type { Reply } from './frames.ts';
import { readKeyRequest } from './key-request.ts';
import { digestInput, type Input, type SigningKey, signatureInput } from './mechanisms.ts';
import type { Token } from './token.ts';
import { byteArray, EMPTY, lengthOnly, NULL_MARKER, type Reader, ulong, ulongArray } from './wire.ts';

export const CKF_RW_SESSION = 0x2;
const MAX_RANDOM_BYTES = 64 * 1024;
/** The limit of `GenerateRandom`. */
const RANDOM_BYTES_PER_CALL = 1024;

type Kind = 'digest' | 'sign' | 'verify';
type Operation = { readonly input: Input; readonly key?: SigningKey };

export class Session {
  readonly flags: number;
  readonly #agent: Agent;
  readonly #token: Token;
  readonly #operations = new Map<Kind, Operation>();
  #found: number[] | undefined;
  #closed: AbortController | undefined;
  /** True while a call waits for the broker. One call per session bounds the calls in flight. */
  isBusy = false;

  constructor(agent: Agent, token: Token, flags: number) {
    this.#agent = agent;
    this.#token = token;
    this.flags = flags;
  }

  /** Cancels the call in flight, so that no approval is spent on a signature that nobody receives. */
  close(): void {
    this.#closed?.abort();
  }

  attributes(request: Reader): Reply {
    const object = this.#token.object(request.ulong());
    if (object === undefined) fail('OBJECT_HANDLE_INVALID', 'no such object; search again');
    return getAttributes(request, object.attributes);
  }

  findInit(request: Reader): Promise<Reply> {
    if (this.#found !== undefined) fail('OPERATION_ACTIVE', 'a search is active already');
    return this.#token.find(readTemplate(request)).then((handles) => {
      this.#found = handles;
      return [];
    });
  }

  find(request: Reader): Reply {
    const capacity = request.capacity();
    request.end();
    return ulongArray(this.#search().splice(0, capacity));
  }

  findFinal(request: Reader): Reply {
    request.end();
    this.#search();
    this.#found = undefined;
    return [];
  }

  #search(): number[] {
    return this.#found ?? fail('OPERATION_NOT_INITIALIZED', 'no search is active');
  }

  init(kind: Kind, request: Reader): Reply {
    const type = request.uint32();
    // The parameter's encoding depends on the client's release, so it is delimited by the key handle after it.
    const parameter = request.take(Math.max(0, request.remaining - (kind === 'digest' ? 0 : 8)));
    const handle = kind === 'digest' ? 0 : request.ulong();
    request.end();
    if (type === NULL_MARKER) this.#operations.delete(kind);
    else if (this.#operations.has(kind)) fail('OPERATION_ACTIVE', `a ${kind} operation is active already`);
    else if (kind === 'digest') this.#operations.set(kind, { input: digestInput(type) });
    else {
      const { key, operation } = this.#token.object(handle) ?? {};
      if (key === undefined) fail('KEY_HANDLE_INVALID', 'no such key; search again');
      if (operation !== kind)
        fail('KEY_FUNCTION_NOT_PERMITTED', 'sign with a private key, and verify with a public key');
      this.#operations.set(kind, { key, input: signatureInput(type, parameter, key) });
    }
    return [];
  }

  /** Removes the operation. Any error therefore ends it, as PKCS#11 requires; the caller puts it back to continue. */
  #take(kind: Kind): Operation {
    const operation = this.#operations.get(kind);
    if (operation === undefined) fail('OPERATION_NOT_INITIALIZED', `no ${kind} operation is active`);
    this.#operations.delete(kind);
    return operation;
  }

  update(kind: Kind, request: Reader): Reply {
    const operation = this.#take(kind);
    operation.input.update(request.bytes());
    request.end();
    this.#operations.set(kind, operation);
    return [];
  }

  /** Answers C_Sign and C_Digest, which have data, and their Final forms. */
  finish(kind: 'sign' | 'digest', request: Reader, hasData: boolean): Reply | Promise<Reply> {
    const operation = this.#take(kind);
    const { input, key } = operation;
    const data = hasData ? request.bytes() : EMPTY;
    const capacity = request.capacity();
    request.end();
    if (capacity < input.outputBytes) {
      // A size query neither consumes the data nor uses the key.
      this.#operations.set(kind, operation);
      return lengthOnly(input.outputBytes);
    }
    input.update(data);
    const content = input.finish();
    if (key === undefined) return byteArray(content.digest);
    const signing = { key: key.key, version: key.version, ...content };
    return this.#call(`sign with ${key.key}`, async (client, options) => {
      await this.#token.beforeSigning(key.key);
      return client.sign(signing, options);
    }).then(({ signature }) => byteArray(signature));
  }

  verify(request: Reader, hasData: boolean): Promise<Reply> {
    const { input, key } = this.#take('verify');
    if (hasData) input.update(request.bytes());
    const signature = Buffer.from(request.bytes());
    request.end();
    if (signature.length !== input.outputBytes)
      fail('SIGNATURE_LEN_RANGE', `the signature must have ${input.outputBytes} bytes`);
    const signed = { key: key!.key, version: key!.version, ...input.finish(), signature };
    return this.#call(`verify with ${signed.key}`, (client, options) =>
      isValid(client.verify(signed, options)),
    ).then((valid) => {
      if (!valid) fail('SIGNATURE_INVALID', `the signature is not valid for ${signed.key}`);
      return [];
    });
  }

  async random(request: Reader): Promise<Reply> {
    const length = request.capacity();
    request.end();
    if (length > MAX_RANDOM_BYTES) fail('ARGUMENTS_BAD', 'request at most 64 KiB of random data');
    const parts: Uint8Array[] = [];
    for (let left = length; left > 0; left -= RANDOM_BYTES_PER_CALL) {
      const size = Math.min(left, RANDOM_BYTES_PER_CALL);
      parts.push(
        (await this.#call('random', (client, options) => client.generateRandom(size, options))).random,
      );
    }
    return byteArray(Buffer.concat(parts));
  }

  async generateKeyPair(request: Reader): Promise<Reply> {
    this.#checkWritable();
    const wanted = readKeyRequest(request);
    const { publicKey, privateKey } = await this.#token.claimed.claim(wanted, this.#signal);
    return [ulong(publicKey), ulong(privateKey)];
  }

  async destroy(request: Reader): Promise<Reply> {
    const handle = request.ulong();
    request.end();
    this.#checkWritable();
    if (this.#token.object(handle) === undefined) {
      fail('OBJECT_HANDLE_INVALID', 'no such object; search again');
    }
    await this.#token.claimed.destroy(handle, this.#signal);
    return [];
  }

  #checkWritable(): void {
    if ((this.flags & CKF_RW_SESSION) === 0) fail('SESSION_READ_ONLY', 'open a read-write session');
  }

  get #signal(): AbortSignal {
    this.#closed ??= new AbortController();
    return this.#closed.signal;
  }

  #call<T>(label: string, use: (client: LastmileClient, options: CallOptions) => Promise<T>): Promise<T> {
    return this.#agent.call(`pkcs11: ${label}`, use, { signal: this.#signal });
  }
}
