/** Chooses the key versions that `verify` and `verify-mac` try, so that their input stays valid after a rotation. */

import { setImmediate } from 'node:timers/promises';
import { canonicalAlgorithmName } from '../../../hsm-adapters/algorithms.ts';
import type { Decision } from '../../../policy/decision.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import { DryRunReservation } from '../enforcement/dry-run-reservation.ts';
import { EmptyReservation, freeReservation, type UseReservation } from '../enforcement/reservation.ts';
import { allowanceDigest } from '../idempotency/retry-state.ts';
import { type KeyPermitted, Refused, type Reserved, type Use } from '../use.ts';
import type { SignatureFit, Verdict } from './operation.ts';
import type { StepParts } from './parts.ts';
import { permit } from './permit.ts';

/** A try of a MAC is a token call. One of a signature costs the token nothing, so only the deadline limits those. */
const MAX_MAC_TRIES = 8;
/** Skipping a version waits for nothing, so a long run of them would hold the event loop. */
const CANDIDATES_PER_TURN = 16;

interface Candidate {
  readonly version: number;
  readonly algorithm: string;
}

/** Each version after the default one is permitted as if the caller had named it. */
export class VersionSearch {
  tries = 1;
  readonly #parts: StepParts;
  readonly #use: Use;
  readonly #signature: SignatureFit | undefined;
  #default: KeyVersion | undefined;
  /** Newest first. One iterator, so that `findLater` continues where `first` stopped. */
  readonly #others: Iterator<Candidate, undefined>;
  #candidates = 0;
  #hasUntried = false;

  /** @param signature is undefined for a MAC */
  constructor(parts: StepParts, use: Use, signature?: SignatureFit) {
    this.#parts = parts;
    this.#use = use;
    this.#signature = signature;
    this.#others = this.#otherVersions();
  }

  /** Permits the named or default version. If there is none, or its algorithm rules it out, permits the next one. @throws Refused */
  async first(): Promise<KeyPermitted> {
    const { call, key, algorithm, decisionInputs } = this.#use;
    try {
      const permitted = this.#permit(this.#use, call.request?.boundVersion ?? decisionInputs.version);
      this.#default = permitted.version;
      return permitted;
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      this.#default = this.#parts.catalog.find(key, 0, canonicalAlgorithmName(algorithm));
      if (!this.#searchesAfter(error)) throw error;
      const other = await this.#next();
      if (other === undefined) throw error;
      return other;
    }
  }

  /** Returns the first match among the remaining versions that `charged`, the first try's reservation, pays for. */
  async findLater(
    charged: UseReservation,
    matches: (next: Reserved<KeyPermitted>) => Promise<boolean>,
  ): Promise<KeyPermitted | undefined> {
    for (let permitted = await this.#next(); permitted !== undefined; permitted = await this.#next()) {
      if (this.#signature === undefined && this.tries === MAX_MAC_TRIES) {
        this.#hasUntried = true;
        break;
      }
      const reservation = withoutNewCharge(permitted.decision, charged);
      if (reservation === undefined) {
        this.#hasUntried = true;
        continue;
      }
      this.tries++;
      if (await matches({ permitted, reservation })) return permitted;
    }
    return undefined;
  }

  verdict(first: KeyPermitted, matched: KeyPermitted | undefined): Verdict {
    const valid = matched !== undefined;
    return {
      valid,
      version: (matched ?? first).version.version,
      versionsUntried: !valid && this.#hasUntried,
    };
  }

  #searchesAfter({ failure }: Refused): boolean {
    const isBound = this.#use.call.request?.boundVersion !== undefined;
    if (failure.reason === 'KEY_UNUSABLE') return this.#default === undefined && !isBound;
    if (failure.reason !== 'REQUEST_INVALID') return false;
    // The caller must choose among the default version's algorithms, as it does to sign.
    return this.#use.algorithm !== '' || this.#default?.algorithms.length === 1;
  }

  async #next(): Promise<KeyPermitted | undefined> {
    const { call } = this.#use;
    for (;;) {
      if (++this.#candidates % CANDIDATES_PER_TURN === 0) await setImmediate();
      const { value: candidate } = this.#others.next();
      if (candidate === undefined) return undefined;
      if (call.aborted || performance.now() >= call.deadline) {
        this.#hasUntried = true;
        return undefined;
      }
      const permitted = this.#permitOther(candidate);
      if (permitted !== undefined) return permitted;
    }
  }

  #permitOther({ version, algorithm }: Candidate): KeyPermitted | undefined {
    const decisionInputs = { ...this.#use.decisionInputs, version };
    try {
      return this.#permit({ ...this.#use, algorithm, decisionInputs }, version);
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      // A caller learns nothing about a version that it may not use.
      if (error.failure.reason === 'POLICY_DENIED') return undefined;
      if (error.failure.reason !== 'REQUEST_INVALID') this.#hasUntried = true;
      return undefined;
    }
  }

  #permit(use: Use, wanted: number): KeyPermitted {
    const permitted = permit(this.#parts, use, wanted);
    try {
      this.#signature?.assertFits(permitted);
    } catch (error) {
      // This version may have made the signature, over a digest with another hash function.
      if (this.#signature?.hasSizeOf(permitted.version)) this.#hasUntried = true;
      throw error;
    }
    return permitted;
  }

  /** Reads each version's state when its turn comes, because it can change while a token works. */
  *#otherVersions(): Generator<Candidate, undefined> {
    const { catalog } = this.#parts;
    const { key, algorithm: named, decisionInputs } = this.#use;
    if (decisionInputs.version !== 0) return;
    for (const { version, algorithms } of catalog.versions(key).toReversed()) {
      if (version === this.#default?.version) continue;
      for (const algorithm of named === '' ? algorithms : [named]) {
        if (isTrusted(catalog.find(key, version))) yield { version, algorithm };
      }
    }
  }
}

/** Leaves out a compromised version that still decrypts: whoever stole it could forge the input. */
function isTrusted(version: KeyVersion | undefined): boolean {
  return version?.state === 'active' || version?.state === 'deactivated';
}

/** Returns the reservation under which a further try runs, or undefined if its rule has other costs than `charged`. */
function withoutNewCharge(decision: Decision, charged: UseReservation): UseReservation | undefined {
  const enforced = charged instanceof DryRunReservation ? charged.enforced : charged;
  if (enforced instanceof EmptyReservation) {
    const free = freeReservation(decision);
    if (free !== undefined) free.observed = charged.observed;
    return free;
  }
  // An approval names the version of the first try.
  if (charged.allowance === undefined || charged.allowance.quorum !== undefined) return undefined;
  const costs = allowanceDigest(charged.allowance);
  return decision.alternatives?.some((one) => allowanceDigest(one) === costs) ? charged : undefined;
}
