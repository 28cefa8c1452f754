/** Gets one client's data keys for `seal` and `open`, from the broker or from the cache. */

import { randomUUID } from 'node:crypto';
import type { EncryptionContext } from '../base/context-limits.ts';
import { type DataKeyCache, type FetchedKey, joined } from './envelope/data-key-cache.ts';
import { DATA_KEY_BYTES, isAesV3, wrappingAssociatedData } from './envelope/envelope.ts';
import { withFormatHint } from './envelope/format-hint.ts';
import { isGuessLimited } from './envelope/guess-limit.ts';
import { ENVELOPE_OPERATIONS } from './envelope/operations.ts';
import type { ReaderSettings, SaltedVersion } from './envelope/settings.ts';
import { DECRYPT, GENERATE_DATA_KEY, LIST_KEYS, RE_ENCRYPT, RECOVER } from './key-use-methods.ts';
import { clientClosed } from './transport/connection.ts';
import { LastmileError } from './transport/errors.ts';
import { type CallContext, cancelled } from './transport/retry.ts';
import type { CallOptions, Transport } from './transport/transport.ts';

/** What the broker's rules see of a data key. */
export interface KeyScope {
  readonly key: string;
  readonly encryptionContext: EncryptionContext;
}

type Fetch = (isShared: boolean, options: CallOptions) => Promise<FetchedKey>;

interface ReEncryption extends KeyScope {
  readonly ciphertext: Uint8Array;
  readonly associatedData: Uint8Array;
  readonly dataKey: boolean;
}

/** Each method returns a key that the caller wipes. */
export class DataKeys {
  readonly settings: ReaderSettings;
  readonly #transport: Transport;
  readonly #cache: DataKeyCache | undefined;
  readonly #ownsCache: boolean;
  /** Delegated clients share the cache's capacity, and this prefix keeps their keys apart. */
  readonly #prefix = randomUUID();
  /** The newest envelope version that each key supported when it was looked up. */
  readonly #newest: Map<string, SaltedVersion>;
  readonly #runningLookUps = new Map<string, Promise<SaltedVersion>>();
  #isClosed = false;

  constructor(
    transport: Transport,
    cache: DataKeyCache | undefined,
    settings: ReaderSettings = {},
    parent?: DataKeys,
  ) {
    this.settings = settings;
    this.#transport = transport;
    this.#cache = cache;
    this.#ownsCache = parent === undefined;
    this.#newest = parent === undefined ? new Map() : parent.#newest;
  }

  forSubject(transport: Transport): DataKeys {
    return new DataKeys(transport, this.#cache, this.settings, this);
  }

  /** Returns a data key, and the envelope version for which it is wrapped. */
  generate(scope: KeyScope, options: CallOptions): Promise<FetchedKey> {
    return this.#cached('seal', scope, options, (shared, call) =>
      this.#transport.asOneCall(call, (admitted) => this.#generateNewest(scope, shared, admitted)),
    );
  }

  /** Looks the key's type up first, because the broker would audit a label for an RSA key as a refusal. */
  async #generateNewest(scope: KeyScope, shared: boolean, options: CallOptions): Promise<FetchedKey> {
    const call = this.#underOneDeadline(options);
    const expected = this.#newest.get(scope.key) ?? (await this.#sharedLookUp(scope.key, call));
    try {
      return await this.#generateFor(expected, scope, shared, call());
    } catch (error) {
      // An imported key version can have another type than the one before it.
      if (!mayBeOtherKeyType(error)) throw error;
      const current = await this.#lookUpNewest(scope.key, call());
      if (current === expected) throw error;
      return await this.#generateFor(current, scope, shared, call());
    }
  }

  /** Concurrent first calls share one listing, because the broker throttles listings. */
  async #sharedLookUp(name: string, call: () => CallOptions): Promise<SaltedVersion> {
    const running = this.#runningLookUps.get(name);
    if (running === undefined) {
      const own = this.#lookUpNewest(name, call()).finally(() => this.#runningLookUps.delete(name));
      this.#runningLookUps.set(name, own);
      return await own;
    }
    const shared = await joined(running, this.#transport.callContext(call()));
    return shared ?? (await this.#sharedLookUp(name, call));
  }

  /** Returns a source of options for the requests of one call. */
  #underOneDeadline(options: CallOptions): () => CallOptions {
    const context = this.#transport.callContext(options);
    return () => withTimeLeft(options, context);
  }

  async #lookUpNewest(name: string, options: CallOptions): Promise<SaltedVersion> {
    const { waitForApproval: _wait, emergency: _emergency, ...call } = options;
    const { keys } = await this.#transport.unary(LIST_KEYS, { keys: [name] }, call);
    const listed = keys.find(({ key }) => key === name);
    // The request for the data key reports why the key is missing.
    if (listed === undefined) return 4;
    const newest = listed.algorithms.includes('RSA-OAEP-256') ? 3 : 4;
    this.#newest.set(name, newest);
    return newest;
  }

  async #generateFor(
    envelopeVersion: SaltedVersion,
    scope: KeyScope,
    shared: boolean,
    options: CallOptions,
  ): Promise<FetchedKey> {
    const associatedData = wrappingAssociatedData(envelopeVersion);
    const request = { ...scope, length: DATA_KEY_BYTES, associatedData, shared };
    const response = await this.#transport
      .unary(GENERATE_DATA_KEY, request, options)
      .catch(explainDenial('seal'));
    const { plaintext, wrapped, version } = response;
    const problem = problemWith(envelopeVersion, response);
    if (problem !== undefined) {
      plaintext.fill(0);
      throw problem;
    }
    return { plaintext, wrapped, version, envelopeVersion, isShared: shared && response.cacheable };
  }

  /**
   * Unwraps a data key that envelopes may share. The keys of `generate` are not used for this, because the permission to
   * encrypt is not one to decrypt.
   */
  unwrap(
    scope: KeyScope,
    envelopeVersion: SaltedVersion,
    wrapped: Buffer,
    options: CallOptions,
  ): Promise<FetchedKey> {
    // Only the broker checks the label, so a key that it unwrapped for one version must not open another.
    const use = `open ${envelopeVersion} ${wrapped.toString('base64')}`;
    return this.#cached(use, scope, options, async (isShared, call) => {
      const label = wrappingAssociatedData(envelopeVersion);
      const { plaintext, version, cacheable } = await this.decrypt(scope, wrapped, label, call);
      return {
        plaintext,
        wrapped: new Uint8Array(),
        version,
        envelopeVersion,
        isShared: isShared && cacheable && plaintext.length === DATA_KEY_BYTES,
      };
    });
  }

  /** Decrypts at the broker, and caches nothing. */
  decrypt(
    scope: KeyScope,
    ciphertext: Uint8Array,
    associatedData: Uint8Array,
    options: CallOptions,
  ): Promise<{ readonly plaintext: Uint8Array; readonly version: number; readonly cacheable: boolean }> {
    const method = isGuessLimited(ciphertext) ? RECOVER : DECRYPT;
    const response = this.#transport.unary(method, { ...scope, ciphertext, associatedData }, options);
    return withFormatHint(response, ciphertext).catch(explainDenial('open'));
  }

  reEncrypt(
    request: ReEncryption,
    options: CallOptions,
  ): Promise<{ readonly ciphertext: Uint8Array; readonly version: number }> {
    const { ciphertext } = request;
    const method = { ...RE_ENCRYPT, chargesRetries: isGuessLimited(ciphertext) };
    const response = this.#transport.unary(method, request, options);
    return withFormatHint(response, ciphertext).catch(explainDenial('rewrap'));
  }

  close(): void {
    this.#isClosed = true;
    if (this.#ownsCache) this.#cache?.close();
    else this.#cache?.forget(this.#prefix);
  }

  async #cached(use: string, scope: KeyScope, options: CallOptions, fetch: Fetch): Promise<FetchedKey> {
    if (this.#isClosed) throw clientClosed();
    if (options.signal?.aborted) throw cancelled(options.signal, 'no');
    const cache = this.#cache;
    if (cache === undefined || options.waitForApproval || options.emergency) {
      return await fetch(false, options);
    }
    const pairs = Object.entries(scope.encryptionContext).sort(([a], [b]) => (a < b ? -1 : 1));
    // Rules can require a request context, so a call with another one must not inherit the decision.
    const id = this.#prefix + JSON.stringify([use, scope.key, pairs, this.#transport.contextField(options)]);
    const context = this.#transport.callContext(options);
    return await cache.get(id, context, (isShared) =>
      fetch(isShared && !this.#isClosed, withTimeLeft(options, context)),
    );
  }
}

/** Returns a rejection handler. Its hint is the same for every denial, so it reveals nothing of the policy or the key. */
function explainDenial(call: keyof typeof ENVELOPE_OPERATIONS): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof LastmileError) || error.reason !== 'POLICY_DENIED') throw error;
    const hint = `\`${call}\` needs the operation ${ENVELOPE_OPERATIONS[call]}`;
    throw new LastmileError(error.reason, `${error.message}; ${hint}`, error);
  };
}

function withTimeLeft(options: CallOptions, { deadlineAt }: CallContext): CallOptions {
  return { ...options, deadlineMs: deadlineAt - performance.now() };
}

/** The broker refuses a label for an RSA key with REQUEST_INVALID, and `#generateFor` an AES key without one. */
function mayBeOtherKeyType(error: unknown): boolean {
  return error instanceof LastmileError && ['REQUEST_INVALID', 'KEY_UNUSABLE'].includes(error.reason);
}

function problemWith(
  envelopeVersion: SaltedVersion,
  { plaintext, wrapped }: Pick<FetchedKey, 'plaintext' | 'wrapped'>,
): LastmileError | undefined {
  if (isGuessLimited(wrapped)) {
    const text =
      'the key has `maxDecryptions`, and an envelope would allow unlimited guesses: use `escrow` or `encrypt`';
    return new LastmileError('KEY_UNUSABLE', text, { code: 'FAILED_PRECONDITION', performed: 'yes' });
  }
  if (plaintext.length !== DATA_KEY_BYTES || wrapped.length === 0) {
    const text = 'the response has no data key of 32 bytes';
    return new LastmileError('PROTOCOL_MISMATCH', text, { code: 'INTERNAL', performed: 'yes' });
  }
  if (!isAesV3(envelopeVersion, wrapped)) return undefined;
  const text = 'the key changed from RSA to AES during the call: seal the value again';
  return new LastmileError('KEY_UNUSABLE', text, { code: 'FAILED_PRECONDITION', performed: 'yes' });
}
