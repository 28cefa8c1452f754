/** Issues and consumes the single-use challenges of `Attestation.GetChallenge`. */

import { randomBytes } from 'node:crypto';
import { BoundedMap } from '../../../policy/names/bounded-map.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { ConnectedPeer } from '../caller.ts';

const LIFETIME_MS = 60_000;

/** Counts a connection's unused challenges, which point here so as not to keep a closed connection in memory. */
interface Owner {
  open: number;
}

export class Challenges {
  /** Keyed by the challenge in hex, oldest first. */
  readonly #open = new BoundedMap<string, { readonly owner: Owner; readonly until: number }>(Infinity);
  readonly #owners = new WeakMap<ConnectedPeer, Owner>();
  readonly #now: () => number;
  readonly #limits: { readonly perConnection: number; readonly total: number };

  /** @param now monotonic, milliseconds */
  constructor(now: () => number = () => performance.now(), most = { perConnection: 128, total: 32_768 }) {
    this.#now = now;
    this.#limits = most;
  }

  /** At the global limit, evicts the oldest: real clients use theirs within milliseconds. @throws Failure BUSY */
  issue(connected: ConnectedPeer): Buffer {
    const now = this.#now();
    const owner = this.#owners.get(connected) ?? { open: 0 };
    this.#owners.set(connected, owner);
    for (let oldest = this.#open.oldest(); oldest !== undefined; oldest = this.#open.oldest()) {
      const [name, { until }] = oldest;
      if (until > now && this.#open.size < this.#limits.total) break;
      this.#forget(name);
    }
    if (owner.open >= this.#limits.perConnection)
      throw new Failure('BUSY', `this connection has ${owner.open} unused challenges: use one, or wait 60 s`);
    const challenge = randomBytes(32);
    owner.open += 1;
    this.#open.set(challenge.toString('hex'), { owner, until: now + LIFETIME_MS });
    return challenge;
  }

  /** Consumes the challenge even if the attestation then fails. @throws Failure EVIDENCE_CHALLENGE_INVALID */
  take(connected: ConnectedPeer, challenge: Uint8Array): void {
    const name = challenge.length === 32 ? Buffer.from(challenge).toString('hex') : '';
    const found = this.#open.get(name);
    if (found !== undefined && found.owner === this.#owners.get(connected)) {
      this.#forget(name);
      if (found.until > this.#now()) return;
    }
    throw new Failure(
      'EVIDENCE_CHALLENGE_INVALID',
      'the challenge is unknown, already used, older than 60 s or from another connection or broker: call GetChallenge again',
    );
  }

  #forget(name: string): void {
    this.#open.get(name)!.owner.open -= 1;
    this.#open.delete(name);
  }
}
