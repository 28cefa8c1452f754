/** Authenticates approvers to the pages with passkeys and rate-limits sign-in attempts. */

import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { peerNetwork } from '../../../../policy/names/peer-address.ts';
import type { ApprovalPolicy, Approver } from '../../../../policy/quorum.ts';
import {
  AssertionFormatError,
  type RelyingParty,
  verifyAssertion,
} from '../../../approvals/signatures/passkey.ts';
import type { IsFrozen } from '../../../approvals/signatures/tally.ts';
import type { PasskeyAssertion } from '../../../proto/page-calls.ts';

interface EnrolledPasskey {
  readonly approver: Approver;
  readonly credentialId: string;
  /** COSE_Key, base64url. */
  readonly publicKey: string;
}

interface SignInOptions {
  /** Returns the active policy. Read on every call, so removing an approver signs them out. */
  readonly policy: () => ApprovalPolicy;
  readonly isFrozen: IsFrozen;
  readonly onFreeze?: (listener: () => void) => void;
  readonly party: () => RelyingParty;
  /** True in a cluster, where a load balancer may send the response to a broker that did not issue the challenge. */
  readonly isClustered?: boolean | undefined;
  /** Monotonic clock, in milliseconds. */
  readonly now?: (() => number) | undefined;
}

/** A signed-in approver. Not called a session, because that term is reserved for PKCS#11. */
export interface SignIn {
  readonly approver: Approver;
  readonly credentialId: string;
  /** Maximum remaining lifetime, in milliseconds. */
  readonly leftMs: number;
}

export class SignInRefused extends Error {
  override readonly name = 'SignInRefused';
  readonly reason: 'too-many-requests' | 'refused';

  constructor(reason: 'too-many-requests' | 'refused', message: string) {
    super(message);
    this.reason = reason;
  }
}

const CHALLENGE_MS = 3 * 60_000;
const MAX_LIFETIME_MS = 15 * 60_000;
const IDLE_MS = 5 * 60_000;
const MAX_PER_PERSON = 4;
const WINDOW_MS = 60_000;
/** Failures per minute. A valid assertion still succeeds, because attackers may share a load balancer's address. */
const MAX_REFUSED_PER_ADDRESS = 20;
/** If more addresses than this fail within a minute, all counters reset. */
const MAX_ADDRESSES = 100_000;
/** Failed signature checks per passkey per minute. Every other failure costs at most a hash. */
const MAX_FAILED_PER_PASSKEY = 60;
/** Calls per sign-in per minute. */
const MAX_CALLS = 120;

const FOREIGN_CHALLENGE =
  'the challenge was issued by another broker or before a restart: try again, and enable sticky sessions on the load balancer';

const NONCE_BYTES = 16;
const TIME_BYTES = 8;
const MAC_BYTES = 32;

interface StoredSignIn {
  readonly approver: string;
  readonly credentialId: string;
  readonly publicKey: string;
  readonly peer: string;
  readonly startedAt: number;
  usedAt: number;
  windowStart: number;
  calls: number;
}

/**
 * Tracks the approvers who are signed in. Only the broker holds this state: the gateway relays secrets but cannot
 * create a sign-in.
 *
 * Invariants:
 * - No state is stored until a passkey responds, so unauthenticated clients cannot fill a table. A challenge carries a
 *   MAC under a per-process key, is single-use, and expires after three minutes.
 * - A sign-in ends after 15 minutes, after 5 idle minutes, when the broker or gateway exits, when it is used from
 *   another address, when its approver is frozen, or when its passkey is removed from the policy.
 * - A sign-in is enough to list and reject. Approving needs a new passkey signature over the approval request.
 */
export class SignIns {
  readonly #options: SignInOptions;
  readonly #now: () => number;
  readonly #macKey = randomBytes(32);
  /** Keyed by the secret's SHA-256, so the map holds no usable secret. */
  readonly #signIns = new Map<string, StoredSignIn>();
  /** Used challenges, kept until they expire to prevent replay. */
  readonly #usedChallenges = new Map<string, number>();
  /** Failed attempts by network. */
  readonly #refused = new Map<string, number>();
  /** By passkey. The last sign-in's network counts separately, so attackers elsewhere cannot lock the owner out. */
  readonly #failed = new Map<string, number>();
  readonly #lastNetwork = new Map<string, string>();
  #windowStart = Number.NEGATIVE_INFINITY;

  constructor(options: SignInOptions) {
    this.#options = options;
    this.#now = options.now ?? (() => performance.now());
    options.onFreeze?.(() => this.#endFrozen());
  }

  challenge(): Uint8Array {
    const body = Buffer.alloc(NONCE_BYTES + TIME_BYTES);
    randomBytes(NONCE_BYTES).copy(body);
    body.writeDoubleBE(this.#now() + CHALLENGE_MS, NONCE_BYTES);
    return Buffer.concat([body, this.#mac(body)]);
  }

  /** @throws SignInRefused with one message for every cause, so as not to reveal who is enrolled */
  async signIn(
    assertion: PasskeyAssertion,
    peer: string,
  ): Promise<{ readonly secret: string; readonly signIn: SignIn }> {
    this.#advanceWindow();
    const challenge = parseChallenge(assertion.clientDataJson);
    // Checked before the passkey lookup, so that this error does not reveal who is enrolled.
    if (this.#options.isClustered === true && challenge !== undefined && !this.#isIssuedHere(challenge))
      throw this.#refuse(peer, FOREIGN_CHALLENGE);
    const passkey = this.#find(assertion.credentialId);
    if (challenge === undefined || passkey === undefined || !this.#isValidChallenge(challenge))
      throw this.#refuse(peer);
    const { credentialId } = passkey;
    const network = peerNetwork(peer);
    const counted = this.#lastNetwork.get(credentialId) === network ? `${credentialId} known` : credentialId;
    const name = challenge.toString('base64url');
    const failed = this.#failed.get(counted) ?? 0;
    if (this.#usedChallenges.has(name) || failed >= MAX_FAILED_PER_PASSKEY) throw this.#refuse(peer);
    // Update both before the asynchronous check, so concurrent attempts cannot reuse a challenge or exceed the limit.
    this.#usedChallenges.set(name, this.#now() + CHALLENGE_MS);
    this.#failed.set(counted, failed + 1);
    if (!(await isValidAssertion(assertion, passkey.publicKey, challenge, this.#options.party())))
      throw this.#refuse(peer);
    this.#failed.set(counted, Math.max(0, (this.#failed.get(counted) ?? 0) - 1));
    // The approver may have been frozen during the check.
    if (this.#find(credentialId) === undefined) throw this.#refuse(peer);
    this.#lastNetwork.set(credentialId, network);
    return this.#createSignIn(passkey, peer);
  }

  /**
   * @param isIdle true for a poll without any input from the approver, which does not prolong the sign-in
   * @throws SignInRefused if the sign-in exceeds its rate limit
   */
  find(secret: string | undefined, peer: string, isIdle = false): SignIn | undefined {
    if (secret === undefined) return undefined;
    const digest = digestOf(secret);
    const kept = this.#signIns.get(digest);
    if (kept === undefined) return undefined;
    const now = this.#now();
    const passkey = this.#find(kept.credentialId);
    if (
      now - kept.startedAt >= MAX_LIFETIME_MS ||
      now - kept.usedAt >= IDLE_MS ||
      kept.peer !== peer ||
      passkey === undefined ||
      passkey.approver.id !== kept.approver ||
      passkey.publicKey !== kept.publicKey
    ) {
      this.#signIns.delete(digest);
      return undefined;
    }
    if (now - kept.windowStart >= WINDOW_MS) {
      kept.windowStart = now;
      kept.calls = 0;
    }
    kept.calls += 1;
    if (kept.calls > MAX_CALLS)
      throw new SignInRefused('too-many-requests', 'too many requests: wait a minute');
    if (!isIdle) kept.usedAt = now;
    return {
      approver: passkey.approver,
      credentialId: kept.credentialId,
      leftMs: MAX_LIFETIME_MS - (now - kept.startedAt),
    };
  }

  end(secret: string | undefined): void {
    if (secret !== undefined) this.#signIns.delete(digestOf(secret));
  }

  /** Called when the gateway exits. It saw every secret and may have been compromised. */
  endAll(): void {
    this.#signIns.clear();
  }

  /** Without this, a stolen sign-in that stays idle during a freeze would work again afterwards. */
  #endFrozen(): void {
    for (const [digest, { credentialId }] of this.#signIns)
      if (this.#find(credentialId) === undefined) this.#signIns.delete(digest);
  }

  #createSignIn(
    passkey: EnrolledPasskey,
    peer: string,
  ): { readonly secret: string; readonly signIn: SignIn } {
    const own = [...this.#signIns].filter(([, kept]) => kept.approver === passkey.approver.id);
    for (const [digest] of own.slice(0, Math.max(0, own.length - MAX_PER_PERSON + 1)))
      this.#signIns.delete(digest);
    const secret = randomBytes(32).toString('base64url');
    const now = this.#now();
    const { approver, credentialId, publicKey } = passkey;
    this.#signIns.set(digestOf(secret), {
      approver: approver.id,
      credentialId,
      publicKey,
      peer,
      startedAt: now,
      usedAt: now,
      windowStart: now,
      calls: 0,
    });
    return { secret, signIn: { approver, credentialId, leftMs: MAX_LIFETIME_MS } };
  }

  #find(credentialId: string): EnrolledPasskey | undefined {
    for (const approver of this.#options.policy().approvers.values()) {
      for (const key of approver.keys) {
        if (key.method !== 'webauthn' || key.credentialId !== credentialId) continue;
        return this.#options.isFrozen(approver)
          ? undefined
          : { approver, credentialId, publicKey: key.publicKey };
      }
    }
    return undefined;
  }

  #isValidChallenge(challenge: Buffer): boolean {
    return this.#isIssuedHere(challenge) && this.#now() < challenge.readDoubleBE(NONCE_BYTES);
  }

  #isIssuedHere(challenge: Buffer): boolean {
    if (challenge.length !== NONCE_BYTES + TIME_BYTES + MAC_BYTES) return false;
    const body = challenge.subarray(0, NONCE_BYTES + TIME_BYTES);
    return timingSafeEqual(challenge.subarray(body.length), this.#mac(body));
  }

  #mac(body: Uint8Array): Buffer {
    return createHmac('sha256', this.#macKey).update('lastmile-sign-in-v1\0').update(body).digest();
  }

  #advanceWindow(): void {
    const now = this.#now();
    if (now - this.#windowStart < WINDOW_MS) return;
    this.#windowStart = now;
    this.#refused.clear();
    this.#failed.clear();
    for (const [name, endsAt] of this.#usedChallenges) if (now >= endsAt) this.#usedChallenges.delete(name);
  }

  /** Counts a failed attempt. The default message is the same for every problem with the passkey or assertion. */
  #refuse(
    peer: string,
    why = 'this passkey is not enrolled here, or the challenge has expired',
  ): SignInRefused {
    const network = peerNetwork(peer);
    const own = this.#refused.get(network) ?? 0;
    if (own >= MAX_REFUSED_PER_ADDRESS)
      return new SignInRefused('too-many-requests', 'too many attempts to sign in: wait a minute');
    if (this.#refused.size >= MAX_ADDRESSES) this.#refused.clear();
    this.#refused.set(network, own + 1);
    return new SignInRefused('refused', why);
  }
}

/** Requires user presence and verification, because a sign-in can reject approvals without another prompt. */
async function isValidAssertion(
  assertion: PasskeyAssertion,
  publicKey: string,
  challenge: Uint8Array,
  party: RelyingParty,
): Promise<boolean> {
  try {
    const verified = await verifyAssertion(assertion, publicKey, challenge, party);
    return verified?.presence.userPresent === true && verified.presence.userVerified;
  } catch (error) {
    if (error instanceof AssertionFormatError) return false;
    throw error;
  }
}

/** Reads CollectedClientData (WebAuthn level 3, 5.8.1) for a lookup only. `verifyAssertion` does the comparison. */
function parseChallenge(clientDataJson: string): Buffer | undefined {
  try {
    const data: unknown = JSON.parse(Buffer.from(clientDataJson, 'base64url').toString('utf8'));
    const { challenge } = (data ?? {}) as { readonly challenge?: unknown };
    return typeof challenge === 'string' ? Buffer.from(challenge, 'base64url') : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function digestOf(secret: string): string {
  return createHash('sha256').update(secret).digest('base64url');
}
