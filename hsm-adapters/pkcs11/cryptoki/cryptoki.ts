/** Wraps pkcs11js in typed PKCS#11 calls with uniform errors. */

import pkcs11js from 'pkcs11js';
import type { Profile } from '../../profiles/profile.ts';
import type { Placement } from './call-placement.ts';
import { type CallPhase, ckr, ckrName } from './ckr.ts';
import { ckrText } from './ckr-text.ts';
import { CKF } from './constants.ts';
import {
  ARGUMENT_WORDS,
  FUNCTIONS,
  type FunctionName,
  loadModule,
  OPERATIONS,
  SHIM_PATH,
  type StartCall,
  struct,
  type Word,
} from './shim.ts';

/**
 * This is the only importer of pkcs11js. It works around these problems:
 * - pkcs11js throws its own error class, plain Errors (C_FindObjects) or TypeErrors. Every return code becomes a
 *   `CkrError`.
 * - Asynchronous calls hold raw pointers into the caller's buffers (pkcs11js issue 121). `#inFlight` keeps the buffers
 *   alive until the call settles.
 * - The asynchronous forms of key creation, wrapping and unwrapping leak memory, so only the synchronous forms are
 *   offered here. A serving worker uses `AsyncCryptoki`, which goes through the shim.
 * - C_*Init, C_GenerateRandom and the session calls have no asynchronous form. The `*OffThread` methods use the shim.
 * - C_Finalize crashes most modules while a call is in flight, so `finalize` throws instead.
 * - Without CKF_OS_LOCKING_OK, SoftHSM disables its mutexes although pool threads call it.
 *
 * Handles are opaque CK_ULONGs in native byte order, valid only in this process. Build mechanism and attribute values
 * only from the fixed tables in `pkcs11/`: pkcs11js frees uninitialised memory if one is malformed.
 */

declare const handleKind: unique symbol;
export type SlotHandle = Buffer & { readonly [handleKind]: 'slot' };
export type SessionHandle = Buffer & { readonly [handleKind]: 'session' };
export type ObjectHandle = Buffer & { readonly [handleKind]: 'object' };

/** The module returned a code other than CKR_OK. */
export class CkrError extends Error {
  // Not named `code`, because grpc-js sends any error's integer `code` to the client.
  readonly ckr: number;
  override readonly name: string;

  constructor(ckr: number, call: string, cause?: unknown) {
    super(`${call}: ${ckrName(ckr)}, ${ckrText(ckr)}`, cause === undefined ? undefined : { cause });
    this.ckr = ckr;
    this.name = ckrName(ckr);
  }
}

/** The call failed before it reached the module: the library cannot be loaded, or an argument is invalid. */
export class CryptokiError extends Error {
  override readonly name = 'CryptokiError';
}

interface PssParameter {
  readonly type: 'pss';
  readonly hashAlg: number;
  readonly mgf: number;
  readonly saltLen: number;
}
interface OaepParameter {
  readonly type: 'oaep';
  readonly hashAlg: number;
  readonly mgf: number;
}

/** A pkcs11js mechanism. `mechanism` builds reusable ones, and `gcmMechanism` builds one per call. */
export type Mechanism = pkcs11js.Mechanism & {
  readonly [handleKind]: 'mechanism';
  /** The same mechanism in the form that the shim expects. See `StartCall`. */
  readonly words: readonly number[];
  readonly iv?: Uint8Array;
  readonly aad?: Uint8Array;
};

export function mechanism(type: number, parameter?: PssParameter | OaepParameter): Mechanism {
  const words = [type];
  if (parameter !== undefined)
    words.push(
      parameter.hashAlg,
      parameter.mgf,
      ...(parameter.type === 'pss' ? [parameter.saltLen] : [1, 0, 0]),
    );
  return { mechanism: type, parameter: nativeParameter(parameter), words } as unknown as Mechanism;
}

function nativeParameter(parameter: PssParameter | OaepParameter | undefined): object | null {
  if (parameter === undefined) return null;
  const { hashAlg, mgf } = parameter;
  switch (parameter.type) {
    case 'pss':
      return { type: pkcs11js.CK_PARAMS_RSA_PSS, hashAlg, mgf, saltLen: parameter.saltLen };
    case 'oaep':
      // Source 1 is CKZ_DATA_SPECIFIED, here with an empty label.
      return { type: pkcs11js.CK_PARAMS_RSA_OAEP, hashAlg, mgf, source: 1, sourceData: null };
    default:
      return parameter satisfies never;
  }
}

const CKM_AES_GCM = 0x1087;

/** Uses a 128-bit tag. Both buffers must outlive the operation. Only a raw ciphertext can have an empty `aad`. */
export function gcmMechanism(
  iv: Uint8Array,
  aad: Uint8Array,
  type: number = CKM_AES_GCM,
  ivBits: number = 8 * iv.length,
): Mechanism {
  // CK_PARAMS_AES_GCM would leave ulIvBits uninitialised, so use CK_PARAMS_GCM.
  const parameter = { type: pkcs11js.CK_PARAMS_GCM, iv, ivBits, aad, tagBits: 128 };
  const words = [type, 0, iv.length, ivBits, 0, aad.length, 128];
  return { mechanism: type, parameter, words, iv, aad } as unknown as Mechanism;
}

export interface Attribute {
  readonly type: number;
  readonly value: number | boolean | string | Uint8Array;
}

export interface RawTokenInfo {
  readonly label: string;
  readonly manufacturer: string;
  readonly model: string;
  readonly serial: string;
  readonly flags: number;
  /** 0 if the token reports no limit. */
  readonly maxSessions: number;
  readonly firmware: string;
  readonly hardware: string;
}

/** Receives an error or the number of bytes in the output buffer. `phase` is `before` if C_*Init failed. */
export type Settled = (
  error: CkrError | CryptokiError | undefined,
  length: number,
  phase?: CallPhase,
) => void;

export type KeyCall = 'C_Sign' | 'C_Encrypt' | 'C_Decrypt';

/** Synchronous without `done`. With it, runs on a pool thread and passes one null argument despite the typings. */
type NativeCall = (
  session: Buffer,
  input: Buffer,
  output: Buffer,
  done?: (error: Error | null, written: Buffer | null) => void,
) => Buffer | undefined;

export type Access = 'read-only' | 'read-write';
export const SESSION_FLAGS = {
  'read-only': CKF.SERIAL_SESSION,
  'read-write': CKF.SERIAL_SESSION | CKF.RW_SESSION,
};

/** CKS_RO_PUBLIC_SESSION and CKS_RW_PUBLIC_SESSION. */
export const LOGGED_OUT = [0, 2];

const UNAVAILABLE = 0xffffffff;
/** An empty buffer with a non-null address. */
const EMPTY_INPUT: Buffer = Buffer.allocUnsafeSlow(1).subarray(0, 0);

export class Cryptoki {
  /** True if a call may wait for a device. Requests must then use only the `*OffThread` methods. */
  readonly isRemote: boolean;
  readonly #native: pkcs11js.PKCS11;
  readonly #startCall: StartCall;
  /** Buffers that pool threads may be reading or writing, with one entry per call in flight. */
  readonly #inFlight = new Set<readonly unknown[]>();
  /** wolfPKCS11 2.0 leaves the slot of C_GetSessionInfo unset. */
  readonly #slots = new WeakMap<SessionHandle, SlotHandle>();

  private constructor(native: pkcs11js.PKCS11, startCall: StartCall, isRemote: boolean) {
    this.isRemote = isRemote;
    this.#startCall = startCall;
    this.#native = native;
  }

  /** Loads the module. Load only one per process, because C_Initialize is process-wide. */
  static load(path: string, profile?: Pick<Profile, 'deepBind' | 'sessions' | 'transport'>): Cryptoki {
    const native = new pkcs11js.PKCS11();
    try {
      const startCall = loadModule(path, profile);
      native.load(SHIM_PATH);
      return new Cryptoki(
        native,
        startCall,
        profile !== undefined && profile.transport.kind !== 'in process',
      );
    } catch (cause) {
      throw new CryptokiError(`cannot load the module: ${firstLine(cause)}`, { cause });
    }
  }

  get callsInFlight(): number {
    return this.#inFlight.size;
  }

  initialize(libraryParameters?: string): void {
    // pkcs11js drops the last character of libraryParameters, so append a space.
    const options =
      libraryParameters === undefined
        ? { flags: CKF.OS_LOCKING_OK }
        : { flags: CKF.OS_LOCKING_OK, libraryParameters: `${libraryParameters} ` };
    this.#sync('C_Initialize', () => this.#native.C_Initialize(options));
  }

  finalize(): void {
    if (this.#inFlight.size > 0) throw new CryptokiError('C_Finalize with calls in flight');
    this.#sync('C_Finalize', () => this.#native.C_Finalize());
  }

  slots(withToken: boolean): SlotHandle[] {
    return this.#sync('C_GetSlotList', () => this.#native.C_GetSlotList(withToken)) as SlotHandle[];
  }

  tokenInfo(slot: SlotHandle): RawTokenInfo {
    const info = this.#sync('C_GetTokenInfo', () => this.#native.C_GetTokenInfo(slot));
    return {
      label: unpadded(info.label),
      manufacturer: unpadded(info.manufacturerID),
      model: unpadded(info.model),
      serial: unpadded(info.serialNumber),
      flags: info.flags,
      maxSessions: info.maxSessionCount === UNAVAILABLE ? 0 : info.maxSessionCount,
      firmware: `${info.firmwareVersion.major}.${info.firmwareVersion.minor}`,
      hardware: `${info.hardwareVersion.major}.${info.hardwareVersion.minor}`,
    };
  }

  mechanisms(slot: SlotHandle): ReadonlySet<number> {
    return new Set(this.#sync('C_GetMechanismList', () => this.#native.C_GetMechanismList(slot)));
  }

  slotFlags(slot: SlotHandle): number {
    return this.#sync('C_GetSlotInfo', () => this.#native.C_GetSlotInfo(slot)).flags;
  }

  /** Throws if the token or the login is lost. A search cannot tell: it may then succeed, empty or from a cache. */
  requirePresent(session: SessionHandle): void {
    const { slotID, state } = this.#sync('C_GetSessionInfo', () => this.#native.C_GetSessionInfo(session));
    const slot = this.#slots.get(session) ?? (slotID as SlotHandle);
    if ((this.slotFlags(slot) & CKF.TOKEN_PRESENT) === 0)
      throw new CkrError(ckr('CKR_TOKEN_NOT_PRESENT'), 'C_GetSlotInfo');
    if ((this.tokenInfo(slot).flags & CKF.LOGIN_REQUIRED) !== 0 && LOGGED_OUT.includes(state))
      throw new CkrError(ckr('CKR_USER_NOT_LOGGED_IN'), 'C_GetSessionInfo');
  }

  mechanismFlags(slot: SlotHandle, type: number): number {
    return this.#sync('C_GetMechanismInfo', () => this.#native.C_GetMechanismInfo(slot, type)).flags;
  }

  /** Pads `label`, because C_InitToken always reads 32 bytes. */
  initToken(slot: SlotHandle, soPin: string, label: string): void {
    const bytes = Buffer.byteLength(label);
    if (bytes > 32) throw new CryptokiError('a token label has at most 32 bytes');
    const padded = label + ' '.repeat(32 - bytes);
    this.#sync('C_InitToken', () => this.#native.C_InitToken(slot, soPin, padded));
  }

  initPin(session: SessionHandle, pin: string): void {
    this.#sync('C_InitPIN', () => this.#native.C_InitPIN(session, pin));
  }

  setPin(session: SessionHandle, old: string, next: string): void {
    this.#sync('C_SetPIN', () => this.#native.C_SetPIN(session, old, next));
  }

  openSession(slot: SlotHandle, access: Access): SessionHandle {
    const flags = SESSION_FLAGS[access];
    const session = this.#sync('C_OpenSession', () =>
      this.#native.C_OpenSession(slot, flags),
    ) as SessionHandle;
    this.#slots.set(session, slot);
    return session;
  }

  closeSession(session: SessionHandle): void {
    this.#sync('C_CloseSession', () => this.#native.C_CloseSession(session));
  }

  /** A worker calls this once and never retries a PIN. See `sessions/login.ts`. */
  login(session: SessionHandle, user: number, pin: string): void {
    this.#sync('C_Login', () => this.#native.C_Login(session, user, pin));
  }

  logout(session: SessionHandle): void {
    this.#sync('C_Logout', () => this.#native.C_Logout(session));
  }

  /** Fills `output`. The call is synchronous in pkcs11js, so it blocks the event loop. */
  random(session: SessionHandle, output: Buffer): void {
    this.#sync('C_GenerateRandom', () => this.#native.C_GenerateRandom(session, output));
  }

  signInit(session: SessionHandle, how: Mechanism, key: ObjectHandle): void {
    this.#sync('C_SignInit', () => this.#native.C_SignInit(session, how, key));
  }

  encryptInit(session: SessionHandle, how: Mechanism, key: ObjectHandle): void {
    this.#sync('C_EncryptInit', () => this.#native.C_EncryptInit(session, how, key));
  }

  decryptInit(session: SessionHandle, how: Mechanism, key: ObjectHandle): void {
    this.#sync('C_DecryptInit', () => this.#native.C_DecryptInit(session, how, key));
  }

  sign(session: SessionHandle, input: Uint8Array, output: Buffer, done: Settled, where?: Placement): void {
    this.#run('C_Sign', this.#native.C_Sign as unknown as NativeCall, session, input, output, done, where);
  }

  encrypt(session: SessionHandle, input: Uint8Array, output: Buffer, done: Settled, where?: Placement): void {
    this.#run(
      'C_Encrypt',
      this.#native.C_Encrypt as unknown as NativeCall,
      session,
      input,
      output,
      done,
      where,
    );
  }

  decrypt(session: SessionHandle, input: Uint8Array, output: Buffer, done: Settled, where?: Placement): void {
    this.#run(
      'C_Decrypt',
      this.#native.C_Decrypt as unknown as NativeCall,
      session,
      input,
      output,
      done,
      where,
    );
  }

  /** Runs C_*Init and then `call` on one pool thread. */
  useKeyOffThread(
    call: KeyCall,
    session: SessionHandle,
    how: Mechanism,
    key: ObjectHandle,
    input: Uint8Array,
    output: Buffer,
    done: Settled,
  ): void {
    const data = input.length === 0 ? EMPTY_INPUT : input;
    const settle = this.#hold(call, [how, data, output], done);
    this.#startCall(settle, OPERATIONS[call], session, key, output, data, how.words, how.iv, how.aad);
  }

  randomOffThread(session: SessionHandle, output: Buffer, done: Settled): void {
    const settle = this.#hold('C_GenerateRandom', [output], done);
    this.#startCall(settle, OPERATIONS.C_GenerateRandom, session, 0, output);
  }

  /** The session is valid only if there is no error. */
  openSessionOffThread(
    slot: SlotHandle,
    access: Access,
    done: (error: Error | undefined, session: SessionHandle) => void,
  ): void {
    const session = Buffer.alloc(slot.length) as SessionHandle;
    const settle = this.#hold('C_OpenSession', [session], (error) => done(error, session));
    this.#startCall(settle, OPERATIONS.C_OpenSession, slot, SESSION_FLAGS[access], session);
  }

  closeSessionOffThread(session: SessionHandle, done: Settled): void {
    this.#startCall(this.#hold('C_CloseSession', [], done), OPERATIONS.C_CloseSession, session);
  }

  /** Checks that the token answers C_GetTokenInfo. */
  probeOffThread(slot: SlotHandle, done: Settled): void {
    this.#startCall(this.#hold('C_GetTokenInfo', [], done), OPERATIONS.C_GetTokenInfo, slot);
  }

  /** Calls a function of the module on a pool thread. */
  call(name: FunctionName, words: readonly Word[]): Promise<void> {
    return new Promise((resolve, reject) => {
      const input = struct(words, ARGUMENT_WORDS);
      const settle = this.#hold(name, [input], (error) => (error === undefined ? resolve() : reject(error)));
      this.#startCall(settle, OPERATIONS.function, FUNCTIONS[name], 0, undefined, input);
    });
  }

  generateKey(session: SessionHandle, how: Mechanism, template: readonly Attribute[]): ObjectHandle {
    return this.#sync('C_GenerateKey', () =>
      this.#native.C_GenerateKey(session, how, native(template)),
    ) as ObjectHandle;
  }

  generateKeyPair(
    session: SessionHandle,
    how: Mechanism,
    publicTemplate: readonly Attribute[],
    privateTemplate: readonly Attribute[],
  ): { readonly publicKey: ObjectHandle; readonly privateKey: ObjectHandle } {
    return this.#sync('C_GenerateKeyPair', () =>
      this.#native.C_GenerateKeyPair(session, how, native(publicTemplate), native(privateTemplate)),
    ) as { publicKey: ObjectHandle; privateKey: ObjectHandle };
  }

  wrapKey(
    session: SessionHandle,
    how: Mechanism,
    wrapping: ObjectHandle,
    key: ObjectHandle,
    maxBytes: number,
  ): Buffer {
    const output = Buffer.alloc(maxBytes);
    const wrapped = this.#sync('C_WrapKey', () =>
      this.#native.C_WrapKey(session, how, wrapping, key, output),
    );
    return Buffer.from(wrapped);
  }

  unwrapKey(
    session: SessionHandle,
    how: Mechanism,
    unwrapping: ObjectHandle,
    wrapped: Buffer,
    template: readonly Attribute[],
  ): ObjectHandle {
    return this.#sync('C_UnwrapKey', () =>
      this.#native.C_UnwrapKey(session, how, unwrapping, wrapped, native(template)),
    ) as ObjectHandle;
  }

  createObject(session: SessionHandle, template: readonly Attribute[]): ObjectHandle {
    return this.#sync('C_CreateObject', () =>
      this.#native.C_CreateObject(session, native(template)),
    ) as ObjectHandle;
  }

  destroyObject(session: SessionHandle, object: ObjectHandle): void {
    this.#sync('C_DestroyObject', () => this.#native.C_DestroyObject(session, object));
  }

  /** Returns at most `max` objects. Ends the search even on failure. */
  findObjects(session: SessionHandle, template: readonly Attribute[], max: number): ObjectHandle[] {
    this.#sync('C_FindObjectsInit', () => this.#native.C_FindObjectsInit(session, native(template)));
    try {
      return this.#sync('C_FindObjects', () => this.#native.C_FindObjects(session, max)) as ObjectHandle[];
    } finally {
      this.#sync('C_FindObjectsFinal', () => this.#native.C_FindObjectsFinal(session));
    }
  }

  /** Returns undefined if the attribute is absent or sensitive. */
  attribute(session: SessionHandle, object: ObjectHandle, type: number): Buffer | undefined {
    try {
      const read = this.#sync('C_GetAttributeValue', () =>
        this.#native.C_GetAttributeValue(session, object, [{ type }]),
      );
      const value = read[0]?.value;
      return Buffer.isBuffer(value) ? value : undefined;
    } catch (error) {
      if (error instanceof CkrError && (error.ckr === 0x11 || error.ckr === 0x12)) return undefined;
      throw error;
    }
  }

  /** With `inline`, calls `done` before returning. Throws only if the module was not called. */
  #run(
    call: string,
    native: NativeCall,
    session: SessionHandle,
    input: Uint8Array,
    output: Buffer,
    done: Settled,
    where: Placement = 'thread',
  ): void {
    // pkcs11js passes a zero-length allocation as NULL, which modules reject.
    const data = input.length === 0 ? EMPTY_INPUT : input;
    if (where === 'thread') {
      this.#start(call, native, session, data, output, done);
      return;
    }
    let written: Buffer;
    try {
      written = native.call(this.#native, session, data as Buffer, output) as Buffer;
    } catch (error) {
      done(toCryptokiError(call, error), 0);
      return;
    }
    done(undefined, written.length);
  }

  #start(
    call: string,
    run: NativeCall,
    session: SessionHandle,
    input: Uint8Array,
    output: Buffer,
    done: Settled,
  ): void {
    const held = [session, input, output];
    this.#inFlight.add(held);
    try {
      run.call(this.#native, session, input as Buffer, output, (error, written) => {
        this.#inFlight.delete(held);
        if (error || written === null) done(toCryptokiError(call, error), 0);
        else done(undefined, written.length);
      });
    } catch (error) {
      this.#inFlight.delete(held);
      throw toCryptokiError(call, error);
    }
  }

  /** Counts a call as in flight, and keeps `held` alive, until the shim calls the returned function. */
  #hold(call: string, held: readonly unknown[], done: Settled): Parameters<StartCall>[0] {
    this.#inFlight.add(held);
    return (ckr, length, initFailed) => {
      this.#inFlight.delete(held);
      if (ckr === 0) done(undefined, length);
      else if (initFailed) done(new CkrError(ckr, `${call}Init`), 0, 'before');
      else done(new CkrError(ckr, call), 0);
    };
  }

  #sync<T>(call: string, run: () => T): T {
    try {
      return run();
    } catch (error) {
      throw toCryptokiError(call, error);
    }
  }
}

function native(template: readonly Attribute[]): pkcs11js.Template {
  return template as unknown as pkcs11js.Template;
}

function unpadded(text: string): string {
  // The standard pads with spaces, but tpm2-pkcs11 pads with NULs.
  let end = text.length;
  while (end > 0 && (text.charCodeAt(end - 1) === 0x20 || text.charCodeAt(end - 1) === 0)) end -= 1;
  return text.slice(0, end);
}

export function toCryptokiError(call: string, error: unknown): CkrError | CryptokiError {
  if (error instanceof pkcs11js.Pkcs11Error) return new CkrError(error.code, call, error);
  // In some versions, C_FindObjects and C_Initialize throw the raw native error, `CKR_NAME:number`.
  const found = error instanceof Error ? /CKR_\w+:(\d+)/.exec(error.message) : null;
  if (found?.[1] !== undefined) return new CkrError(Number(found[1]), call, error);
  return new CryptokiError(`${call}: ${firstLine(error)}`, { cause: error });
}

function firstLine(error: unknown): string {
  return (error instanceof Error ? error.message : String(error)).split('\n', 1)[0] ?? '';
}
