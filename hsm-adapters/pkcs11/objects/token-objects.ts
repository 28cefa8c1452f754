/** Reads and creates objects on one token, and rolls back failed creations. */

import { commandName } from '../../../broker/base/command-hint.ts';
import { AdapterError, type NewObject, type ObjectAttributes } from '../../adapter.ts';
import { ALGORITHMS, specFor } from '../../algorithms.ts';
import { DOCTOR_HINT } from '../../profiles/doctor-hint.ts';
import { isShortId } from '../../profiles/identifiers.ts';
import type { Profile } from '../../profiles/profile.ts';
import { attributeType } from '../../profiles/template-changes.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { ckr, ckrName, ckrPerformed, ckrReason } from '../cryptoki/ckr.ts';
import { CKA } from '../cryptoki/constants.ts';
import {
  type Access,
  type Attribute,
  CkrError,
  type Cryptoki,
  type ObjectHandle,
  type SessionHandle,
  type SlotHandle,
} from '../cryptoki/cryptoki.ts';
import { algorithmsOf, signingMechanism } from '../cryptoki/mechanisms.ts';
import { shouldRepeat } from '../cryptoki/repeat.ts';
import { filterInTurn, mapInTurn, Turns } from '../cryptoki/turns.ts';
import { openBesidePool } from '../sessions/beside-pool.ts';
import type { SessionPool } from '../sessions/session-pool.ts';
import { accessForUse, loggedIn } from '../sessions/token-access.ts';
import type { TypedHmac } from './key-types.ts';
import { attributeMismatch, refusal, text, tokenObjectTemplate } from './new-objects.ts';
import { type HiddenLength, readAttributes } from './objects.ts';
import {
  fitsPurpose,
  generationMechanism,
  isSecret,
  type Lifetime,
  privateTemplate,
  publicTemplate,
  secretTemplate,
  vendorVariants,
} from './templates.ts';

/** A token, with the module's blocking and non-blocking calls. */
export interface TokenCalls {
  readonly cryptoki: Cryptoki;
  readonly calls: AsyncCryptoki;
  readonly slot: SlotHandle;
  /** Whether to repeat a key generation that an overloaded device may have refused. The default is true. */
  readonly repeatsGeneration?: boolean;
}

/**
 * Each `inSession` closes its own read-write session, which destroys its extractable keys and KEKs. A failed creation
 * also destroys the token objects that it created.
 */
export class TokenObjects {
  readonly cryptoki: AsyncCryptoki;
  readonly profile: Profile;
  readonly mechanisms: ReadonlySet<number>;
  readonly #module: Cryptoki;
  readonly #pool: SessionPool<unknown> | undefined;
  readonly #hiddenLength: HiddenLength | undefined;
  readonly #repeatsGeneration: boolean;

  /** @param pool closes one of its sessions if the token has none left */
  constructor(token: TokenCalls, profile: Profile, pool?: SessionPool<unknown>) {
    const { cryptoki, calls, slot, repeatsGeneration = true } = token;
    this.#repeatsGeneration = repeatsGeneration;
    this.#pool = pool;
    this.cryptoki = calls;
    this.#module = cryptoki;
    this.profile = profile;
    this.mechanisms = cryptoki.mechanisms(slot);
    if (profile.keyWrap.hidesUnwrappedLength) {
      // Each probe opens a session outside the pool.
      const probes = new Turns();
      this.#hiddenLength = {
        macKeyBytes: (handle, only) => probes.run(() => this.#macKeyBytes(handle, only)),
      };
    }
  }

  async openSession(access: Access = accessForUse(this.profile)): Promise<SessionHandle> {
    const open = async () => loggedIn(this.#module, await this.cryptoki.openSession(access));
    return await (this.#pool === undefined ? open() : openBesidePool(this.#pool, open));
  }

  async read(
    session: SessionHandle,
    handle: ObjectHandle,
    kind: 'private' | 'secret',
    givenPublicKey?: Uint8Array,
    beside?: readonly ObjectHandle[],
  ): Promise<ObjectAttributes> {
    return await readAttributes(this.cryptoki, session, handle, {
      kind,
      hiddenLength: this.#hiddenLength,
      profile: this.profile,
      listed: this.mechanisms,
      givenPublicKey,
      beside,
    });
  }

  /** Rejects an invalid or unsupported key before anything is created. */
  check(object: NewObject, origin: 'made' | 'imported'): void {
    if (!/^([0-9a-f]{2}){1,64}$/.test(object.ckaId))
      throw refusal('REQUEST_INVALID', 'CKA_ID must be 1 to 64 bytes of hex');
    const labelBytes = Buffer.byteLength(object.label);
    if (labelBytes === 0 || labelBytes > 255)
      throw refusal('REQUEST_INVALID', 'a label must have 1 to 255 bytes');
    const { spec, purpose } = object;
    if (!fitsPurpose(spec, purpose))
      throw refusal('REQUEST_INVALID', `a key of type ${spec.type} does not ${purpose}`);
    if (spec.type === 'rsa' && ![2048, 3072, 4096].includes(spec.modulusBits)) {
      throw refusal('REQUEST_INVALID', 'RSA keys must have 2048, 3072 or 4096 bits');
    }
    const algorithms = algorithmsOf(spec, purpose);
    if (algorithms.every((algorithm) => this.profile.lacks.includes(algorithm))) {
      throw refusal('OPERATION_UNSUPPORTED', `${algorithms.join(', ')} on ${this.profile.name}`);
    }
    if (origin === 'made' && !this.profile.makes.includes(spec.type)) {
      throw refusal(
        'OPERATION_UNSUPPORTED',
        `${this.profile.name} cannot generate keys of type ${spec.type}`,
      );
    }
    if (origin === 'made' && !this.mechanisms.has(generationMechanism(spec).mechanism)) {
      throw refusal('OPERATION_UNSUPPORTED', `the token cannot generate keys of type ${spec.type}`);
    }
  }

  /** Generates a secret key or a key pair. */
  async generate(
    session: SessionHandle,
    object: NewObject,
    lifetime: Lifetime,
  ): Promise<{ readonly key: ObjectHandle; readonly publicKey?: ObjectHandle }> {
    const { cryptoki, profile } = this;
    const { spec } = object;
    const how = generationMechanism(spec);
    const make = async (template: readonly Attribute[]): ReturnType<TokenObjects['generate']> => {
      if (isSecret(spec)) return { key: await cryptoki.generateKey(session, how, template) };
      const pair = await cryptoki.generateKeyPair(
        session,
        how,
        template,
        privateTemplate(object, lifetime, profile),
      );
      return { key: pair.privateKey, publicKey: pair.publicKey };
    };
    const template = isSecret(spec)
      ? secretTemplate(object, lifetime, profile, 'generated')
      : publicTemplate(object, lifetime, profile);
    // A generic or vendor's code does not prove that nothing was created.
    const wasCreated = async () =>
      (await cryptoki.findObjects(session, tokenObjectTemplate(object.ckaId), 1)).length > 0;
    const makeDespiteOverload = async (one: readonly Attribute[], attempts = 1): ReturnType<typeof make> => {
      const began = performance.now();
      try {
        return await make(one);
      } catch (error) {
        if (!this.#repeatsGeneration) throw error;
        if (!shouldRepeat(error, attempts)) throw error;
        if (performance.now() - began > PROMPT_REFUSAL_MS) throw error;
        if (await wasCreated()) throw error;
        return await makeDespiteOverload(one, attempts + 1);
      }
    };
    const attempt = async (
      first: readonly Attribute[],
      [next, ...rest]: Attribute[][],
    ): ReturnType<typeof make> => {
      try {
        return await makeDespiteOverload(first);
      } catch (error) {
        if (next === undefined || !mayBeTemplateRefusal(error)) throw error;
        if (await wasCreated()) throw error;
        return await attempt(next, rest);
      }
    };
    const made = await attempt(template, vendorVariants(spec, template, profile));
    if (lifetime !== 'permanent') await this.requireTemporary(session, made.key, made.publicKey);
    return made;
  }

  /**
   * Returns `key` if it is a session object. Some modules ignore CKA_TOKEN=false, so closing the session would leave
   * the key behind, possibly extractable. Then this destroys it and throws OPERATION_UNSUPPORTED.
   */
  async requireTemporary(
    session: SessionHandle,
    key: ObjectHandle,
    publicKey?: ObjectHandle,
  ): Promise<ObjectHandle> {
    const handles = publicKey === undefined ? [key] : [key, publicKey];
    let isTemporary = false;
    try {
      const stored = await mapInTurn(handles, (one) => this.cryptoki.attribute(session, one, CKA.TOKEN));
      isTemporary = stored.every((value) => value?.[0] === 0);
    } finally {
      if (!isTemporary) await this.destroyAll(session, handles);
    }
    if (isTemporary) return key;
    throw refusal(
      'OPERATION_UNSUPPORTED',
      'the token ignores CKA_TOKEN=false, and replication needs session keys: create the key on one token',
    );
  }

  /** Some modules destroy a key pair as a whole, so a handle that is already invalid is not an error. */
  async destroyAll(session: SessionHandle, handles: readonly ObjectHandle[]): Promise<void> {
    for (const handle of handles) {
      try {
        await this.cryptoki.destroyObject(session, handle);
      } catch (error) {
        if (!(error instanceof CkrError) || ckrReason(error.ckr) !== 'KEY_MISSING_ON_TOKEN') throw error;
      }
    }
  }

  /** Reads the object back and checks it. On failure, destroys what was created. */
  async create(
    session: SessionHandle,
    object: NewObject,
    origin: 'generated' | 'unwrapped',
    make: () => Promise<ObjectHandle>,
  ): Promise<ObjectAttributes> {
    const taken = await this.cryptoki.findObjects(session, tokenObjectTemplate(object.ckaId), 1);
    if (taken.length > 0)
      throw new AdapterError('KEY_UNUSABLE', `CKA_ID ${object.ckaId} is taken`, {
        performed: 'no',
        isIdTaken: true,
      });
    let handle: ObjectHandle | undefined;
    try {
      handle = await make();
      const attributes = await this.read(session, handle, isSecret(object.spec) ? 'secret' : 'private');
      const label = this.#isChanged(CKA.LABEL) ? attributes.label : object.label;
      const difference =
        attributeMismatch({ ...object, label }, origin, attributes) ??
        (await this.#storageMismatch(session, handle));
      if (difference !== undefined) {
        const advice = attributes.sensitive ? undefined : this.profile.notSensitiveAdvice;
        throw new AdapterError(
          'KEY_UNUSABLE',
          `the created key differs from the template: ${difference} (${advice ?? DOCTOR_HINT})`,
          {
            performed: 'unknown',
          },
        );
      }
      return attributes;
    } catch (error) {
      await this.#cleanUp(session, object, handle, error);
      throw error;
    }
  }

  #isChanged(type: number): boolean {
    return this.profile.templates?.some((change) => attributeType(change) === type) === true;
  }

  /** A template without these flags leaves them to the module's defaults. */
  async #storageMismatch(session: SessionHandle, key: ObjectHandle): Promise<string | undefined> {
    const [name] = await filterInTurn(
      ['TOKEN', 'PRIVATE'] as const,
      async (one) =>
        this.#isChanged(CKA[one]) && (await this.cryptoki.attribute(session, key, CKA[one]))?.[0] !== 1,
    );
    return name && `CKA_${name} is false, not true`;
  }

  /** Destroys the objects of a new key, and no foreign object that has the same short CKA_ID. */
  async destroyNew(session: SessionHandle, ckaId: string, label: string): Promise<void> {
    const find = async (): Promise<ObjectHandle[]> =>
      filterInTurn(
        await this.cryptoki.findObjects(session, tokenObjectTemplate(ckaId), 8),
        async (one) =>
          !isShortId(ckaId) || (await this.cryptoki.attribute(session, one, CKA.LABEL))?.toString() === label,
      );
    try {
      await this.destroyAll(session, await find());
    } catch (error) {
      // The public key may have gone with the private key.
      if ((await find()).length > 0) throw error;
    }
  }

  async #cleanUp(
    session: SessionHandle,
    { ckaId, label }: NewObject,
    key: ObjectHandle | undefined,
    reason: unknown,
  ): Promise<void> {
    try {
      // A search misses the key if it lost its label or CKA_TOKEN. But tpm2-pkcs11 can return another key's handle.
      if (
        key !== undefined &&
        (await this.cryptoki.optionalAttribute(session, key, CKA.ID))?.toString('hex') === ckaId
      )
        await this.destroyAll(session, [key]);
      await this.destroyNew(session, ckaId, label);
    } catch (cause) {
      const message = `objects with CKA_ID ${ckaId} may be left on the token: ${text(cause)}; original error: ${text(reason)}`;
      throw new AdapterError('INVARIANT_BROKEN', message, { performed: 'unknown', cause });
    }
  }

  /** Probes the length with C_SignInit alone. SoftHSM rejects a key that is shorter than the hash. */
  async #macKeyBytes(key: ObjectHandle, only: TypedHmac | undefined): Promise<32 | 48 | 64 | undefined> {
    for (const { algorithm, bytes } of MAC_LENGTHS) {
      if (only !== undefined && algorithm !== only) continue;
      const session = await this.openSession();
      try {
        await this.cryptoki.signInit(session, signingMechanism(algorithm)!.mechanism, key);
        return bytes;
      } catch (error) {
        if (!(error instanceof CkrError) || error.ckr !== KEY_SIZE_RANGE) throw error;
      } finally {
        await this.cryptoki.closeSession(session);
      }
    }
    return undefined;
  }

  async inSession<T>(use: (session: SessionHandle) => Promise<T>): Promise<T> {
    return await this.translated(async () => {
      const session = await this.openSession('read-write');
      let result: T;
      try {
        result = await use(session);
      } catch (thrown) {
        const error = (await this.asRefusal(session, thrown)) ?? thrown;
        try {
          await this.cryptoki.closeSession(session);
        } catch (cause) {
          // Prefer the original error. Closing fails only if the token is gone.
          throw error instanceof Error ? error : cause;
        }
        throw error;
      }
      await this.cryptoki.closeSession(session);
      return result;
    });
  }

  /** Modules use the same generic codes for a refusal and for a lost device. A token that still answers has refused. */
  async asRefusal(session: SessionHandle, error: unknown): Promise<AdapterError | undefined> {
    if (!(error instanceof CkrError)) return undefined;
    const refined = this.profile.refinements[error.name];
    if (refined !== undefined && refined !== ckrReason(error.ckr)) return undefined;
    const [, what, hint] = REFUSALS.find(([pattern]) => pattern.test(error.message)) ?? [];
    if (what === undefined) return undefined;
    try {
      await this.cryptoki.requirePresent(session);
    } catch {
      return undefined;
    }
    return new AdapterError(
      'OPERATION_UNSUPPORTED',
      `the token refused ${what} (${error.message}): ${hint}`,
      { performed: 'no', ckr: error.name, cause: error },
    );
  }

  async translated<T>(run: () => Promise<T>): Promise<T> {
    try {
      return await run();
    } catch (error) {
      throw this.#asAdapterError(error);
    }
  }

  #asAdapterError(error: unknown): AdapterError {
    if (error instanceof AdapterError) return error;
    if (error instanceof CkrError) {
      const name = ckrName(error.ckr);
      const known = CREATING_CALL.test(error.message) ? CREATION_FAILURES[name] : undefined;
      // `create` has removed any part of the key, so nothing was performed.
      if (known !== undefined)
        return new AdapterError(known.reason, `${known.cause} (${error.message}): ${known.hint}`, {
          performed: 'no',
          ckr: name,
          cause: error,
        });
      // No existing key is involved here, so CKR_MECHANISM_INVALID means that the module lacks the mechanism.
      const reason =
        error.ckr === MECHANISM_INVALID
          ? 'OPERATION_UNSUPPORTED'
          : (this.profile.refinements[name] ?? ckrReason(error.ckr));
      const performed = ckrPerformed(error.ckr, 'run');
      return new AdapterError(reason, error.message, { performed, ckr: name, cause: error });
    }
    return new AdapterError('INVARIANT_BROKEN', text(error), { performed: 'unknown', cause: error });
  }
}

const CREATING_CALL = /^C_(GenerateKey|UnwrapKey|CreateObject)/;
const REFUSED = {
  reason: 'OPERATION_UNSUPPORTED',
  cause: "the token refused the key's template",
  hint: DOCTOR_HINT,
} as const;
const GENERIC = '(CKR_(FUNCTION_FAILED|GENERAL_ERROR|DEVICE_ERROR|ARGUMENTS_BAD)|0x)';
const REFUSALS = [
  [
    new RegExp(`${CREATING_CALL.source}\\w*: ${GENERIC}`),
    "the key's template, CKA_ID or label, or to store the key",
    `the key was not created; check that the token's user may create keys and that its storage is not full or read-only, then ${DOCTOR_HINT}`,
  ],
  [
    /^C_FindObjectsInit: CKR_(ATTRIBUTE_VALUE_INVALID|ARGUMENTS_BAD)/,
    'the form of the CKA_ID or label',
    `for a new key, ${DOCTOR_HINT}`,
  ],
  [/^C_DestroyObject: CKR_USER_NOT_LOGGED_IN/, 'to destroy the key', 'check that its user may delete keys'],
] as const;
const FULL = {
  reason: 'KEY_UNUSABLE',
  cause: 'the token is full',
  hint: `destroy unused keys, then confirm with ${commandName('doctor')}`,
} as const;
const CREATION_FAILURES: Readonly<Record<string, typeof REFUSED | typeof FULL>> = {
  CKR_ATTRIBUTE_READ_ONLY: REFUSED,
  CKR_ATTRIBUTE_TYPE_INVALID: REFUSED,
  CKR_ATTRIBUTE_VALUE_INVALID: REFUSED,
  CKR_TEMPLATE_INCOMPLETE: REFUSED,
  CKR_TEMPLATE_INCONSISTENT: REFUSED,
  CKR_DEVICE_MEMORY: FULL,
};

export function isTemplateRefusal(error: unknown): error is CkrError {
  return error instanceof CkrError && CREATION_FAILURES[error.name] === REFUSED;
}

function mayBeTemplateRefusal(error: unknown): boolean {
  if (!(error instanceof CkrError)) return false;
  return (
    CREATION_FAILURES[error.name] === REFUSED ||
    ['CKR_CURVE_NOT_SUPPORTED', 'CKR_DOMAIN_PARAMS_INVALID'].includes(error.name) ||
    new RegExp(GENERIC).test(error.name)
  );
}

/** A generation that fails later than this has timed out and may still finish, so it is not repeated. */
const PROMPT_REFUSAL_MS = 2000;
const MECHANISM_INVALID = ckr('CKR_MECHANISM_INVALID');
const KEY_SIZE_RANGE = ckr('CKR_KEY_SIZE_RANGE');
/** Longest first. */
const MAC_LENGTHS = ALGORITHMS.flatMap((algorithm) => {
  const spec = specFor(algorithm, 0);
  return spec.type === 'hmac' ? [{ algorithm, bytes: spec.bytes }] : [];
}).sort((one, other) => other.bytes - one.bytes);
