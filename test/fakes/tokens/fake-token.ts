// This file is long because the token is one class, and its misuse checks span every method.

import { randomBytes } from 'node:crypto';
import {
  AdapterError,
  type AdapterReason,
  type DecryptOperation,
  type Device,
  type EncryptResult,
  type ListedObject,
  type NewObject,
  type ObjectAttributes,
  type ObjectQuery,
  type ObjectRef,
  type OperationContext,
  type Performed,
  type SignOperation,
  type TokenAdapter,
  type TokenAdministration,
  type TokenInfo,
  type TokenState,
  type WrappedImport,
} from '../../../hsm-adapters/adapter.ts';
import { ALGORITHMS, type KeySpec } from '../../../hsm-adapters/algorithms.ts';
import {
  digestFor,
  flipped,
  inputBytes,
  type Material,
  makeMaterial,
  openWith,
  sealWith,
  signWith,
  spkiOf,
  transportPublicKey,
  unwrapReplica,
  wrapReplica,
} from './fake-token-crypto.ts';

export type CallKind =
  | 'sign'
  | 'encrypt'
  | 'decrypt'
  | 'random'
  | 'bind'
  | 'narrow'
  | 'generate'
  | 'open-transport'
  | 'generate-replicated'
  | 'receive-replica'
  | 'import'
  | 'destroy';

export interface TokenCall {
  /** The zero-based position among all calls to this token. */
  readonly index: number;
  readonly kind: CallKind;
  /** The CKA_ID of the key used. Undefined for random bytes and administration. */
  readonly ckaId?: string | undefined;
}

/** A fault to inject into a call. `wrong-bytes` flips one bit of the result. */
export type TokenFault =
  | 'wrong-bytes'
  | 'zero-iv'
  | 'repeat-iv'
  | 'short-iv'
  | 'short'
  | { readonly reason: AdapterReason; readonly performed: Performed; readonly ckr?: string }
  | { readonly throws: unknown };

interface StoredObject {
  material: Material;
  readonly object: NewObject;
  /** Attribute overrides set by a test. */
  altered: Partial<ObjectAttributes>;
  readonly origin: 'generated' | 'unwrapped' | 'foreign';
}

/**
 * An in-memory token backed by node:crypto, with fault injection through `fault`.
 *
 * It also detects misuse: calls while out of service, references from an earlier login, expired or cancelled requests,
 * and digests of the wrong length. It records each case in `misuse`, which a test checks at the end.
 */
export class FakeToken implements TokenAdapter {
  readonly name: string;
  readonly misuse: string[] = [];
  readonly calls: TokenCall[] = [];
  readonly findings: string[] = [];
  /** Chooses the fault, if any, for each call. */
  fault: (call: TokenCall) => TokenFault | undefined = () => undefined;
  /** Supplies the material of each generated key. */
  makeMaterial: (spec: KeySpec) => Material = makeMaterial;
  ivBytes = 12;
  /** The peak number of concurrent operations. */
  mostInFlight = 0;
  capacity = 4;
  advice: string | undefined;
  region: string | undefined;
  readonly worker = { pid: 4711, uid: 4711, restarts: 0, startedAt: 0 };
  readonly administration: TokenAdministration;

  #state: TokenState = 'ready';
  #info: TokenInfo;
  #unrecognisedSerial: string | undefined;
  knownSerial: string | undefined;
  readonly devices: Device[] = [];
  isGeneratingKey = false;
  #inFlight = 0;
  #loginGeneration = 1;
  readonly #listeners = new Set<(token: TokenAdapter) => void>();
  #objects = new Map<string, StoredObject>();
  readonly #refs = new Map<ObjectRef, StoredObject>();
  readonly #voidRefs = new Set<ObjectRef>();
  readonly #blobs = new Map<string, Material>();
  readonly #transports = new Set<number>();
  #nextTransport = 1;
  #session = 0;
  #lastIv: Buffer = randomBytes(12);
  readonly #gates = new Map<CallKind, { wait: Promise<void>; arrived: () => void }>();

  constructor(name: string, info: Partial<TokenInfo> = {}) {
    this.name = name;
    this.#info = {
      serial: `serial-${name}`,
      label: name,
      manufacturer: 'test',
      model: 'fake',
      firmware: '1.0',
      hardware: '1.0',
      mode: 'unknown',
      custody: 'software',
      pinCountLow: false,
      pinFinalTry: false,
      pinLocked: false,
      sessions: 4,
      algorithms: ALGORITHMS,
      moduleSha256: '0'.repeat(64),
      namesakes: [],
      ...info,
    };
    this.knownSerial = this.#info.serial;
    this.devices.push(this.#info);
    this.administration = this.#makeAdministration();
  }

  get state(): TokenState {
    return this.#state;
  }

  get info(): TokenInfo {
    return this.#info;
  }

  get unrecognisedSerial(): string | undefined {
    return this.#unrecognisedSerial;
  }

  get inFlight(): number {
    return this.#inFlight;
  }

  get loginGeneration(): number {
    return this.#loginGeneration;
  }

  /** The CKA_IDs of the token's objects. */
  get objects(): readonly string[] {
    return [...this.#objects.keys()];
  }

  get openTransports(): number {
    return this.#transports.size;
  }

  get boundRefs(): number {
    return this.#refs.size;
  }

  count(kind: CallKind): number {
    return this.calls.filter((call) => call.kind === kind).length;
  }

  setState(state: TokenState): void {
    this.#state = state;
    this.#notify();
  }

  /** Simulates a new worker's login, which invalidates every reference. */
  login(): void {
    for (const ref of this.#refs.keys()) this.#voidRefs.add(ref);
    this.#refs.clear();
    this.#transports.clear();
    this.#loginGeneration++;
    this.#state = 'ready';
    this.#notify();
  }

  /** Reinitialises the token: it is empty, has a new serial and waits to be accepted. */
  initialiseAgain(serial: string): void {
    this.#objects.clear();
    this.#info = { ...this.#info, serial };
    this.#unrecognisedSerial = serial;
    this.advice = `another token, with serial ${serial}`;
    this.setState('blocked');
  }

  /** Returns this token as a restarted broker sees it: the same objects, but no references or call history. */
  seenAnew(): FakeToken {
    const token = new FakeToken(this.name, this.#info);
    for (const [ckaId, stored] of this.#objects) token.#objects.set(ckaId, stored);
    return token;
  }

  /** Returns another broker's concurrent view of this token. */
  seenByAnother(): FakeToken {
    const token = new FakeToken(this.name, this.#info);
    token.#objects = this.#objects;
    return token;
  }

  /** Simulates a vendor restore by copying the objects of `backup`, a result of `seenAnew`. */
  restore(backup: FakeToken): void {
    for (const [ckaId, stored] of backup.#objects)
      this.#objects.set(ckaId, { ...stored, altered: { ...stored.altered } });
  }

  /** Overrides an object's attributes. */
  alter(ckaId: string, altered: Partial<ObjectAttributes>): void {
    Object.assign(this.#stored(ckaId).altered, altered);
  }

  /** Replaces the key material under a CKA_ID, but keeps the attributes, including the public key. */
  replaceKey(ckaId: string): void {
    const stored = this.#stored(ckaId);
    stored.altered = { publicKey: attributesOf(stored).publicKey, ...stored.altered };
    stored.material = makeMaterial(stored.object.spec);
  }

  remove(ckaId: string): void {
    this.#objects.delete(ckaId);
  }

  /** Adds an object as if another tool had created it. */
  place(object: NewObject, altered: Partial<ObjectAttributes> = {}): Material {
    const material = makeMaterial(object.spec);
    this.#objects.set(object.ckaId, { material, object, altered: { ...altered }, origin: 'foreign' });
    return material;
  }

  /** The requests passed to `importWrapped`. */
  readonly imports: WrappedImport[] = [];
  /** Registers the key that `importWrapped` unwraps from `blob`. */
  acceptBlob(blob: Uint8Array, material: Material): void {
    this.#blobs.set(Buffer.from(blob).toString('hex'), material);
  }

  /** Calls of this kind wait until `release`; `reached` resolves once one does. */
  hold(kind: CallKind): { readonly reached: Promise<void>; readonly release: () => void } {
    let release = (): void => undefined;
    let arrived = (): void => undefined;
    const wait = new Promise<void>((resolve) => {
      release = () => {
        this.#gates.delete(kind);
        resolve();
      };
    });
    const reached = new Promise<void>((resolve) => {
      arrived = resolve;
    });
    this.#gates.set(kind, { wait, arrived });
    return { reached, release };
  }

  sign(operation: SignOperation, context: OperationContext): Promise<Uint8Array> {
    return this.#operate('sign', context, operation.object, (stored, fault) => {
      const isWhole = attributesOf(stored!).permitted?.[operation.algorithm] === 'message';
      const expected = isWhole ? undefined : inputBytes(operation.algorithm);
      if (expected !== undefined && operation.data.length !== expected) {
        this.misuse.push(`${operation.algorithm} over ${operation.data.length} bytes`);
      }
      const data = isWhole ? digestFor(operation) : operation.data;
      const made = signWith(stored!.material, { ...operation, data });
      return fault === 'short' ? made.subarray(0, 3) : fault === 'wrong-bytes' ? flipped(made) : made;
    });
  }

  encrypt(
    object: ObjectRef,
    plaintext: Uint8Array,
    associatedData: Uint8Array,
    context: OperationContext,
  ): Promise<EncryptResult> {
    return this.#operate('encrypt', context, object, (stored, fault) => {
      const iv =
        fault === 'zero-iv'
          ? Buffer.alloc(12)
          : fault === 'repeat-iv'
            ? this.#lastIv
            : randomBytes(fault === 'short-iv' ? 8 : this.ivBytes);
      this.#lastIv = iv;
      const sealed = sealWith(stored!.material as Buffer, iv, plaintext, associatedData);
      this.#session = (this.#session + 1) % 4;
      return { iv, sealed: fault === 'wrong-bytes' ? flipped(sealed) : sealed, session: this.#session };
    });
  }

  decrypt(operation: DecryptOperation, context: OperationContext): Promise<Uint8Array> {
    return this.#operate('decrypt', context, operation.object, (stored, fault) => {
      let opened: Buffer;
      try {
        opened = openWith(stored!.material, operation);
      } catch (cause) {
        throw new AdapterError('CIPHERTEXT_REJECTED', 'does not decrypt', {
          performed: 'unknown',
          ckr: 'CKR_ENCRYPTED_DATA_INVALID',
          cause,
        });
      }
      return fault === 'wrong-bytes' ? flipped(opened) : opened;
    });
  }

  probe(context: OperationContext): Promise<unknown> {
    return this.random(8, context);
  }

  random(bytes: number, context: OperationContext): Promise<Uint8Array> {
    return this.#operate('random', context, undefined, (_stored, fault) =>
      randomBytes(fault === 'short' ? bytes - 1 : bytes),
    );
  }

  watch(listener: (token: TokenAdapter) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  quarantine(finding: string): void {
    this.findings.push(finding);
    this.advice = finding;
    this.setState('blocked');
  }

  async unblock(): Promise<void> {
    this.advice = undefined;
    this.login();
  }

  async accept(serial: string): Promise<void> {
    if (serial !== this.#unrecognisedSerial)
      throw new AdapterError('REQUEST_INVALID', 'not that one', { performed: 'no' });
    this.#unrecognisedSerial = undefined;
    this.knownSerial = serial;
    this.devices.push(this.#info);
    this.advice = undefined;
    this.login();
  }

  async reconnect(): Promise<void> {
    if (this.#state === 'ready') this.login();
  }

  drain(): void {
    this.setState('draining');
  }

  undrain(): void {
    this.setState('ready');
  }

  async close(): Promise<void> {
    this.setState('down');
  }

  #notify(): void {
    for (const listener of [...this.#listeners]) listener(this);
  }

  #stored(ckaId: string): StoredObject {
    const stored = this.#objects.get(ckaId);
    if (stored === undefined) throw new Error(`no object ${ckaId} on ${this.name}`);
    return stored;
  }

  /** Records the call, waits if it is held, and applies `fault`. */
  async #enter(kind: CallKind, ckaId?: string): Promise<TokenFault | undefined> {
    const call: TokenCall = { index: this.calls.length, kind, ckaId };
    this.calls.push(call);
    const gate = this.#gates.get(kind);
    if (gate !== undefined) {
      gate.arrived();
      await gate.wait;
    }
    const fault = this.fault(call);
    if (typeof fault === 'object') {
      if ('throws' in fault) throw fault.throws;
      const { reason, performed, ckr } = fault;
      throw new AdapterError(reason, `${kind}: ${reason}`, { performed, ckr });
    }
    return fault;
  }

  async #operate<T>(
    kind: CallKind,
    context: OperationContext,
    ref: ObjectRef | undefined,
    run: (stored: StoredObject | undefined, fault: TokenFault | undefined) => T,
  ): Promise<T> {
    if (this.#state !== 'ready' && this.#state !== 'degraded')
      this.misuse.push(`${kind} while ${this.#state}`);
    if (context.signal?.aborted === true) this.misuse.push(`${kind} for a caller who has gone`);
    if (context.deadline <= performance.now()) this.misuse.push(`${kind} after its deadline`);
    const stored = ref === undefined ? undefined : this.#refs.get(ref);
    if (ref !== undefined && stored === undefined) {
      this.misuse.push(
        `${kind} with a reference that ${this.#voidRefs.has(ref) ? 'another login made' : 'nobody bound'}`,
      );
      throw new AdapterError('INVARIANT_BROKEN', 'unknown reference', { performed: 'no' });
    }
    this.#inFlight++;
    this.mostInFlight = Math.max(this.mostInFlight, this.#inFlight);
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_resolve, reject) => {
      const left = Math.min(Math.max(0, context.deadline - performance.now()), 2 ** 31 - 1);
      timer = setTimeout(
        () => reject(new AdapterError('DEADLINE_EXCEEDED', 'too late', { performed: 'unknown' })),
        left,
      );
    });
    try {
      return run(stored, await Promise.race([this.#enter(kind, stored?.object.ckaId), late]));
    } finally {
      clearTimeout(timer);
      this.#inFlight--;
    }
  }

  #create(object: NewObject, material: Material, origin: StoredObject['origin']): ObjectAttributes {
    if (!/^[0-9a-f]{32}$/.test(object.ckaId)) this.misuse.push(`CKA_ID ${object.ckaId}`);
    if (this.#objects.has(object.ckaId)) this.misuse.push(`two objects of CKA_ID ${object.ckaId}`);
    const stored: StoredObject = { material, object, altered: {}, origin };
    this.#objects.set(object.ckaId, stored);
    return attributesOf(stored);
  }

  #makeAdministration(): TokenAdministration {
    return {
      narrow: async (query, purpose) => {
        await this.#enter('narrow');
        const stored = [...this.#objects.values()].find((one) => matches(one, query));
        if (stored === undefined)
          throw new AdapterError('KEY_MISSING_ON_TOKEN', 'no such key', { performed: 'no' });
        const { usages, modifiable } = attributesOf(stored);
        const wanted = purpose === 'encrypt' ? ['encrypt', 'decrypt'] : ['sign', 'verify'];
        const excess = usages.filter((usage) => !wanted.includes(usage));
        if (excess.length > 0 && !modifiable)
          throw new AdapterError('KEY_UNUSABLE', 'it cannot be modified', { performed: 'no' });
        stored.altered = { ...stored.altered, usages: usages.filter((usage) => wanted.includes(usage)) };
        return excess;
      },
      bind: async (ref, query, publicKey) => {
        await this.#enter('bind');
        const found = [...this.#objects.values()].filter((stored) => matches(stored, query));
        const [stored] = found;
        if (stored === undefined)
          throw new AdapterError('KEY_MISSING_ON_TOKEN', 'no such key', { performed: 'no' });
        if (found.length > 1)
          throw new AdapterError('KEY_UNUSABLE', 'several such keys', { performed: 'no' });
        const attributes = attributesOf(stored);
        // The object exposes no public key, so the supplied one is trusted.
        if (attributes.publicKeyFrom === 'given' && publicKey === undefined)
          throw new AdapterError('KEY_UNUSABLE', 'its public key is not known', { performed: 'no' });
        if (this.#refs.has(ref)) this.misuse.push(`reference ${ref} bound twice`);
        this.#refs.set(ref, stored);
        return attributes.publicKeyFrom === 'given' && publicKey !== undefined
          ? { ...attributes, publicKey }
          : attributes;
      },
      release: (ref) => {
        if (!this.#refs.delete(ref) && !this.#voidRefs.has(ref))
          this.misuse.push(`reference ${ref} released twice`);
      },
      generate: async (object) => {
        await this.#enter('generate');
        return this.#create(object, this.makeMaterial(object.spec), 'generated');
      },
      openReplicaTransport: async () => {
        await this.#enter('open-transport');
        const transport = this.#nextTransport++;
        this.#transports.add(transport);
        return { transport, publicKey: transportPublicKey() };
      },
      generateReplicated: async (object, destinations) => {
        await this.#enter('generate-replicated');
        const material = this.makeMaterial(object.spec);
        const attributes = this.#create(object, material, 'unwrapped');
        return { attributes, replicas: destinations.map((to) => wrapReplica(material, to)) };
      },
      receiveReplica: async (transport, object, replica) => {
        if (!this.#transports.delete(transport))
          throw new AdapterError('REQUEST_INVALID', 'transport is not open', { performed: 'no' });
        await this.#enter('receive-replica');
        return this.#create(object, unwrapReplica(replica), 'unwrapped');
      },
      closeReplicaTransport: async (transport) => {
        this.#transports.delete(transport);
      },
      importWrapped: async (request) => {
        await this.#enter('import');
        this.imports.push(request);
        const material = this.#blobs.get(Buffer.from(request.blob).toString('hex'));
        if (material === undefined)
          throw new AdapterError('KEY_UNUSABLE', 'blob does not unwrap', { performed: 'unknown' });
        return this.#create(request.object, material, 'unwrapped');
      },
      list: async () => ({ objects: [...this.#objects.values()].map(listedObject), cursor: '' }),
      destroyBound: async (ref) => {
        await this.#enter('destroy');
        const bound = this.#refs.get(ref);
        if (bound === undefined) this.misuse.push(`reference ${ref} destroyed unbound`);
        // Match by identity, to spare an object that has since taken the same CKA_ID.
        for (const [ckaId, stored] of this.#objects) if (stored === bound) this.#objects.delete(ckaId);
      },
      destroy: async (query) => {
        await this.#enter('destroy');
        for (const [ckaId, stored] of this.#objects) if (matches(stored, query)) this.#objects.delete(ckaId);
      },
    };
  }
}

function isSecret(spec: KeySpec): boolean {
  return spec.type === 'aes' || spec.type === 'hmac';
}

function listedObject({ object: { ckaId, label, spec } }: StoredObject): ListedObject {
  const unread = { parameters: '', bits: 0, flags: [], unreadFlags: [], algorithms: [] };
  return { kind: isSecret(spec) ? 'secret-key' : 'private-key', ckaId, label, keyType: spec.type, ...unread };
}

function matches({ object }: StoredObject, query: ObjectQuery): boolean {
  if ((query.kind === 'secret') !== isSecret(object.spec)) return false;
  return query.ckaId === undefined ? query.label === object.label : query.ckaId === object.ckaId;
}

function attributesOf({ material, object, altered, origin }: StoredObject): ObjectAttributes {
  return {
    ckaId: object.ckaId,
    label: object.label,
    spec: object.spec,
    usages: object.purpose === 'encrypt' ? ['encrypt', 'decrypt'] : ['sign', 'verify'],
    sensitive: true,
    extractable: false,
    neverExtractable: origin === 'generated',
    alwaysSensitive: origin === 'generated',
    local: origin === 'generated',
    modifiable: false,
    copyable: false,
    alwaysAuthenticate: false,
    publicKey: Buffer.isBuffer(material) ? new Uint8Array() : spkiOf(material),
    publicKeyFrom: Buffer.isBuffer(material) ? 'none' : 'object',
    permitted: undefined,
    ...altered,
  };
}
