/** Implements encryption, decryption, re-encryption and data keys. */

import { hash as digestNow } from 'node:crypto';
import {
  AdapterError,
  DeviceRefusal,
  MessageTooLong,
  mayMeanOverload,
  type OperationContext,
  withPerformed,
} from '../../../hsm-adapters/adapter.ts';
import type { DigestedContent } from '../../audit/entry/entry.ts';
import type { EncryptionContext } from '../../base/context-limits.ts';
import { toFailure } from '../../common/errors/adapter-failure.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { encryptForPublicKey, sha256Text } from '../../keys/algorithms.ts';
import { associatedDataFor, ciphertextHeader, joinCiphertext, TAG_BYTES } from '../../keys/ciphertext.ts';
import { type EncryptionCounter, RecentIvs } from '../../keys/gcm-limits.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import { type Guess, type GuessCounter, withAttemptsLeft } from '../enforcement/guess-counter.ts';
import type { GuardedToken } from '../guarded-token.ts';
import type { Call } from '../idempotency/call.ts';
import { permitReEncryption } from '../key-checks.ts';
import { associatedDataProblem, MAX_PLAINTEXT_BYTES } from '../request-validation.ts';
import { roundTripFinding } from '../round-trip.ts';
import type { OperationParts } from '../steps/operation.ts';
import {
  type CompletedUse,
  type KeyPermitted,
  type NewCiphertext,
  Refused,
  type TokenOperation,
  type TokenWork,
} from '../use.ts';
import {
  type DecryptRequest,
  modulusBytes,
  type PermittedCiphertext,
  readCiphertext,
  withContext,
} from './read-ciphertext.ts';

const EMPTY = new Uint8Array();
/** Two SHA-256 digests and two bytes (RFC 8017, section 7.1.1). */
const OAEP_OVERHEAD_BYTES = 66;

interface EncryptRequest {
  readonly key: string;
  /** 0 selects the newest active version. */
  readonly version: number;
  readonly algorithm: string;
  readonly plaintext: Uint8Array;
  readonly associatedData: Uint8Array;
  readonly encryptionContext?: EncryptionContext;
}

interface DataKeyRequest {
  readonly key: string;
  readonly version: number;
  /** In bytes. 0 means 32. */
  readonly length: number;
  readonly associatedData: Uint8Array;
  readonly encryptionContext?: EncryptionContext;
  /** True if the data key will protect several values. */
  readonly shared?: boolean;
}

interface GeneratedDataKey extends CompletedUse {
  readonly plaintext: Uint8Array;
  readonly wrapped: Uint8Array;
  /** True if the request asked to share the key, and may. */
  readonly cacheable: boolean;
}

interface Encrypted {
  readonly plaintext: Uint8Array;
  readonly ciphertext: Uint8Array;
  /** Set if the result is wrong. The result is then withheld and the token is quarantined. */
  readonly finding: string | undefined;
  readonly unchecked?: NewCiphertext;
}

/**
 * Every new ciphertext is decrypted before its release: one of RSA here, and one of AES by `steps/confirm-ciphertext.ts`.
 * Counts each use of an AES-GCM key before calling the token, and quarantines a token that repeats an IV.
 */
export class Encryption {
  readonly #parts: OperationParts;
  readonly #encryptions: EncryptionCounter;
  readonly #guesses: GuessCounter;
  readonly #ivs = new RecentIvs();

  constructor(parts: OperationParts, encryptions: EncryptionCounter, guesses: GuessCounter) {
    this.#parts = parts;
    this.#encryptions = encryptions;
    this.#guesses = guesses;
  }

  encrypt(
    caller: Caller,
    call: Call,
    request: EncryptRequest,
  ): Promise<CompletedUse & { readonly ciphertext: Uint8Array }> {
    const { plaintext, associatedData } = request;
    const bytes = plaintext.length;
    return this.#parts.useKey(caller, call, {
      intent: withContext(call, request, { operation: 'encrypt', request, content: 'plaintext', bytes }),
      problem: () => {
        if (bytes <= MAX_PLAINTEXT_BYTES) return associatedDataProblem(associatedData);
        return 'plaintext is over 64 KiB: use GenerateDataKey and encrypt with that locally (the command line does)';
      },
      plan: (permitted) =>
        this.#plan(permitted, { kind: 'plaintext', bytes }, () => plaintext, associatedData),
      outcome: ({ ciphertext }) => ({ result: { ciphertext }, output: describeCiphertext(ciphertext) }),
    });
  }

  generateDataKey(caller: Caller, call: Call, request: DataKeyRequest): Promise<GeneratedDataKey> {
    const { key, version, associatedData, shared = false } = request;
    const bytes = request.length === 0 ? 32 : request.length;
    return this.#parts.useKey(caller, call, {
      intent: withContext(call, request, {
        operation: 'generate-data-key',
        request: { key, algorithm: '', version },
        content: 'none',
        bytes,
      }),
      problem: () =>
        [16, 24, 32, 48, 64].includes(bytes)
          ? associatedDataProblem(associatedData)
          : 'length must be 16, 24, 32, 48 or 64 bytes',
      plan: (permitted) =>
        this.#plan(
          permitted,
          { kind: 'data-key', bytes },
          (token, context) => token.random(bytes, context),
          associatedData,
        ),
      outcome: ({ plaintext, ciphertext }, permitted) => {
        const cacheable = shared && isCacheable(permitted);
        return {
          result: { plaintext, wrapped: ciphertext, cacheable },
          output: describeCiphertext(ciphertext),
          detail: cacheable ? { shared } : undefined,
        };
      },
    });
  }

  decrypt(
    caller: Caller,
    call: Call,
    request: DecryptRequest,
  ): Promise<CompletedUse & { readonly plaintext: Uint8Array; readonly cacheable: boolean }> {
    const { check, ...read } = readCiphertext(this.#parts, call, request, 'decrypt');
    return this.#parts.useKey(caller, call, {
      ...read,
      plan: (permitted, use) => this.#planDecryption(check(permitted, use)),
      outcome: ({ plaintext }, permitted) => ({
        result: { plaintext, cacheable: isCacheable(permitted) },
        output: { kind: 'plaintext', bytes: plaintext.length },
      }),
    });
  }

  /** Re-encrypts under the active version. The plaintext is never returned, and is wiped afterwards. */
  async reEncrypt(
    caller: Caller,
    call: Call,
    request: DecryptRequest,
  ): Promise<CompletedUse & { readonly ciphertext: Uint8Array }> {
    const { check, ...read } = readCiphertext(this.#parts, call, request, 're-encrypt');
    if (request.discard === true) {
      // Decrypt first, so that only a caller that could have re-encrypted a ciphertext can take it out of the count.
      return this.#parts.useKey(caller, call, {
        ...read,
        plan: (permitted, use) => this.#planDecryption(check(permitted, use)),
        outcome: ({ plaintext }) => {
          plaintext.fill(0);
          return { result: { ciphertext: EMPTY }, detail: { discarded: true } };
        },
      });
    }
    const opened: Uint8Array[] = [];
    try {
      return await this.#parts.useKey(caller, call, {
        ...read,
        plan: (permitted, use) =>
          this.#planReEncryption(check(permitted, use), request.associatedData, opened),
        outcome: ({ ciphertext }) => ({ result: { ciphertext }, output: describeCiphertext(ciphertext) }),
      });
    } finally {
      for (const plaintext of opened) plaintext.fill(0);
    }
  }

  /** @throws Refused */
  #permitSealing(opening: KeyPermitted, bytes: number, associatedData: Uint8Array): KeyPermitted {
    const permitted = permitReEncryption(this.#parts.catalog, opening);
    assertEncryptable(permitted, bytes, associatedData);
    return permitted;
  }

  /** Adds the plaintext to `opened`, to be wiped. @throws Refused */
  #planReEncryption(
    readable: PermittedCiphertext,
    associatedData: Uint8Array,
    opened: Uint8Array[],
  ): TokenWork<Encrypted> {
    const decryption = this.#planDecryption(readable);
    // Check first that the encrypting half is possible, so that nothing is decrypted in vain.
    const { algorithm, sealed } = readable.parsed;
    const knownBytes = algorithm === 'A256GCM' ? sealed.length - TAG_BYTES : 0;
    const sealing = this.#permitSealing(readable.permitted, 0, associatedData);
    const rejection = this.#checkLength(sealing, knownBytes, associatedData);
    if (rejection !== undefined) return { ...decryption, rejection, recorded: sealing };
    return {
      ...decryption,
      laterVersion: sealing.version,
      secondHalf: ({ plaintext }) => {
        opened.push(plaintext);
        const permitted = this.#permitSealing(readable.permitted, plaintext.length, associatedData);
        const content = (): Uint8Array => digestNow('sha256', readable.record, 'buffer');
        const run = this.#encryptor(permitted, associatedData, () => plaintext, content);
        const newCiphertext = newCiphertextOf(permitted);
        return { permitted, work: { input: decryption.input, run, check: findingOf, newCiphertext } };
      },
    };
  }

  /** @throws Refused */
  #plan(
    permitted: KeyPermitted,
    input: DigestedContent,
    source: (token: GuardedToken, context: OperationContext) => Uint8Array | Promise<Uint8Array>,
    associatedData: Uint8Array,
  ): TokenWork<Encrypted> {
    assertEncryptable(permitted, input.bytes, associatedData);
    const guessLimit = this.#parts.policy().guessLimitOf(permitted.key);
    return {
      input,
      run: this.#encryptor(permitted, associatedData, source, (plaintext) =>
        digestNow('sha256', plaintext, 'buffer'),
      ),
      check: findingOf,
      newCiphertext: newCiphertextOf(permitted),
      rejection: this.#checkLength(permitted, input.bytes, associatedData),
      recorded: guessLimit && { maxDecryptions: guessLimit.max },
    };
  }

  /** Finds an AES-GCM input that no token accepts early, so that a caller who falls back to a data key pays only once. */
  #checkLength(permitted: KeyPermitted, length: number, associatedData: Uint8Array): Failure | undefined {
    const { jose, version, decisionInputs } = permitted;
    if (jose !== 'A256GCM') return undefined;
    const header = ciphertextHeader(jose, version.name, version.version);
    const bound = associatedDataFor(header, associatedData, decisionInputs.encryption);
    const limit = this.#parts.messageLimit(version);
    if (length + bound.length <= limit) return undefined;
    return toFailure(new MessageTooLong({ algorithm: jose, data: { length } }, limit, bound.length));
  }

  /** @param contentSha256 returns the digest of the content to reserve */
  #encryptor(
    { version, jose, decisionInputs }: KeyPermitted,
    associatedData: Uint8Array,
    source: (token: GuardedToken, context: OperationContext) => Uint8Array | Promise<Uint8Array>,
    contentSha256: (plaintext: Uint8Array) => Uint8Array,
  ): TokenOperation<Encrypted> {
    const isGuessLimited = this.#parts.policy().guessLimitOf(version.name) !== undefined;
    const header = ciphertextHeader(jose, version.name, version.version, isGuessLimited);
    const bound = associatedDataFor(header, associatedData, decisionInputs.encryption);
    return async (token, { object }, context) => {
      const plaintext = await source(token, context);
      token.reserve(() => contentSha256(plaintext));
      return jose === 'RSA-OAEP-256'
        ? this.#encryptWithOaep(version, plaintext, header, token, object, context)
        : this.#encryptWithGcm(version, plaintext, bound, header, token, object, context);
    };
  }

  async #encryptWithGcm(
    version: KeyVersion,
    plaintext: Uint8Array,
    bound: Uint8Array,
    header: Buffer,
    token: GuardedToken,
    object: number,
    context: OperationContext,
  ): Promise<Encrypted> {
    // Counted before the token call and never released, because even a failed attempt may have used the key.
    const count = () => this.#encryptions.take(version.name, version.version);
    await count();
    const { iv, sealed, session } = await token.encrypt(object, plaintext, bound, context, count);
    const ciphertext = joinCiphertext(header, iv, sealed);
    if (!this.#ivs.admit(version.id, iv)) {
      return { plaintext, ciphertext, finding: `an IV of ${version.id} is zero or was used before` };
    }
    const unchecked = { version, plaintext, iv, sealed, session, associatedData: bound };
    return { plaintext, ciphertext, finding: undefined, unchecked };
  }

  /** Encrypts in the broker with the public key. The token then decrypts the ciphertext as a check. */
  async #encryptWithOaep(
    version: KeyVersion,
    plaintext: Uint8Array,
    header: Buffer,
    token: GuardedToken,
    object: number,
    context: OperationContext,
  ): Promise<Encrypted> {
    const sealed = encryptForPublicKey(token.publicKeyOf(version), plaintext);
    const operation = {
      object,
      algorithm: 'RSA-OAEP-256',
      iv: EMPTY,
      sealed,
      associatedData: EMPTY,
    } as const;
    const finding = await roundTripFinding(token, { version, plaintext }, operation, context);
    return { plaintext, ciphertext: joinCiphertext(header, EMPTY, sealed), finding };
  }

  #planDecryption({ permitted, parsed, record, associatedData }: PermittedCiphertext): TokenWork<Encrypted> {
    const { algorithm, iv, sealed } = parsed;
    const ciphertextDigest = digestNow('sha256', record, 'buffer');
    const sha256 = ciphertextDigest.toString('base64url');
    const input: DigestedContent = { kind: 'ciphertext', bytes: record.length, sha256 };
    const guesses: Guess[] = [];
    /** The epoch of a guess that a token refused. The failover repeats that guess, and is not charged again. */
    let refusedEpoch: number | undefined;
    // Every other attempt is charged, whichever rule allowed it. A policy change before the send starts it again.
    const run: TokenOperation<Encrypted> = async (token, { object }, context) => {
      const limit = this.#parts.policy().guessLimitOf(permitted.key);
      const isNewGuess = limit !== undefined && limit.epoch !== refusedEpoch;
      if (isNewGuess) guesses.push(await this.#guesses.take(permitted.key, limit, sha256));
      try {
        token.reserve(() => ciphertextDigest);
        const plaintext = await token.decrypt({ object, algorithm, iv, sealed, associatedData }, context);
        return { plaintext, ciphertext: record, finding: undefined };
      } catch (error) {
        if (!isNewGuess) throw error;
        if (!token.hasUsedKey || isBeforeModule(error)) {
          await guesses.pop()?.release();
          throw error;
        }
        if (isRefusal(error)) refusedEpoch = limit.epoch;
        throw asPossiblyPerformed(error);
      }
    };
    const onFailure = (failure: Failure): unknown => {
      const last = guesses.at(-1);
      if (last !== undefined) this.#guesses.recordFailure(last, sha256);
      return withAttemptsLeft(failure, last);
    };
    return { input, run, recorded: { guesses }, onFailure };
  }
}

/**
 * False if a client's cache would stretch what was allowed once. Every matching rule counts, not only the one that was
 * charged: a cache must not keep a workload below the limit at which its approvers take over.
 */
function isCacheable({ decision, guesses = [] }: KeyPermitted): boolean {
  if (guesses.length > 0) return false;
  const { alternatives = [] } = decision;
  return alternatives.every(({ quorum, isBreakGlass }) => quorum === undefined && !isBreakGlass);
}

/** False for every return code, because a module that reported a wrong tag as "not started" would give free guesses. */
function isBeforeModule(error: unknown): boolean {
  return error instanceof AdapterError && error.performed === 'no' && error.ckr === undefined;
}

function isRefusal(error: unknown): boolean {
  if (error instanceof DeviceRefusal) return true;
  return error instanceof AdapterError && mayMeanOverload(error.ckr);
}

/** A charged guess must also count against the rule's rate limit, and in the audit log. */
function asPossiblyPerformed(error: unknown): unknown {
  if (!(error instanceof AdapterError) || error.performed !== 'no') return error;
  return withPerformed(error, 'unknown');
}

function describeCiphertext(ciphertext: Uint8Array): DigestedContent {
  return { kind: 'ciphertext', bytes: ciphertext.length, sha256: sha256Text(ciphertext) };
}

const findingOf = ({ finding }: Encrypted): string | undefined => finding;
const uncheckedOf = ({ unchecked }: Encrypted): NewCiphertext | undefined => unchecked;

function newCiphertextOf({ jose }: KeyPermitted): TokenWork<Encrypted>['newCiphertext'] {
  return jose === 'RSA-OAEP-256' ? undefined : uncheckedOf;
}

/** @throws Refused if the key uses RSA-OAEP-256 and the input is too long, or has associated data or a context */
function assertEncryptable(permitted: KeyPermitted, bytes: number, associatedData: Uint8Array): void {
  const { version, jose, decision } = permitted;
  if (jose !== 'RSA-OAEP-256') return;
  const room = modulusBytes(version) - OAEP_OVERHEAD_BYTES;
  const invalid = (why: string): Refused =>
    new Refused(permitted, new Failure('REQUEST_INVALID', why), decision);
  if (permitted.decisionInputs.encryption !== undefined)
    throw invalid('RSA-OAEP-256 has no encryption context: use an A256GCM key');
  if (associatedData.length > 0) throw invalid('RSA-OAEP-256 has no associated data');
  if (bytes > room)
    throw invalid(`RSA-OAEP-256 with this key takes at most ${room} bytes: wrap a data key instead`);
}
