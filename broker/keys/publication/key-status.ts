/**
 * The list of published keys and their states, as a JWT signed by the key of the log: for verifiers who have a key and want to
 * know what has become of it. It names keys by their thumbprints alone.
 *
 * Lists are numbered by the entry that tells of each: numbers grow over restarts, and over a state that was put back from a
 * copy. What a list says is true, or was a few seconds ago: one that cannot be replaced is withdrawn, for none is better.
 */

import { formatDuration } from '../../../policy/names/duration.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { verifyNow } from '../../common/crypto/signature-verifier.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { StaticDocument } from '../../proto/static-document.ts';
import { sha256Text } from '../algorithms.ts';
import type { KeyVersion } from '../key-catalog.ts';
import type { KeyState } from '../key-state.ts';
import { isVerifying, type PublishedKey, verifyingKey } from './key-set.ts';

/** A list is good for so long, another is signed after half of it, and caches ask again soon. */
const LIST_MS = 3_600_000;
const RENEW_MS = LIST_MS / 2;
export const STATUS_MAX_AGE_SECONDS = 60;
const RETRY_MS = 5_000;
/** How long a list is served that is not true any more, while the next one is signed. */
const UNTRUE_MS = 10_000;

interface KeyStatus {
  /** RFC 7638. */
  readonly kid: string;
  /** Left out where the key has several. */
  readonly alg?: string;
  readonly status: KeyState;
  /** Seconds of the Unix epoch. Left out where nobody knows. */
  readonly since?: number;
}

/** The key of the log, for statements that are no checkpoints. */
export interface StatementSigner {
  /** SubjectPublicKeyInfo of an Ed25519 key, DER. */
  readonly publicKey: Uint8Array;
  /** Published beside it, in the same form: the next key, and the one before while lists that it signed may be in caches. */
  readonly otherKeys?: readonly Uint8Array[];
  /** @param input a JWS signing input, and nothing else */
  sign(input: string): Promise<Uint8Array>;
}

export interface KeyStatusListOptions {
  /** Undefined while the log has no key. */
  readonly signer: () => StatementSigner | undefined;
  readonly audit: Pick<AuditLog, 'append'>;
  /** Added to the leaf indexes of a log that follows another, whose lists verifiers have seen. */
  readonly numberFloor?: number;
  /** In a cluster, in place of that: a verifier is served by any broker, and places in their logs cannot be compared. */
  readonly sharedNumber?: (() => number | undefined) | undefined;
  /** Milliseconds of the Unix epoch. */
  readonly now: () => number;
  /** @returns what calls it off */
  readonly after: (milliseconds: number, body: () => void) => () => void;
  readonly log: Log;
  /** There is another list, or none any more. */
  readonly onChange: () => void;
}

/** One for each public key, also of versions that are withdrawn. */
export function keyStatuses(published: readonly PublishedKey[]): readonly KeyStatus[] {
  const found = new Map<string, PublishedKey>();
  for (const key of published) {
    const known = found.get(key.kid);
    // Bound under two names, it is destroyed when both are.
    if (known === undefined || !isVerifying(known)) found.set(key.kid, key);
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

/** When the last of these came into its state, in milliseconds of the Unix epoch: the same at all brokers, and above any leaf index. */
export function lastChangeOf(versions: readonly Pick<KeyVersion, 'stateSince'>[]): number {
  return versions.reduce((last, { stateSince }) => Math.max(last, Date.parse(stateSince) || 0), 0);
}

export class KeyStatusList {
  readonly #options: KeyStatusListOptions;
  #issuer = '';
  #statuses: readonly KeyStatus[] = [];
  #document: StaticDocument | undefined;
  /** It says what is to be told. */
  #isTrue = false;
  /** What a list was last made of, whatever came of it. */
  #tried = '';
  /** An entry that tells of a list which was not signed: the next try is the same list. */
  #entry: { readonly keys: string; readonly leafIndex: number } | undefined;
  #isIssuing = false;
  #isClosed = false;
  #callOffIssue: (() => void) | undefined;
  #callOffEnd: (() => void) | undefined;
  #problem = '';

  constructor(options: KeyStatusListOptions) {
    this.#options = options;
  }

  /** Undefined: there is none that may be believed. */
  get document(): StaticDocument | undefined {
    return this.#document;
  }

  /** Why there is none, or no newer one; empty: nothing is wrong. */
  get problem(): string {
    return this.#problem;
  }

  /** What is to be told from now on. A list that says it follows, and `onChange` with it. */
  tell(issuer: string, statuses: readonly KeyStatus[]): void {
    this.#issuer = issuer;
    this.#statuses = statuses;
    if (this.#subject() === this.#tried) return;
    // The first change counts: those that come after it must not keep alive what was untrue before them.
    if (this.#isTrue) this.#endAfter(UNTRUE_MS);
    this.#isTrue = false;
    void this.#issue();
  }

  close(): void {
    this.#isClosed = true;
    this.#callOffIssue?.();
    this.#callOffEnd?.();
  }

  #endAfter(milliseconds: number): void {
    this.#callOffEnd?.();
    this.#callOffEnd = this.#options.after(milliseconds, () => {
      if (this.#document === undefined) return;
      this.#document = undefined;
      this.#options.onChange();
    });
  }

  /** Another key of the log makes another list, as verifiers soon find that key alone. */
  #subject(): string {
    const logKey = this.#options.signer()?.publicKey ?? new Uint8Array();
    // So does another shared number: a verifier who is served by two brokers in turn is not to see it fall.
    return `${sha256Text(logKey)} ${this.#options.sharedNumber?.() ?? ''} ${JSON.stringify(this.#statuses)}`;
  }

  /** One at a time: what changes meanwhile is told again after `onChange`. */
  async #issue(): Promise<void> {
    if (this.#isIssuing) return;
    this.#isIssuing = true;
    this.#callOffIssue?.();
    this.#tried = this.#subject();
    let again = RENEW_MS;
    try {
      this.#document = await this.#sign(this.#statuses);
      this.#isTrue = true;
      this.#problem = '';
      if (!this.#isClosed) this.#endAfter(LIST_MS);
    } catch (error) {
      again = RETRY_MS;
      const why = error instanceof Error ? error.message : String(error);
      const problem = `the list of key states cannot be signed, which is tried again every ${formatDuration(RETRY_MS)}: ${why}`;
      if (problem !== this.#problem) this.#options.log('warn', problem);
      this.#problem = problem;
    }
    this.#isIssuing = false;
    if (this.#isClosed) return;
    this.#callOffIssue = this.#options.after(again, () => void this.#issue());
    this.#options.onChange();
  }

  async #sign(statuses: readonly KeyStatus[]): Promise<StaticDocument> {
    const { signer, now } = this.#options;
    const logKey = signer();
    if (logKey === undefined) throw new Error('the log has no key');
    const { publicKey } = logKey;
    // In the turn of the statuses.
    const shared = this.#options.sharedNumber?.();
    const leafIndex = await this.#number(statuses);
    const number = shared ?? (this.#options.numberFloor ?? 0) + leafIndex;
    const iat = Math.floor(now() / 1000);
    const claims = { iss: this.#issuer, iat, exp: iat + LIST_MS / 1000, number, keys: statuses };
    // `EdDSA`: the name that all libraries know. The explicit type keeps it from being taken for any other JWT (RFC 8725,
    // section 3.11).
    const { kid } = verifyingKey(publicKey, ['Ed25519']);
    const input = [{ alg: 'EdDSA', typ: 'key-status+jwt', kid }, claims]
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
      .join('.');
    const signature = await logKey.sign(input);
    const data = Buffer.from(input, 'ascii');
    if (!verifyNow({ algorithm: 'Ed25519', publicKey, content: 'message', data, signature }))
      throw new Error('its signature does not verify');
    this.#entry = undefined;
    return {
      path: '/key-status.jwt',
      type: 'application/jwt',
      maxAgeSeconds: STATUS_MAX_AGE_SECONDS,
      body: `${input}.${Buffer.from(signature).toString('base64url')}`,
    };
  }

  /** The leaf index of the entry that tells of it. */
  async #number(statuses: readonly KeyStatus[]): Promise<number> {
    const keys = JSON.stringify(statuses);
    if (this.#entry?.keys === keys) return this.#entry.leafIndex;
    const { leafIndex } = await this.#options.audit.append({
      kind: 'log',
      subject: 'lastmile',
      operation: 'log.key-status',
      decision: 'allow',
      // Of the member `keys`, as it stands in the list.
      detail: { keys: statuses.length, sha256: sha256Text(Buffer.from(keys)) },
    });
    this.#entry = { keys, leafIndex };
    return leafIndex;
  }
}
