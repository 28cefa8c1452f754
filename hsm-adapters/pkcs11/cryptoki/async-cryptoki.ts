/** Makes the PKCS#11 calls of key look-up and administration on the shim's threads. */

import { ckr } from './ckr.ts';
import { CKA, CKF } from './constants.ts';
import {
  type Access,
  type Attribute,
  CkrError,
  type Cryptoki,
  CryptokiError,
  LOGGED_OUT,
  type Mechanism,
  type ObjectHandle,
  SESSION_FLAGS,
  type SessionHandle,
  type SlotHandle,
} from './cryptoki.ts';
import { repeatRead } from './repeat.ts';
import { type FunctionName, struct, WORD_BYTES, type Word } from './shim.ts';
import { Turns } from './turns.ts';

/** Codes about the device, the session or the object. Any other may be about one attribute. */
const NOT_ABOUT_ATTRIBUTE =
  /^CKR_(SESSION_|TOKEN_|SLOT_|USER_|CRYPTOKI_|DEVICE_(REMOVED|MEMORY)|\w+_HANDLE_INVALID)/;
/** With these codes, a conforming module still answers the other attributes of a template. */
const PARTIAL = ['CKR_ATTRIBUTE_SENSITIVE', 'CKR_ATTRIBUTE_TYPE_INVALID'];
/** CK_UNAVAILABLE_INFORMATION, also from a module that writes only 32 bits. */
const UNAVAILABLE = 0xffffffff;
const MAX_VALUE_BYTES = 1 << 20;
const SEARCH_BATCH = 1024;
/** Fits CK_SESSION_INFO, CK_SLOT_INFO and CK_TOKEN_INFO. */
const INFO_BYTES = 256;
/** The offset of `flags` in both CK_SLOT_INFO and CK_TOKEN_INFO. */
const FLAGS_AT = 96;

/** Undefined stands for an absent or sensitive attribute. */
type Values = ReadonlyMap<number, Buffer | undefined>;

/** The caller must await each call before it makes the next on the same session. Every method rejects with `CkrError`. */
export class AsyncCryptoki {
  readonly #module: Pick<Cryptoki, 'call'>;
  readonly #slot: SlotHandle;
  readonly #writesAlone: boolean;
  #turns = new Turns(() => Number.POSITIVE_INFINITY);
  #templates: ReadonlyMap<ObjectHandle, Values> = new Map();

  /** With `writesAlone`, a call that creates, changes or destroys objects overlaps no search and no attribute read. */
  constructor(module: Pick<Cryptoki, 'call'>, slot: SlotHandle, writesAlone: boolean) {
    this.#module = module;
    this.#slot = slot;
    this.#writesAlone = writesAlone;
  }

  /** Resolves when no search, read or write is running, and lets none start again. */
  halt(): Promise<void> {
    return new Promise((halted) => void this.#turns.run(() => new Promise(() => halted()), true));
  }

  async openSession(access: Access): Promise<SessionHandle> {
    const session = Buffer.alloc(WORD_BYTES) as SessionHandle;
    await repeatRead(() =>
      this.#module.call('C_OpenSession', [word(this.#slot), SESSION_FLAGS[access], 0, 0, session]),
    );
    return session;
  }

  /** Counts as a write, because it destroys the session's objects. */
  closeSession(session: SessionHandle): Promise<void> {
    return this.#write('C_CloseSession', session);
  }

  async sessionState(session: SessionHandle): Promise<number> {
    return (await this.#info('C_GetSessionInfo', session)).readUInt32LE(WORD_BYTES);
  }

  async tokenFlags(): Promise<number> {
    return (await this.#info('C_GetTokenInfo', this.#slot)).readUInt32LE(FLAGS_AT);
  }

  /** Rejects if the token or the login is lost. A search cannot tell: it may then succeed, empty or from a cache. */
  async requirePresent(session: SessionHandle): Promise<void> {
    const state = await this.sessionState(session);
    const slotFlags = (await this.#info('C_GetSlotInfo', this.#slot)).readUInt32LE(FLAGS_AT);
    if ((slotFlags & CKF.TOKEN_PRESENT) === 0)
      throw new CkrError(ckr('CKR_TOKEN_NOT_PRESENT'), 'C_GetSlotInfo');
    if (((await this.tokenFlags()) & CKF.LOGIN_REQUIRED) === 0) return;
    if (LOGGED_OUT.includes(state)) throw new CkrError(ckr('CKR_USER_NOT_LOGGED_IN'), 'C_GetSessionInfo');
  }

  signInit(session: SessionHandle, how: Mechanism, key: ObjectHandle): Promise<void> {
    return this.#module.call('C_SignInit', [word(session), mechanismOf(how), word(key)]);
  }

  generateKey(session: SessionHandle, how: Mechanism, template: readonly Attribute[]): Promise<ObjectHandle> {
    return this.#create('C_GenerateKey', session, mechanismOf(how), ...templateOf(template));
  }

  async generateKeyPair(
    session: SessionHandle,
    how: Mechanism,
    publicTemplate: readonly Attribute[],
    privateTemplate: readonly Attribute[],
  ): Promise<{ readonly publicKey: ObjectHandle; readonly privateKey: ObjectHandle }> {
    const publicKey = Buffer.alloc(WORD_BYTES) as ObjectHandle;
    const templates = [...templateOf(publicTemplate), ...templateOf(privateTemplate)];
    const privateKey = await this.#create(
      'C_GenerateKeyPair',
      session,
      mechanismOf(how),
      ...templates,
      publicKey,
    );
    return { publicKey, privateKey };
  }

  async wrapKey(
    session: SessionHandle,
    how: Mechanism,
    wrapping: ObjectHandle,
    key: ObjectHandle,
    maxBytes: number,
  ): Promise<Buffer> {
    const output = Buffer.alloc(maxBytes);
    const length = struct([maxBytes]);
    await this.#module.call('C_WrapKey', [
      word(session),
      mechanismOf(how),
      word(wrapping),
      word(key),
      output,
      length,
    ]);
    return output.subarray(0, length.readUInt32LE());
  }

  unwrapKey(
    session: SessionHandle,
    how: Mechanism,
    unwrapping: ObjectHandle,
    wrapped: Buffer,
    template: readonly Attribute[],
  ): Promise<ObjectHandle> {
    return this.#create(
      'C_UnwrapKey',
      session,
      mechanismOf(how),
      word(unwrapping),
      wrapped,
      wrapped.length,
      ...templateOf(template),
    );
  }

  createObject(session: SessionHandle, template: readonly Attribute[]): Promise<ObjectHandle> {
    return this.#create('C_CreateObject', session, ...templateOf(template));
  }

  destroyObject(session: SessionHandle, object: ObjectHandle): Promise<void> {
    return this.#write('C_DestroyObject', session, word(object));
  }

  /** The standard requires this to be atomic. */
  setAttributes(
    session: SessionHandle,
    object: ObjectHandle,
    attributes: readonly Attribute[],
  ): Promise<void> {
    return this.#write('C_SetAttributeValue', session, word(object), ...templateOf(attributes));
  }

  /** Returns at most `max` objects. */
  findObjects(session: SessionHandle, template: readonly Attribute[], max: number): Promise<ObjectHandle[]> {
    return this.#search(session, template, () => this.#nextObjects(session, max));
  }

  /** Returns every match. A module may return fewer objects than requested before it reaches the end. */
  findEvery(session: SessionHandle, template: readonly Attribute[]): Promise<ObjectHandle[]> {
    return this.#search(session, template, async () => {
      const found: ObjectHandle[] = [];
      for (;;) {
        const more = await this.#nextObjects(session, SEARCH_BATCH);
        if (more.length === 0) return found;
        found.push(...more);
      }
    });
  }

  /**
   * Reads `types` as one template, and returns a view that answers them for `object` without calling the module. If the
   * module cannot read the template, the view reads each attribute singly.
   *
   * A template has one return code, so an unreadable attribute can look absent or empty. The view reads those singly
   * too, except the `foreign` ones, which the object's class does not have.
   */
  async withTemplate(
    session: SessionHandle,
    object: ObjectHandle,
    types: readonly number[],
    foreign: readonly number[] = [],
  ): Promise<AsyncCryptoki> {
    let values: Values;
    try {
      values = await this.#read(session, object, [...types, CKA.CLASS]);
    } catch (error) {
      if (error instanceof CkrError && NOT_ABOUT_ATTRIBUTE.test(error.name)) throw error;
      return this;
    }
    // Every object has a class. Without it, the module gave up at an earlier attribute, and "absent" proves nothing.
    if (!values.get(CKA.CLASS)?.length) return this;
    const certain = [...values].filter(([type, value]) => value?.length || foreign.includes(type));
    const view = new AsyncCryptoki(this.#module, this.#slot, this.#writesAlone);
    view.#turns = this.#turns;
    view.#templates = new Map([...this.#templates, [object, new Map(certain)]]);
    return view;
  }

  /** Returns undefined if the attribute is absent or sensitive. */
  async attribute(session: SessionHandle, object: ObjectHandle, type: number): Promise<Buffer | undefined> {
    const known = this.#templates.get(object);
    if (known?.has(type)) return known.get(type);
    try {
      return (await this.#read(session, object, [type])).get(type);
    } catch (error) {
      if (isPartial(error)) return undefined;
      throw error;
    }
  }

  /**
   * Like `attribute`, but returns null if the module fails to read this attribute and can still read the object. Reads
   * twice, so that a passing fault of the device is not taken for a property of the object.
   */
  async optionalAttribute(
    session: SessionHandle,
    object: ObjectHandle,
    type: number,
  ): Promise<Buffer | undefined | null> {
    for (let attempt = 0; attempt < 2; attempt += 1) {
      try {
        return await this.attribute(session, object, type);
      } catch (error) {
        if (!(error instanceof CkrError)) break;
        if (NOT_ABOUT_ATTRIBUTE.test(error.name)) throw error;
        await this.#read(session, object, [CKA.CLASS]);
      }
    }
    return null;
  }

  /** Asks for the lengths first, because some modules overrun a buffer that is too short. */
  async #read(session: SessionHandle, object: ObjectHandle, types: readonly number[]): Promise<Values> {
    const get = (template: Buffer, count: number) => {
      const unchanged = Buffer.from(template);
      return repeatRead(() => {
        // A failed call may have overwritten the lengths, which bound what the next one writes.
        unchanged.copy(template);
        return this.#turns.run(() =>
          this.#module.call('C_GetAttributeValue', [word(session), word(object), template, count]),
        );
      });
    };
    const lengths = struct(types.flatMap((type) => [type, 0, 0]));
    try {
      await get(lengths, types.length);
    } catch (error) {
      if (types.length === 1) throw error;
      if (!isPartial(error)) throw error;
    }
    const values = new Map<number, Buffer | undefined>();
    const wanted: { readonly type: number; readonly value: Buffer }[] = [];
    for (const [at, type] of types.entries()) {
      const length = lengthAt(lengths, at, MAX_VALUE_BYTES);
      // A flag that the module leaves unwritten must not read as false.
      const value = length === undefined ? undefined : Buffer.alloc(length, 0xff);
      values.set(type, value);
      if (value?.length) wanted.push({ type, value });
    }
    if (wanted.length === 0) return values;
    const [template, count] = templateOf(wanted);
    await get(template, count);
    for (const [at, { type, value }] of wanted.entries()) {
      const length = lengthAt(template, at, value.length);
      values.set(type, length === undefined ? undefined : value.subarray(0, length));
    }
    return values;
  }

  #search<T>(session: SessionHandle, template: readonly Attribute[], collect: () => Promise<T>): Promise<T> {
    const search = async () => {
      await this.#module.call('C_FindObjectsInit', [word(session), ...templateOf(template)]);
      try {
        return await collect();
      } finally {
        await repeatRead(() => this.#module.call('C_FindObjectsFinal', [word(session)]));
      }
    };
    // A failed C_FindObjects may have skipped objects, so the whole search starts again.
    return repeatRead(() => this.#turns.run(search));
  }

  async #nextObjects(session: SessionHandle, max: number): Promise<ObjectHandle[]> {
    const handles = Buffer.alloc(max * WORD_BYTES);
    const count = struct([0]);
    await this.#module.call('C_FindObjects', [word(session), handles, max, count]);
    return Array.from(
      { length: Math.min(max, count.readUInt32LE()) },
      (_, at) => handles.subarray(at * WORD_BYTES, (at + 1) * WORD_BYTES) as ObjectHandle,
    );
  }

  async #info(name: FunctionName, of: SessionHandle | SlotHandle): Promise<Buffer> {
    const info = Buffer.alloc(INFO_BYTES);
    await repeatRead(() => this.#module.call(name, [word(of), info]));
    return info;
  }

  async #create(name: FunctionName, session: SessionHandle, ...rest: Word[]): Promise<ObjectHandle> {
    const object = Buffer.alloc(WORD_BYTES) as ObjectHandle;
    await this.#write(name, session, ...rest, object);
    return object;
  }

  #write(name: FunctionName, session: SessionHandle, ...rest: Word[]): Promise<void> {
    return this.#turns.run(() => this.#module.call(name, [word(session), ...rest]), this.#writesAlone);
  }
}

function isPartial(error: unknown): boolean {
  return error instanceof CkrError && PARTIAL.includes(error.name);
}

function word(handle: Buffer): bigint {
  return handle.readBigUInt64LE();
}

/** Returns a CK_MECHANISM. Its parameter must hold no pointers, which excludes AES-GCM. */
function mechanismOf({ mechanism, words }: Mechanism): Buffer {
  const parameter = struct(words.slice(1));
  return struct([mechanism, parameter.length === 0 ? 0 : parameter, parameter.length]);
}

/** Returns an array of CK_ATTRIBUTEs and their number. */
function templateOf(attributes: readonly Attribute[]): [Buffer, number] {
  const fields = attributes.flatMap(({ type, value }) => {
    const bytes = bytesOf(value);
    return [type, bytes, bytes.length];
  });
  return [struct(fields), attributes.length];
}

function bytesOf(value: Attribute['value']): Uint8Array {
  if (typeof value === 'boolean') return Buffer.of(value ? 1 : 0);
  if (typeof value === 'number') return struct([value]);
  // Some modules read a label as a C string.
  if (typeof value === 'string') return Buffer.from(`${value}\0`).subarray(0, -1);
  return value;
}

/** Returns the `ulValueLen` of one CK_ATTRIBUTE, or undefined if the value is unavailable. */
function lengthAt(template: Buffer, at: number, max: number): number | undefined {
  const length = template.readUInt32LE((3 * at + 2) * WORD_BYTES);
  if (length === UNAVAILABLE) return undefined;
  if (length > max) throw new CryptokiError(`C_GetAttributeValue: a value of ${length} bytes`);
  return length;
}
