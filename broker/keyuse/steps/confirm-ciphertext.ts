/** Decrypts each new AES ciphertext before its release, on another token if it can. */

import type { OperationContext, TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { GuardedToken } from '../guarded-token.ts';
import { roundTripFinding } from '../round-trip.ts';
import type { NewCiphertext, TokenOperation, TokenWork } from '../use.ts';
import type { StepParts } from './parts.ts';
import { PeerDecryption } from './peer-decryption.ts';
import {
  type Answer,
  type AttemptedUse,
  type AttemptOutcome,
  TokenAttempt,
  type TokenFault,
} from './token-attempt.ts';

type BoundKey = Parameters<TokenOperation<unknown>>[1];

/** What followed one attempt's encryption: a finding of its own token, or a question to a peer. */
interface Check<T> {
  readonly value: T;
  readonly finding?: string | undefined;
  readonly peer?: PeerDecryption;
}

/**
 * Serves one attempt and its second attempt. Without a free peer, the attempt decrypts in the slot that it holds.
 *
 * Invariant: when `confirm` resolves, every check is recorded, and none can send a call or quarantine a token any more.
 * So the plaintext may be wiped from then on.
 */
export class CiphertextConfirmation<T> {
  /** The work for the attempt. Pass its outcome to `confirm`. */
  readonly work: TokenWork<T>;
  readonly #parts: StepParts;
  readonly #use: AttemptedUse;
  readonly #encryption: TokenWork<T>;
  /** The names of the tokens that were asked to encrypt. If there are two, the first has stalled, and is no peer. */
  readonly #encrypting: string[] = [];
  readonly #checks: Check<T>[] = [];

  constructor(parts: StepParts, use: AttemptedUse, encryption: TokenWork<T>) {
    this.#parts = parts;
    this.#use = use;
    this.#encryption = encryption;
    this.work = {
      input: encryption.input,
      run: (token, bound, context) => this.#onToken(token, bound, context),
      check: (value, serial) => this.#checkOf(value)?.finding ?? encryption.check?.(value, serial),
    };
  }

  /** Returns `outcome`, unless its ciphertext must be withheld. */
  async confirm(outcome: AttemptOutcome<T>): Promise<AttemptOutcome<T>> {
    try {
      if (outcome.kind !== 'succeeded') return outcome;
      const peer = this.#checkOf(outcome.value)?.peer;
      if (peer === undefined) return outcome;
      const verdict = await peer.verdict;
      if (verdict === 'confirmed') return outcome;
      if (verdict === 'unanswered') return await this.#withoutPeer(outcome, peer.ciphertext);
      const [settled] = await Promise.all([this.#despitePeer(outcome, peer.ciphertext), peer.examine()]);
      return settled;
    } finally {
      for (const { peer } of this.#checks) peer?.abandon();
    }
  }

  #checkOf(value: T): Check<T> | undefined {
    return this.#checks.find((check) => check.value === value);
  }

  async #onToken(token: GuardedToken, bound: BoundKey, context: OperationContext): Promise<T> {
    this.#encrypting.push(token.name);
    const value = await this.#encryption.run(token, bound, context);
    const ciphertext = this.#encryption.newCiphertext?.(value);
    if (ciphertext === undefined) return value;
    // An attempt that is abandoned, or whose token is frozen, asks no peer.
    token.recheck();
    const peer = PeerDecryption.start(this.#parts, this.#use, ciphertext, token.name, this.#encrypting);
    if (peer !== undefined) this.#checks.push({ value, peer });
    else this.#checks.push({ value, finding: await decryptOwn(ciphertext, token, bound, context) });
    return value;
  }

  async #withoutPeer(answer: Answer<T>, ciphertext: NewCiphertext): Promise<AttemptOutcome<T>> {
    const outcome = await this.#decryptOnOwnToken(answer, ciphertext);
    if (outcome.kind === 'succeeded') this.#parts.knownAnswers.testNext(answer.token, ciphertext.version);
    return outcome;
  }

  /** Healthy tokens accept different lengths, so the peer's answer alone decides nothing. */
  async #despitePeer(answer: Answer<T>, ciphertext: NewCiphertext): Promise<AttemptOutcome<T>> {
    const { token } = answer;
    const { version } = ciphertext;
    const outcome = await this.#decryptOnOwnToken(answer, ciphertext);
    if (outcome.kind === 'stopped') return outcome;
    const others = version.objects
      .map(({ tokenSerial }) => tokenSerial)
      .filter((serial) => serial !== token.knownSerial);
    if (outcome.kind === 'token-fault') return { ...outcome, retryOn: others };
    const tested = await this.#parts.knownAnswers.testInDispute(
      token,
      version,
      this.#use.nextCall().deadline,
    );
    if (tested === 'passed') return answer;
    if (tested === 'wrong') this.#blame(token);
    return { ...unconfirmed(token), retryOn: others };
  }

  async #decryptOnOwnToken(answer: Answer<T>, ciphertext: NewCiphertext): Promise<AttemptOutcome<T>> {
    const { token } = answer;
    let finding: string | undefined;
    const work: TokenWork<string | undefined> = {
      input: this.work.input,
      run: (guarded, bound, context) => {
        guarded.reserveNothing();
        return decryptOwn(ciphertext, guarded, bound, context);
      },
      check: (found) => {
        finding = found;
        return found;
      },
    };
    // As an `encrypt`, a failure triggers the test that also decrypts a new ciphertext.
    const attempt = new TokenAttempt(this.#parts, this.#use, work, undefined, 'encrypt');
    const slot = attempt.slotOn(token);
    if (slot === undefined) return unconfirmed(token);
    // A stall only requests a trial, because the peer has already failed to help.
    const unwatch = this.#parts.stalls.watch(attempt, () => true);
    const outcome = await attempt.makeOn(slot, 'check').finally(unwatch);
    if (outcome.kind === 'succeeded') return answer;
    if (finding !== undefined) this.#blame(token);
    return outcome.kind === 'stopped' || outcome.kind === 'token-fault' ? outcome : unconfirmed(token);
  }

  /** Changes only the encryption's record. A re-encryption may also have decrypted on this token. */
  #blame(token: TokenAdapter): void {
    const { attempts } = this.#use;
    const blamed = attempts.findLast((one) => one.token === token.knownSerial && one.confirms !== true);
    this.#use.attempts = attempts.map((one) => (one === blamed ? { ...one, outcome: 'mismatch' } : one));
  }
}

function decryptOwn(
  ciphertext: NewCiphertext,
  token: GuardedToken,
  { object }: BoundKey,
  context: OperationContext,
): Promise<string | undefined> {
  const { iv, sealed, associatedData, session: notSession } = ciphertext;
  const operation = { object, algorithm: 'A256GCM', iv, sealed, associatedData, notSession } as const;
  return roundTripFinding(token, ciphertext, operation, context);
}

function unconfirmed(token: TokenAdapter): TokenFault {
  const report = (): Failure =>
    new Failure('TOKEN_UNREACHABLE', 'no token could check the ciphertext, so it is withheld');
  return { kind: 'token-fault', token, mayFailOver: true, isRejection: false, report };
}
