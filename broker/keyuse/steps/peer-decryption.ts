/** Asks a peer to decrypt a new AES ciphertext. The peer is blamed only for what it has itself answered. */

import { AdapterError, DeviceRefusal, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { profileOf } from '../../../hsm-adapters/profiles/token-profile.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { sha256Text } from '../../keys/algorithms.ts';
import type { Binding } from '../../keys/token-keys.ts';
import { isRejectedInput } from '../round-trip.ts';
import type { NewCiphertext, TokenOperation } from '../use.ts';
import type { StepParts } from './parts.ts';
import { unlessStalled } from './second-attempt.ts';
import { type AttemptedUse, TokenAttempt } from './token-attempt.ts';

/** `disputed`: the peer rejected the ciphertext, or gave another plaintext. */
type Verdict = 'confirmed' | 'disputed' | 'unanswered';

/** Stands for the right plaintext. Any other is kept only as its digest. */
const SAME = '';

export class PeerDecryption {
  readonly ciphertext: NewCiphertext;
  verdict: Promise<Verdict> | undefined;
  readonly #parts: StepParts;
  readonly #use: AttemptedUse;
  readonly #attempt: TokenAttempt<string>;
  /** Set at once, because the diagnosis that follows a rejection can stall. */
  #hasRejected = false;
  #other: { readonly token: TokenAdapter; readonly value: string } | undefined;

  private constructor(parts: StepParts, use: AttemptedUse, ciphertext: NewCiphertext) {
    this.ciphertext = ciphertext;
    this.#parts = parts;
    this.#use = use;
    const run: TokenOperation<string> = (token, bound, context) => this.#decrypt(token, bound, context);
    const input = { kind: 'plaintext', bytes: use.input?.bytes ?? ciphertext.plaintext.length } as const;
    this.#attempt = new TokenAttempt(parts, use, { input, run }, use.permitted.only, 'decrypt');
  }

  /** Returns undefined if the token called `name` has no peer with a free session, other than the `excluded` names. */
  static start(
    parts: StepParts,
    use: AttemptedUse,
    ciphertext: NewCiphertext,
    name: string,
    excluded: readonly string[],
  ): PeerDecryption | undefined {
    if (ciphertext.version.objects.length < 2) return undefined;
    const beside = parts.keys.tokens.find((token) => token.name === name);
    if (beside === undefined || !parts.pool.mayHaveSpare(beside)) return undefined;
    const bytes = ciphertext.plaintext.length + ciphertext.associatedData.length;
    const accepts = (token: TokenAdapter): boolean =>
      !excluded.includes(token.name) && bytes <= (profileOf(token)?.maxMessageBytes ?? bytes);
    const peer = new PeerDecryption(parts, use, ciphertext);
    const slot = peer.#attempt.spareSlot(beside, 'peer', accepts);
    if (slot === undefined) return undefined;
    peer.verdict = peer.#ask(slot);
    return peer;
  }

  abandon(): void {
    this.#attempt.abandon();
  }

  /** A peer that gave another plaintext decrypts again, and runs its known-answer test. A rejection has triggered that test. */
  async examine(): Promise<void> {
    if (this.#other === undefined) return;
    const { token, value } = this.#other;
    const { version } = this.ciphertext;
    const { attempts } = this.#use;
    const first = attempts.findLast((one) => one.token === token.knownSerial && one.confirms === true);
    this.#use.attempts = attempts.map((one) => (one === first ? { ...one, outcome: 'mismatch' } : one));
    const attempt = this.#attempt.another();
    const slot = attempt.slotOn(token);
    const again = slot && (await unlessStalled(this.#parts, attempt, attempt.makeOn(slot, 'check')));
    if (again !== undefined && again.value !== value) {
      this.#parts.quarantine.impose(token, `two decryptions of one ciphertext of ${version.id} differ`);
    } else {
      void this.#parts.knownAnswers.test(token, version, Number.POSITIVE_INFINITY);
    }
  }

  async #ask(slot: Binding): Promise<Verdict> {
    const attempt = this.#attempt;
    const answer = await unlessStalled(this.#parts, attempt, attempt.makeOn(slot, 'check'));
    if (answer === undefined) return this.#hasRejected ? 'disputed' : 'unanswered';
    if (answer.value === SAME) return 'confirmed';
    this.#other = answer;
    return 'disputed';
  }

  async #decrypt(...[token, { object }, context]: Parameters<TokenOperation<string>>): Promise<string> {
    const { plaintext, iv, sealed, associatedData } = this.ciphertext;
    token.reserveNothing();
    try {
      const opened = await token.decrypt(
        { object, algorithm: 'A256GCM', iv, sealed, associatedData },
        context,
      );
      const answer = sameBytes(opened, plaintext) ? SAME : sha256Text(opened);
      opened.fill(0);
      return answer;
    } catch (error) {
      if (mayBeRejection(error)) this.#hasRejected = true;
      throw error;
    }
  }
}

/** A module with one code for everything can make a wrong ciphertext look like a key that it refuses. */
function mayBeRejection(error: unknown): boolean {
  if (error instanceof DeviceRefusal) return error.reason !== 'SESSION_LIMIT';
  return error instanceof AdapterError && isRejectedInput(error);
}
