/**
 * Tells which tries of a request the deployment must recognise, and what each try released or may have spent.
 *
 * A retry counts again in these cases only, because the caller supplies the content of every other operation:
 * - The signed bytes of a JWT, an X.509 certificate or an SSH certificate differ.
 * - `Encrypt`, `GenerateDataKey`, `GenerateRandom` or `ClaimKey` returns another ciphertext, key or random value.
 * - `Decrypt` tests a guess under a limit on guesses.
 *
 * A result counts in the period of the first try that may have paid for it. While the deployment must remember a
 * request, a retry must get the same content, no limit may refuse it, and no HSM may sign a stored certificate
 * again. A try explains a later `RATE_LIMITED`, or a use that `policy limits` shows of a lifetime budget, only if it
 * may have used the key or its broker lost the database while it ran.
 */

import type { Model } from './model.ts';
import { hasSucceeded, mayHaveSpent, type Use } from './outcome.ts';
import { BUILT, DAY, HOURLY_MAX, isBudgeted, isLeased, MINUTE, QUORUMS, SHORT_RETENTION } from './terms.ts';

/** How long a broker caches a response, and links a retry to its first audit entry. */
const CACHE_TTL = 15 * MINUTE;
/** A broker may forget a request this much earlier than the model, whose requests take no time. */
const MARGIN = MINUTE / 2;

/** The broker stores nothing about these, so only its response cache recognises a retry. */
const SECRET = ['encrypt', 'decrypt', 'decrypt-raw', 'mac', 'verify-mac'];
/** These ignore the request's ID. */
const GENERATED = ['generate-data-key', 'random'];

type Try = Omit<Use, 'paidAt'>;
type Links = Pick<Use, 'retryOf' | 'repeats' | 'paidAt' | 'isFree' | 'sharesCharge'>;

export class Retries {
  /** True once the brokers have a tiny response cache, and keep their records for `SHORT_RETENTION`. */
  isMemoryShort = false;
  readonly #model: Model;

  constructor(model: Model) {
    this.#model = model;
  }

  /** Returns the earlier tries of a request, oldest first. A client retries by sending the same fields again. */
  before(use: Try): Use[] {
    if (use.fields.requestId === undefined) return [];
    return this.#model.uses.filter(({ fields, order }) => fields === use.fields && order < use.order);
  }

  /** Relates a try to the earlier ones. Call it when the try ends, because the accidents so far matter. */
  linksOf(use: Try): Links {
    const earlier = this.before(use);
    const repeats = earlier.find((other) => hasSucceeded(use) && isSameResult(other, use));
    const unfinished = earlier.slice(earlier.findLastIndex(hasSucceeded) + 1).find(mayHaveSpent);
    const remembered = earlier.filter((other) => mayHaveSpent(other) && this.#remembers(other, use));
    const isFree = remembered.some(hasSucceeded);
    return {
      retryOf: earlier[0],
      repeats,
      paidAt: repeats?.paidAt ?? unfinished?.at ?? use.at,
      isFree,
      sharesCharge: isFree || remembered.some(({ at }) => use.at - at <= MINUTE),
    };
  }

  /** A retry that the deployment recognises gets the same content, and a certificate is not signed again. */
  check(use: Use): void {
    if (!use.isFree || !hasSucceeded(use)) return;
    const { host, workload, operation, repeats, concurrent, signings } = use;
    const { verdicts } = this.#model;
    if (repeats === undefined) {
      verdicts.violation(
        'spent-twice',
        `${host} gave a recognised retry of ${operation} by ${workload} new content`,
      );
      return;
    }
    if (operation !== 'sign-certificate') return;
    const previous = this.before(use).findLast((other) => isSameResult(other, use));
    // Two members that get a request at the same moment may both sign it.
    if (previous.concurrent === concurrent || signings <= previous.signings) return;
    verdicts.violation('spent-twice', `${host} signed a stored certificate of ${workload} again`);
  }

  explains(use: Use): boolean {
    return this.#hasReplacedVersion(use) || this.#hasWrongDates(use);
  }

  /** A retry fails if a wrong clock dated its document, and has been corrected since. */
  #hasWrongDates(use: Use): boolean {
    const { reason, message } = use.refusal;
    if (reason !== 'REQUEST_INVALID' || !message.includes('clock was corrected')) return false;
    const { clocks, verdicts } = this.#model;
    const wasWrong = this.before(use).some((other) => mayHaveSpent(other) && other.at <= clocks.wrongUntil);
    if (wasWrong) verdicts.excuse('wrongClock');
    return wasWrong;
  }

  /** A retry fails if it is bound to a key version that has been replaced since. */
  #hasReplacedVersion(use: Use): boolean {
    if (use.refusal.reason !== 'KEY_UNUSABLE' || !mayBeBound(use)) return false;
    const isReplaced = this.before(use).some(
      (other) =>
        mayHaveSpent(other) && (other.response?.version ?? other.activeVersion) !== use.activeVersion,
    );
    if (isReplaced) this.#model.verdicts.excuse('boundVersion');
    return isReplaced;
  }

  #remembers(earlier: Use, use: Try): boolean {
    if (GENERATED.includes(use.operation) || use.workload === 'vault') return false;
    if (earlier.lostBy !== undefined) return false;
    if (this.#model.situation.hadSince(earlier.paidAt, 'recovery', 'membership', 'wrong-clock')) return false;
    if (this.#isCached(earlier, use)) return true;
    if (SECRET.includes(use.operation)) return false;
    return this.#isRecorded(earlier, use) || isLogged(earlier, use);
  }

  #isCached(earlier: Use, { host, at }: Try): boolean {
    if (this.isMemoryShort || earlier.host !== host) return false;
    return this.#model.startedAt.get(host) < earlier.at && at - earlier.paidAt < CACHE_TTL - MARGIN;
  }

  #isRecorded(earlier: Use, { workload, operation, host, at }: Try): boolean {
    const retention = this.isMemoryShort ? SHORT_RETENTION : DAY;
    if (at - earlier.paidAt > retention - MARGIN) return false;
    if (isBudgeted(workload)) return true;
    if (workload in HOURLY_MAX && !isLeased(workload) && this.#model.situation.foundedAt < earlier.paidAt)
      return true;
    if (operation !== 'sign-certificate' || !hasSucceeded(earlier)) return false;
    // Without a reservation, a certificate has no record after an outage, and no other member waits for one.
    return !earlier.lackedDatabase && earlier.host === host;
  }
}

/** An audit entry proves that the caller's own content was paid for. It does not hold what the broker built. */
function isLogged(earlier: Use, { workload, operation, host, at }: Try): boolean {
  if (BUILT.includes(operation) || operation === 'verify' || isBudgeted(workload)) return false;
  return earlier.host === host && at - earlier.paidAt < CACHE_TTL - MARGIN;
}

function isSameResult(earlier: Use, use: Try): boolean {
  return hasSucceeded(earlier) && earlier.result.content === use.result.content;
}

function mayBeBound({ workload, operation }: Use): boolean {
  return BUILT.includes(operation) || workload in QUORUMS;
}
