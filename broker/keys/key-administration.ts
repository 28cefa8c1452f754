/** Creates, imports and binds keys on tokens, and adds them to the catalog after a self-test. */

import {
  isServing,
  type NewObject,
  type ObjectAttributes,
  type TokenAdapter,
} from '../../hsm-adapters/adapter.ts';
import { needsKeyPerToken, specFor } from '../../hsm-adapters/algorithms.ts';
import { profileOf } from '../../hsm-adapters/profiles/token-profile.ts';
import { excessUsages } from '../../hsm-adapters/usages.ts';
import { lastmileLine } from '../base/command-hint.ts';
import { SerialWork } from '../base/serial-work.ts';
import type { Alarm } from '../common/alarms/alarm.ts';
import { remedyMetadata } from '../common/alarms/remedy-text.ts';
import { toOperatorFailure } from '../common/errors/adapter-failure.ts';
import { Failure } from '../common/errors/failure.ts';
import type { Freezes } from '../state/freezes.ts';
import type { KeyChanges } from '../state/tables/rotation-rows.ts';
import {
  afterNarrowing,
  exposesWrappedKeys,
  findExisting,
  modulusBitsOf,
  narrowingHint,
  predictNarrowing,
  publicKeyOf,
  readAttributes,
  refuseAsUnwrappingKey,
  refuseOwned,
} from './existing-object.ts';
import { attributeProblem, kindOf, specText } from './expected-attributes.ts';
import type { EncryptionCounter } from './gcm-limits.ts';
import type { KeyCatalog, KeyVersion, ReplicaRemoval, TokenObject } from './key-catalog.ts';
import { createSelfTestValue } from './key-self-test.ts';
import { isInService } from './key-state.ts';
import { checkLogKeySettings } from './log-key-algorithm.ts';
import {
  type CreateKeyOptions,
  checkImportedNext,
  checkNewKey,
  checkPoolKeyType,
  type ImportKeyOptions,
  type NewKeyContext,
  type NewKeyRequest,
  nextKey,
  refuseRenewalCaImport,
  requireAlgorithmSupport,
  requireRotatable,
  specSatisfies,
  templateVersion,
} from './new-key-request.ts';
import { requireCreatingRole, withNewObject } from './new-object.ts';
import { isLost, type OtherBrokers } from './replicas.ts';
import { createReplicas, type ObjectOnToken, removeObjects } from './replication.ts';
import { refuseSecretCopy } from './secret-copies.ts';
import type { TokenKeys } from './token-keys.ts';
import {
  ableTokens,
  defaultTokens,
  nextHolders,
  singleTokenStep,
  spareTokens,
  type TokenPreferences,
  tokensFor,
} from './tokens-for-key.ts';
import type { UnfinishedObjects } from './unfinished-objects.ts';

/** Keeps new versions off the numbers that only the tokens know. See `UnknownVersions`. */
interface VersionNumbers {
  readonly restore?: { holdLostKey(key: string): Promise<void> } | undefined;
  lookFor(key: string, kind: ReturnType<typeof kindOf>): Promise<void>;
  freeNumber(key: string, lowest: number, imported?: Pick<ObjectAttributes, 'label' | 'ckaId'>): number;
  requireUnusedName(key: string, imported?: Pick<ObjectAttributes, 'label' | 'ckaId'>): void;
}

type AdoptionRequest = NewKeyRequest & Pick<KeyVersion, 'extraUsages'>;

interface Numbering {
  readonly number: number;
  /** The key's newest version when the request was validated, or 0. Absent if the number is given. */
  readonly follows?: number;
}

interface Placement {
  /** Adds the `spareTokens` to the holders, unless they are named. */
  readonly spread?: boolean | undefined;
}

const WRAP_MECHANISMS = ['rsa-oaep-sha1', 'rsa-oaep-sha256', 'aes-kw', 'aes-kwp'] as const;

/**
 * Catalogs a key only after its objects pass read-back and a self-test, so a crash can orphan objects (see
 * `removeLeftovers`) but never a catalog entry. Operations are serialized, so two cannot claim the same name.
 * `recheck` runs just before a version is cataloged or an object is narrowed, and stops that by throwing.
 */
export class KeyAdministration {
  readonly #catalog: KeyCatalog;
  readonly #place: NewKeyContext;
  readonly #keys: TokenKeys;
  readonly #encryptions: EncryptionCounter;
  readonly #onLogKey: () => Promise<void>;
  readonly #shared: OtherBrokers | undefined;
  readonly #unfinished: UnfinishedObjects | undefined;
  readonly #unknown: VersionNumbers | undefined;
  readonly #preferences: TokenPreferences;
  #isSweeping = false;
  readonly #work = new SerialWork();
  /** Throws if the broker may not take in a key that existed before. */
  beforeImport: () => void = () => undefined;

  /** `logKey` names the checkpoint signing key. `onLogKey` is awaited after that key is created or bound. */
  constructor(
    catalog: KeyCatalog,
    keys: TokenKeys,
    encryptions: EncryptionCounter,
    logKey: string,
    onLogKey: () => Promise<void> = async () => undefined,
    shared?: OtherBrokers,
    unfinished?: UnfinishedObjects,
    unknown?: VersionNumbers,
    freezes?: Pick<Freezes, 'isFrozen'>,
  ) {
    this.#catalog = catalog;
    this.#place = {
      catalog,
      logKey,
      isLogKeyLost: () =>
        catalog.versions(logKey).every((one) => !isInService(one.state) || isLost(one, keys)),
    };
    this.#keys = keys;
    this.#encryptions = encryptions;
    this.#onLogKey = onLogKey;
    this.#shared = shared;
    this.#unfinished = unfinished;
    this.#unknown = unknown;
    this.#preferences = {
      isFrozen: ({ name }) => freezes?.isFrozen('token', name) === true,
      peersWith: ({ knownSerial = '' }) => shared?.peersWith(knownSerial) ?? 0,
    };
  }

  /** Removes the objects that interrupted operations left on tokens; `warnings` names the rest. Never rejects. */
  async removeLeftovers(): Promise<void> {
    const unfinished = this.#unfinished;
    if (unfinished?.hasWork !== true) return;
    if (this.#isSweeping) return await this.#work.settled();
    this.#isSweeping = true;
    // Not `#serialize`, which always needs the cluster's database.
    try {
      await this.#work.enqueue(() => unfinished.sweep());
    } finally {
      this.#isSweeping = false;
    }
  }

  alarms(): readonly Alarm[] {
    return this.#unfinished?.alarms() ?? [];
  }

  async create(options: CreateKeyOptions, recheck?: () => void): Promise<KeyVersion> {
    await this.#lookForVersions(options.key, options);
    return this.#serialize(() => this.#finishCreation(this.#create(options, recheck)), options.key);
  }

  async importKey(options: ImportKeyOptions, recheck?: () => void): Promise<KeyVersion> {
    await this.#lookForVersions(options.key, options.isNext === true ? undefined : options);
    return this.#serialize(() => {
      this.#shared?.requireNoneAbsent();
      const imported = this.#importKey(options, recheck);
      return options.isNext === true ? imported : this.#finishCreation(imported);
    }, options.key);
  }

  /**
   * Returns the changes that importing with `narrow` would make. Only reads the object.
   *
   * @throws Failure if the import would be refused, short of its self-test
   */
  previewNarrowing(options: ImportKeyOptions): Promise<readonly string[]> {
    return this.#serialize(async () => {
      const { token, request, given } = this.#checkImport({ ...options, narrow: true });
      const { source } = options;
      if ('blob' in source) throw new Error('#checkImport rejects narrowing a wrapped key');
      const found = await findExisting(token, request, source, given, {}).catch((error) => {
        throw toOperatorFailure(error);
      });
      this.#checkNarrowing(options, request, { token, attributes: found });
      return predictNarrowing(token, found, request.purpose);
    });
  }

  /** Returns the attributes of an object that is not in the catalog. */
  readObject(token: TokenAdapter, query: Parameters<typeof readAttributes>[1]): Promise<ObjectAttributes> {
    return this.#serialize(() => readAttributes(token, query)).catch((error) => {
      throw toOperatorFailure(error);
    });
  }

  /** Catalogs existing objects under a free number, in a state that never leads to `active`. See `planAdoption`. */
  adoptUnknown(
    request: NewKeyRequest & { readonly number: number },
    replicas: readonly ObjectOnToken[],
    state: 'deactivated' | 'suspended' | 'compromised',
    recheck?: () => void,
  ): Promise<KeyVersion> {
    return this.#serialize(async () => {
      this.#shared?.requireNoneAbsent();
      this.beforeImport();
      const { name, number, purpose } = request;
      if (this.#catalog.find(name, number) !== undefined) {
        throw new Failure('CONFLICT', `${name}#${number} exists already`, { because: 'key-state' });
      }
      if (this.#catalog.versions(name).some((version) => version.purpose !== purpose)) {
        throw new Failure('CONFLICT', `the other versions of ${name} do not ${purpose}`, {
          because: 'key-state',
        });
      }
      for (const { token, attributes } of replicas) refuseOwned(this.#catalog, token, attributes);
      await this.#unknown?.restore?.holdLostKey(name);
      return this.#adopt(request, replicas, 'adopted', state, recheck).catch((error) => {
        throw toOperatorFailure(error);
      });
    });
  }

  /** Creates a `pre-activation` version. Empty `tokens` keep the current ones. See `checkNext`. */
  async prepareNext(
    name: string,
    tokens: readonly string[],
    changes: Omit<KeyChanges, 'tokens'> = {},
    recheck?: () => void,
  ): Promise<KeyVersion> {
    await this.#lookForVersions(name);
    return this.#serialize(async () => {
      const { next, holders } = this.checkNext(name, { ...changes, tokens });
      return this.#generate(next, holders, 'pre-activation', recheck);
    });
  }

  /**
   * Dry-runs `prepareNext`. @throws Failure REQUEST_INVALID for an unknown key; CONFLICT if a next version exists or a
   * token is gone; TOKEN_UNREACHABLE; OPERATION_UNSUPPORTED if a token no longer supports the algorithm
   */
  checkNext(
    name: string,
    changes: KeyChanges = {},
    { spread }: Placement = {},
  ): { readonly next: NewKeyRequest; readonly holders: readonly TokenAdapter[] } {
    const { tokens = [] } = changes;
    const newest = requireRotatable(this.#catalog, name, changes);
    const next = nextKey(newest, changes);
    const usual = (): readonly string[] => nextHolders(newest, next, this.#keys, this.#preferences);
    const holders = tokensFor(name, this.#keys, tokens, usual);
    requireAlgorithmSupport(next, holders);
    if (spread !== true || tokens.length > 0) return { next, holders };
    return { next, holders: [...holders, ...spareTokens(next, holders, this.#keys)] };
  }

  /** An empty `algorithm` keeps that of the active version. */
  checkNextLogKey(token: string, algorithm = ''): readonly [NewKeyRequest, readonly TokenAdapter[]] {
    const newest = templateVersion(this.#catalog.versions(this.#place.logKey));
    if (newest === undefined) throw new Error('the log has no key to rotate');
    const next = nextKey(newest, algorithm === '' ? {} : { algorithm });
    checkLogKeySettings(next);
    const tokens = tokensFor(next.name, this.#keys, [token]);
    requireAlgorithmSupport(next, tokens);
    requireCreatingRole(tokens);
    // The next log key cannot be imported, so this rotation would stay blocked.
    if (profileOf(tokens[0]!)?.makes.includes(next.spec.type) === false) {
      const command = lastmileLine`audit rotate-key --token TOKEN --algorithm ${next.algorithms} --reason '…'`;
      throw new Failure(
        'OPERATION_UNSUPPORTED',
        `token ${token} cannot generate the next log key: name another token`,
        { because: 'token-unsupported', metadata: remedyMetadata([{ command }]) },
      );
    }
    return [next, tokens];
  }

  /** Only log key rotation may call this, because it also signs a key list for the new version. */
  async prepareNextLogKey(token: string, algorithm = ''): Promise<KeyVersion> {
    await this.#lookForVersions(this.#place.logKey);
    return this.#serialize(() => this.#generate(...this.checkNextLogKey(token, algorithm), 'pre-activation'));
  }

  /** Call it outside `#serialize`, so that a slow search delays no other key. */
  async #lookForVersions(name: string, newKey?: CreateKeyOptions | ImportKeyOptions): Promise<void> {
    if (this.#unknown === undefined) return;
    const like = this.#catalog.versions(name).at(-1) ?? (newKey && checkNewKey(this.#place, newKey, 2048));
    if (like !== undefined) await this.#unknown.lookFor(name, kindOf(like));
  }

  /** Skips the numbers of the unknown versions that `#lookForVersions` found. */
  async #nextNumber(name: string, imported?: ObjectAttributes): Promise<Numbering> {
    this.#unknown?.requireUnusedName(name, imported);
    const follows = this.#catalog.versions(name).at(-1)?.version ?? 0;
    const lowest = await this.#catalog.nextNumber(name);
    return { follows, number: this.#unknown?.freeNumber(name, lowest, imported) ?? lowest };
  }

  /** Marks earlier in-service versions as destroyed and, for the log key, switches the log's signer. */
  async #finishCreation(making: Promise<KeyVersion>): Promise<KeyVersion> {
    const version = await making;
    await this.#catalog.destroyEarlier(version);
    if (version.name === this.#place.logKey) await this.#onLogKey();
    return version;
  }

  /** Empty `names` means all keys. @throws Failure REQUEST_INVALID if the token is configured or lacks a named key */
  takeOff(tokenSerial: string, names: readonly string[]): Promise<ReplicaRemoval> {
    return this.#serialize(async () => {
      const holder = this.#keys.tokenOf(tokenSerial);
      if (holder !== undefined)
        throw new Failure(
          'REQUEST_INVALID',
          `token ${holder.name} has that serial, so it is not gone; remove it from lastmile.yaml, or accept its replacement`,
        );
      for (const name of names) {
        const isThere = this.#catalog
          .versions(name)
          .some(({ objects }) => objects.some((object) => object.tokenSerial === tokenSerial));
        if (!isThere)
          throw new Failure(
            'REQUEST_INVALID',
            `key ${JSON.stringify(name.slice(0, 128))} has no replica on a token with that serial`,
          );
      }
      await this.#shared?.requireGone(tokenSerial);
      const outcome = await this.#catalog.takeOff(tokenSerial, names);
      if (outcome.taken.length + outcome.kept.length === 0)
        throw new Failure('REQUEST_INVALID', 'no key has a replica on a token with that serial');
      return outcome;
    });
  }

  /** `newKey` names the key being created or imported, if any. */
  #serialize<T>(work: () => Promise<T>, newKey?: string): Promise<T> {
    const shared = this.#shared;
    return this.#work.enqueue(async () => {
      if (shared === undefined) return work();
      // Catch up first, to avoid generating an object that the catalog already has or cannot record.
      await shared.catchUp();
      if (newKey === this.#place.logKey && this.#place.isLogKeyLost?.()) await shared.requireLost(newKey);
      return work();
    });
  }

  async #create(options: CreateKeyOptions, recheck?: () => void): Promise<KeyVersion> {
    const request = checkNewKey(this.#place, options, options.modulusBits === 0 ? 2048 : options.modulusBits);
    checkPoolKeyType(request);
    const usual = (): readonly string[] => defaultTokens(request, this.#keys, this.#preferences);
    const tokens =
      request.name === this.#place.logKey
        ? [this.#logKeyToken(request, options.tokens)]
        : tokensFor(request.name, this.#keys, options.tokens, usual);
    requireAlgorithmSupport(request, tokens);
    return this.#generate(request, tokens, 'active', recheck);
  }

  async #generate(
    request: NewKeyRequest,
    tokens: readonly TokenAdapter[],
    state: 'active' | 'pre-activation',
    recheck?: () => void,
  ): Promise<KeyVersion> {
    this.#shared?.requireNoneAbsent();
    // Do not await after validation: a version that a peer adds meanwhile must cause a conflict, not be skipped.
    const numbered = { ...request, ...(await this.#nextNumber(request.name)) };
    return withNewObject(numbered, tokens, this.#catalog, (named) =>
      this.#generateAs(named, numbered, tokens, state, recheck),
    );
  }

  async #generateAs(
    named: NewObject,
    request: NewKeyRequest & Numbering,
    tokens: readonly TokenAdapter[],
    state: 'active' | 'pre-activation',
    recheck?: () => void,
  ): Promise<KeyVersion> {
    await this.#unfinished?.begin(request.name, request.number, named, tokens);
    const made: TokenAdapter[] = [];
    const isReplicated = tokens.length > 1 && !needsKeyPerToken(request.spec);
    let isMade = false;
    try {
      const objects = await createReplicas(named, tokens, made);
      isMade = true;
      const version = await this.#adopt(
        request,
        objects,
        isReplicated ? 'replicated' : 'created',
        state,
        recheck,
      );
      await this.#unfinished?.end(named);
      return version;
    } catch (error) {
      if (!mayBeInCatalog(error)) await this.#abandon(named, made);
      const writing = isMade ? undefined : made.at(-1);
      const failure = toOperatorFailure(error, writing);
      if (writing === undefined || failure.reason !== 'OPERATION_UNSUPPORTED') throw failure;
      throw new Failure(failure.reason, `token ${writing.name}: ${failure.message}`, {
        performed: failure.performed,
        metadata: remedyMetadata(isReplicated ? [singleTokenStep(request, state)] : []),
        cause: error,
      });
    }
  }

  /** `removeLeftovers` deletes the object from the tokens that fail now. */
  async #abandon(object: NewObject, tokens: readonly TokenAdapter[]): Promise<void> {
    await this.#unfinished?.abandon(object);
    // An operator may have imported it at a peer, while the creation waited for another token.
    const isImported = ({ knownSerial = '' }: TokenAdapter): boolean =>
      this.#shared?.claims.purposeOf({ ...object, serial: knownSerial }) === 'import';
    if (!tokens.some(isImported)) await removeObjects(object, tokens);
  }

  /** Runs every check that needs no token call. */
  #checkImport(options: ImportKeyOptions): {
    readonly token: TokenAdapter;
    readonly request: NewKeyRequest;
    readonly given: Uint8Array | undefined;
  } {
    const { source } = options;
    refuseRenewalCaImport(options.key, this.#place.logKey);
    const check = options.isNext === true ? checkImportedNext : checkNewKey;
    const [token] = tokensFor(options.key, this.#keys, [options.token]) as [TokenAdapter];
    const { publicKeyPem = '' } = source;
    const given = publicKeyPem === '' ? undefined : publicKeyOf(publicKeyPem);
    // Validate before calling the token. Unwrapping needs the RSA size; that of an existing object is read later.
    const bits = 'blob' in source && given !== undefined ? modulusBitsOf(given) : undefined;
    const request = check(this.#place, options, bits ?? 2048);
    if (request.name === this.#place.logKey && 'blob' in source)
      throw new Failure(
        'REQUEST_INVALID',
        `${request.name} must be generated on a token: anyone who held it outside one could sign a forged log`,
      );
    const isSecretKey = kindOf(request) === 'secret';
    if (given !== undefined && isSecretKey)
      throw new Failure(
        'REQUEST_INVALID',
        `a public key is given, and ${request.algorithms[0]} keys have none`,
      );
    if ('blob' in source && options.narrow === true)
      throw new Failure(
        'REQUEST_INVALID',
        'narrow applies only to existing objects: an unwrapped key gets only the usages that it needs',
      );
    if (options.asIs === true && ('blob' in source || options.narrow === true))
      throw new Failure(
        'REQUEST_INVALID',
        'as_is leaves an existing object unchanged: it cannot be combined with narrow or a wrapped key',
      );
    if ('blob' in source) refuseAsUnwrappingKey(this.#catalog, token, source.unwrappingKeyId);
    return { token, request, given };
  }

  /** Validates the request again with the object's real type and size, and adds the usages that `asIs` accepts. */
  #requestFor(options: ImportKeyOptions, attributes: ObjectAttributes): AdoptionRequest {
    const check = options.isNext === true ? checkImportedNext : checkNewKey;
    const bits = attributes.spec.type === 'rsa' ? attributes.spec.modulusBits : 2048;
    const exact = { ...check(this.#place, options, bits), spec: attributes.spec };
    if (!exact.algorithms.every((algorithm) => specSatisfies(attributes.spec, specFor(algorithm, bits))))
      throw new Failure(
        'REQUEST_INVALID',
        `the object is ${specText(attributes.spec)}: ${exact.algorithms.join(', ')} does not fit it`,
      );
    const extraUsages = excessUsages(attributes, exact.purpose);
    if (options.asIs !== true || extraUsages.length === 0) return exact;
    if (exact.name === this.#place.logKey) {
      throw new Failure(
        'KEY_UNUSABLE',
        `the object may also ${extraUsages.join(', ')}, and ${exact.name} must only sign: create a new key, or import one without those usages`,
        { because: 'object-unsuitable' },
      );
    }
    if (exposesWrappedKeys(attributes, exact.purpose)) {
      throw new Failure(
        'KEY_UNUSABLE',
        `the object may also wrap or unwrap, so workloads could decrypt the keys that were wrapped for it${narrowingHint('bound', attributes, exact.purpose)}`,
        { because: 'object-unsuitable' },
      );
    }
    return { ...exact, extraUsages };
  }

  /** Runs the import's checks on the attributes that the object would have after narrowing. */
  #checkNarrowing(options: ImportKeyOptions, { purpose }: NewKeyRequest, found: ObjectOnToken): void {
    const attributes = afterNarrowing(this.#catalog, found.token, found.attributes, purpose);
    this.#checkAttributes(this.#requestFor(options, attributes), { ...found, attributes }, 'bound');
  }

  async #importKey(options: ImportKeyOptions, recheck?: () => void): Promise<KeyVersion> {
    const { source } = options;
    const { token, request, given } = this.#checkImport(options);
    this.beforeImport();
    let unwrapped: NewObject | undefined;
    try {
      let attributes: ObjectAttributes;
      if ('blob' in source) {
        const mechanism = WRAP_MECHANISMS.find((candidate) => candidate === source.mechanism);
        if (mechanism === undefined)
          throw new Failure('REQUEST_INVALID', `mechanism must be one of ${WRAP_MECHANISMS.join(', ')}`);
        const { number } = await this.#nextNumber(request.name);
        [attributes, unwrapped] = await withNewObject(
          { ...request, number },
          [token],
          this.#catalog,
          async (object) => {
            await this.#unfinished?.begin(request.name, number, object, [token]);
            const { blob, unwrappingKeyId } = source;
            const wrapped = { object, blob, unwrappingKeyId, mechanism, publicKey: given };
            try {
              return [await token.administration.importWrapped(wrapped), object] as const;
            } catch (error) {
              await this.#unfinished?.abandon(object);
              throw error;
            }
          },
        );
      } else {
        attributes = await findExisting(token, request, source, given, options, (found) => {
          recheck?.();
          this.#unknown?.requireUnusedName(request.name, found);
          this.#checkNarrowing(options, request, { token, attributes: found });
        });
      }
      refuseOwned(this.#catalog, token, attributes);
      const exact = this.#requestFor(options, attributes);
      if (exact.extraUsages !== undefined) options.onFound?.({ extraUsages: [...exact.extraUsages] });
      const provenance = 'blob' in source ? 'imported' : 'bound';
      const state = options.isNext === true ? 'pre-activation' : 'active';
      const numbering = await this.#nextNumber(request.name, attributes);
      const version = await this.#adopt(
        { ...exact, ...numbering },
        [{ token, attributes }],
        provenance,
        state,
        recheck,
      );
      if (unwrapped !== undefined) await this.#unfinished?.end(unwrapped);
      return version;
    } catch (error) {
      if (unwrapped !== undefined && !mayBeInCatalog(error)) await this.#abandon(unwrapped, [token]);
      throw toOperatorFailure(error);
    }
  }

  #checkAttributes(request: AdoptionRequest, { token, attributes }: ObjectOnToken, provenance: string): void {
    // The log key must never have left its token, even if another tool created it. Otherwise its creator could forge
    // the log.
    const asIfFrom = request.name === this.#place.logKey ? 'created' : provenance;
    const difference = attributeProblem({ ...request, provenance: asIfFrom }, attributes);
    if (difference === undefined) return;
    const isUnreadable = attributes.sensitive && !attributes.extractable;
    // Once the extra usages are accepted, narrowing helps only a readable key.
    const hint =
      request.extraUsages !== undefined && isUnreadable
        ? ''
        : narrowingHint(provenance, attributes, request.purpose);
    throw new Failure('KEY_UNUSABLE', `${token.name}: ${difference}${hint}`, {
      because: 'object-unsuitable',
    });
  }

  async #adopt(
    { number, follows, ...request }: AdoptionRequest & Numbering,
    madeInTurn: readonly ObjectOnToken[],
    provenance: string,
    state: KeyVersion['state'],
    recheck?: () => void,
  ): Promise<KeyVersion> {
    // Sort in the order that the store returns, so that the order of published keys survives a restart.
    const made = madeInTurn.toSorted((a, b) => (a.token.info!.serial < b.token.info!.serial ? -1 : 1));
    const identity = { name: request.name, version: number };
    // Check the attributes of every object before using any of them.
    for (const one of made) this.#checkAttributes(request, one, provenance);
    if (provenance === 'bound' || provenance === 'adopted') await this.#claimExisting(made);
    const objects: TokenObject[] = [];
    for (const { token, attributes } of made) {
      // Only their labels say that adopted objects are one key. With one reference value, the self-tests prove it.
      const sharedProof = provenance === 'adopted' ? objects[0]?.proof : undefined;
      objects.push({
        tokenSerial: token.info!.serial,
        ckaId: attributes.ckaId,
        publicKey: attributes.publicKey,
        proof:
          sharedProof ??
          (await createSelfTestValue({ ...request, ...identity }, token, attributes, this.#encryptions)),
      });
    }
    const createdAt = new Date().toISOString();
    const version: KeyVersion = {
      ...identity,
      id: `${request.name}#${number}`,
      purpose: request.purpose,
      algorithms: request.algorithms,
      spec: request.spec,
      state,
      stateSince: createdAt,
      compromisedAt: state === 'compromised' ? createdAt : '',
      createdAt,
      provenance,
      verify: request.verify,
      // The key's earlier encryption count is unknown, so it may have reached the AES-GCM limit.
      decryptOnly: request.spec.type === 'aes' && ['bound', 'imported', 'adopted'].includes(provenance),
      rawSigning: request.rawSigning,
      ...(request.extraUsages === undefined ? {} : { extraUsages: request.extraUsages }),
      madeWith: objects.length,
      objects,
      takenOff: [],
    };
    try {
      return await this.#store(version, follows, recheck);
    } catch (error) {
      if (!mayBeInCatalog(error)) await this.#keys.withdraw(version);
      throw error;
    }
  }

  async #claimExisting(objects: readonly ObjectOnToken[]): Promise<void> {
    for (const found of objects) await refuseSecretCopy(this.#catalog, found, this.#encryptions);
    for (const { token, attributes } of objects) {
      const serial = token.info?.serial;
      if (serial === undefined) throw new Error(`token ${token.name} has no serial`);
      await this.#shared?.claims.claimForImport({ serial, ckaId: attributes.ckaId, label: attributes.label });
    }
  }

  async #store(
    version: KeyVersion,
    follows: Numbering['follows'],
    recheck?: () => void,
  ): Promise<KeyVersion> {
    if (this.#shared !== undefined) return await this.#shared.adopt(version, follows, recheck);
    try {
      await this.#keys.adopt(version);
      recheck?.();
      await this.#catalog.add(version);
    } catch (error) {
      this.#keys.forget(version);
      throw error;
    }
    await this.#keys.bindIfMissing(version);
    return version;
  }

  /** The log key has one token, even with ES256: replication wraps a key, and this one must never leave its token. */
  #logKeyToken(request: NewKeyRequest, names: readonly string[]): TokenAdapter {
    if (names.length > 1)
      throw new Failure(
        'REQUEST_INVALID',
        `${this.#place.logKey} identifies the log, so it must be one key on one token; name one`,
      );
    const [token] = tokensFor(request.name, this.#keys, names, () => {
      const able = ableTokens(request, this.#keys);
      return (able.some(isServing) ? able.filter(isServing) : able).slice(0, 1).map(({ name }) => name);
    });
    return token!;
  }
}

/** True if the cluster database's response was lost, so the objects may belong to a key that is in use. */
function mayBeInCatalog(error: unknown): boolean {
  return error instanceof Failure && error.reason === 'STATE_UNAVAILABLE' && error.performed === 'unknown';
}
