/**
 * Issues the key status list, a JWT signed by the log key that gives the state of each published key by thumbprint.
 *
 * A list's number is the leaf index of its audit entry, so numbers increase across restarts and state restores. A list
 * is never more than a few seconds out of date: if it cannot be replaced, it is withdrawn.
 */

import { formatDuration } from '../../../policy/names/duration.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { messageOf } from '../../base/unknown.ts';
import { verifySignatureSync } from '../../common/crypto/signature-verifier.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { StaticDocument } from '../../proto/static-document.ts';
import { sha256Text } from '../algorithms.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { isWithdrawn, type KeyState } from '../key-state.ts';
import { logKeyAlgorithm } from '../log-key-algorithm.ts';
import { type PublishedKey, STATUS_MAX_AGE_SECONDS, verifyingKey } from './key-set.ts';

/** A list's lifetime. It is renewed halfway through, and cached only briefly. */
const LIST_LIFETIME_MS = 3_600_000;
const RENEW_MS = LIST_LIFETIME_MS / 2;
const RETRY_MS = 5_000;
/** How long an outdated list is still served while its replacement is signed. */
const OUTDATED_GRACE_MS = 10_000;

interface KeyStatus {
  /** RFC 7638 thumbprint. */
  readonly kid: string;
  /** Omitted if the key has several algorithms. */
  readonly alg?: string;
  readonly status: KeyState;
  /** Unix seconds. Omitted if unknown. */
  readonly since?: number;
}

/** Signs statements other than checkpoints with the log key. */
export interface StatementSigner {
  /** The DER SubjectPublicKeyInfo of an Ed25519 or P-256 key. */
  readonly publicKey: Uint8Array;
  /** Also published: the next key, and the previous key while lists that it signed may be cached. */
  readonly otherKeys?: readonly Uint8Array[];
  /** @param input must be a JWS signing input */
  sign(input: string): Promise<Uint8Array>;
}

export interface KeyStatusListOptions {
  /** Undefined while the log has no key. */
  readonly signer: () => StatementSigner | undefined;
  readonly audit: Pick<AuditLog, 'append'>;
  /** Added to leaf indexes if this log succeeds another, so that numbers stay above those that verifiers have seen. */
  readonly numberFloor?: number;
  /** Replaces leaf indexes in a cluster, where a verifier may reach any broker and indexes are not comparable. */
  readonly sharedNumber?: (() => number | undefined) | undefined;
  /** Unix milliseconds. */
  readonly now: () => number;
  /** Returns why `now` must not date a list, if there is a reason. */
  readonly datingFailure?: () => Error | undefined;
  readonly after: (milliseconds: number, body: () => void) => () => void;
  readonly log: Log;
  /** Called when the list is replaced or withdrawn. */
  readonly onChange: () => void;
}

/** Returns one status per public key, including withdrawn versions. */
export function keyStatuses(published: readonly PublishedKey[]): readonly KeyStatus[] {
  const found = new Map<string, PublishedKey>();
  for (const key of published) {
    const known = found.get(key.kid);
    // A key bound under two names counts as destroyed only when both are.
    if (known === undefined || isWithdrawn(known.state)) found.set(key.kid, key);
  }
  return [...found.values()].map(({ kid, version: { algorithms }, state, since }) => {
    const at = Date.parse(since);
    return {
      kid,
      ...(algorithms.length === 1 && algorithms[0] !== undefined ? { alg: algorithms[0] } : {}),
      status: state,
      ...(Number.isNaN(at) ? {} : { since: Math.floor(at / 1000) }),
    };
  });
}

/** Returns Unix milliseconds. The value is the same at all brokers and exceeds any leaf index. */
export function lastChangeOf(versions: readonly Pick<KeyVersion, 'stateSince'>[]): number {
  return versions.reduce((last, { stateSince }) => Math.max(last, Date.parse(stateSince) || 0), 0);
}

export class KeyStatusList {
  readonly #options: KeyStatusListOptions;
  #issuer = '';
  #statuses: readonly KeyStatus[] = [];
  #document: StaticDocument | undefined;
  /** When the last signing attempt began, in Unix milliseconds. */
  #attemptedAt = 0;
  #isCurrent = false;
  /** The inputs of the last signing attempt, successful or not. */
  #lastInputs = '';
  /** The audit entry of a list that failed to sign. A retry reuses it. */
  #entry: { readonly keys: string; readonly leafIndex: number } | undefined;
  #isIssuing = false;
  #isClosed = false;
  #cancelIssue: (() => void) | undefined;
  #cancelWithdrawal: (() => void) | undefined;
  #problem = '';

  constructor(options: KeyStatusListOptions) {
    this.#options = options;
  }

  get document(): StaticDocument | undefined {
    return this.#document;
  }

  /** Why the list is missing or outdated. Empty if it is current. */
  get problem(): string {
    return this.#problem;
  }

  /** Sets the statuses. If they changed, signs a new list in the background and calls `onChange`. */
  tell(issuer: string, statuses: readonly KeyStatus[]): void {
    this.#issuer = issuer;
    this.#statuses = statuses;
    if (this.#inputs() === this.#lastInputs) return;
    // Only the first change starts the timer, so that later changes cannot extend an outdated list's life.
    if (this.#isCurrent) this.#withdrawAfter(OUTDATED_GRACE_MS);
    this.#isCurrent = false;
    void this.#issue();
  }

  /** Signs a new list if the clock has moved, which the renewal timer does not notice. */
  renewIfMisdated(): void {
    const ageMs = this.#options.now() - this.#attemptedAt;
    if (ageMs < 0 || ageMs > RENEW_MS + RETRY_MS) void this.#issue();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelIssue?.();
    this.#cancelWithdrawal?.();
  }

  #withdrawAfter(milliseconds: number): void {
    this.#cancelWithdrawal?.();
    this.#cancelWithdrawal = this.#options.after(milliseconds, () => {
      if (this.#document === undefined) return;
      this.#document = undefined;
      this.#options.onChange();
    });
  }

  /** Returns the inputs that require a new list. They include the log key: verifiers soon see only the new one. */
  #inputs(): string {
    const logKey = this.#options.signer()?.publicKey ?? new Uint8Array();
    // Include the shared number, so that a verifier that alternates between brokers never sees it decrease.
    return `${sha256Text(logKey)} ${this.#options.sharedNumber?.() ?? ''} ${JSON.stringify(this.#statuses)}`;
  }

  /** Runs one at a time. `onChange` causes any concurrent change to be submitted again. */
  async #issue(): Promise<void> {
    if (this.#isIssuing) return;
    this.#isIssuing = true;
    this.#cancelIssue?.();
    this.#lastInputs = this.#inputs();
    this.#attemptedAt = this.#options.now();
    let again = RENEW_MS;
    try {
      this.#document = await this.#sign(this.#statuses);
      this.#isCurrent = true;
      this.#problem = '';
      if (!this.#isClosed) this.#withdrawAfter(LIST_LIFETIME_MS);
    } catch (error) {
      again = RETRY_MS;
      const why = messageOf(error);
      const problem = `cannot sign the key status list; retrying every ${formatDuration(RETRY_MS)}: ${why}`;
      if (problem !== this.#problem) this.#options.log('warn', problem);
      this.#problem = problem;
    }
    this.#isIssuing = false;
    if (this.#isClosed) return;
    this.#cancelIssue = this.#options.after(again, () => void this.#issue());
    this.#options.onChange();
  }

  async #sign(statuses: readonly KeyStatus[]): Promise<StaticDocument> {
    const { signer, now } = this.#options;
    const logKey = signer();
    if (logKey === undefined) throw new Error('the log has no key');
    const { publicKey } = logKey;
    // Read before any await, so that the number matches the statuses.
    const shared = this.#options.sharedNumber?.();
    const leafIndex = await this.#number(statuses);
    const number = shared ?? (this.#options.numberFloor ?? 0) + leafIndex;
    const refusal = this.#options.datingFailure?.();
    if (refusal !== undefined) throw refusal;
    const iat = Math.floor(now() / 1000);
    const claims = { iss: this.#issuer, iat, exp: iat + LIST_LIFETIME_MS / 1000, number, keys: statuses };
    const algorithm = logKeyAlgorithm(publicKey);
    // All libraries know `EdDSA`. The explicit `typ` prevents confusion with other JWTs (RFC 8725, section 3.11).
    const { kid } = verifyingKey(publicKey, [algorithm]);
    const input = [{ alg: algorithm === 'Ed25519' ? 'EdDSA' : algorithm, typ: 'key-status+jwt', kid }, claims]
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
      .join('.');
    const signature = await logKey.sign(input);
    const data = Buffer.from(input, 'ascii');
    if (!verifySignatureSync({ algorithm, publicKey, content: 'message', data, signature }))
      throw new Error('its signature does not verify');
    this.#entry = undefined;
    return {
      path: '/key-status.jwt',
      type: 'application/jwt',
      maxAgeSeconds: STATUS_MAX_AGE_SECONDS,
      body: `${input}.${Buffer.from(signature).toString('base64url')}`,
    };
  }

  /** Audits the list and returns the entry's leaf index. */
  async #number(statuses: readonly KeyStatus[]): Promise<number> {
    const keys = JSON.stringify(statuses);
    if (this.#entry?.keys === keys) return this.#entry.leafIndex;
    const { leafIndex } = await this.#options.audit.append({
      kind: 'log',
      subject: 'lastmile',
      operation: 'log.key-status',
      decision: 'allow',
      // The digest covers the `keys` claim exactly as the list serializes it.
      detail: { keys: statuses.length, sha256: sha256Text(Buffer.from(keys)) },
    });
    this.#entry = { keys, leafIndex };
    return leafIndex;
  }
}
