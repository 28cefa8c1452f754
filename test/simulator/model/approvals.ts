/** Check 2: every key use and change that needs an approval has its own, with enough votes, after its wait and in time. */

import type { Model } from './model.ts';
import type { Use } from './outcome.ts';
import { DAY, MINUTE, QUORUMS, type Quorum, SECOND } from './terms.ts';

/** A key use or an operator's change. */
type Spend = Pick<Use, 'order' | 'host' | 'file' | 'lostBy'>;

interface ApprovalRequest {
  readonly id: string;
  /** A workload, or `operator`. */
  readonly requester: string;
  readonly content: string;
  readonly openedAt: number;
  /** The approvers whose vote may have arrived, and when its command ended. */
  readonly voters: Map<string, number>;
  readonly spends: Spend[];
  /** True if its last approver was told that it is approved, and nothing has happened that could void it. */
  isGranted?: boolean;
  /** True if a signing key got another version since it was opened, so later votes may grant nothing. */
  isOutdated?: boolean;
  /** When an approver was first told that the rejection succeeded. */
  rejectedAt?: number;
}

/** The manual promises 30 days. */
const REJECTION_SHOWN_MS = 29 * DAY;

export class Approvals {
  readonly #model: Model;
  readonly #requests = new Map<string, ApprovalRequest>();

  constructor(model: Model) {
    this.#model = model;
  }

  get spends(): Spend[] {
    return [...this.#requests.values()].flatMap(({ spends }) => spends);
  }

  opened(id: string, requester: string, content: string): void {
    const openedAt = this.#model.now();
    this.#requests.getOrInsert(id, { id, requester, content, openedAt, voters: new Map(), spends: [] });
  }

  voted(id: string, person: string): void {
    this.#requests.get(id).voters.getOrInsert(person, this.#model.now());
  }

  rejected(id: string): void {
    const request = this.#requests.get(id);
    if (request !== undefined) request.rejectedAt ??= this.#model.now();
  }

  /** Check 4: whoever approves a repeat of a rejected request is shown that rejection, and no invented one. */
  checkRepeat(id: string, shown: readonly { id: string; isSame: boolean }[]): void {
    const { restrictions, clocks, verdicts } = this.#model;
    for (const other of shown) {
      if (restrictions.stateOf(`close ${other.id}`) !== 'lifted') continue;
      verdicts.violation('false-answer', `the request ${id} shows a rejection that nobody made`);
    }
    const { requester, content } = this.#requests.get(id);
    // The same command can ask for another change, such as one of the next key version.
    if (requester === 'operator' || shown.some(({ isSame }) => isSame)) return;
    // A wrong clock misdates a rejection.
    const since = Math.max(this.#model.now() - REJECTION_SHOWN_MS, clocks.wrongUntil);
    const hidden = this.#for(requester, content).find(
      (one) =>
        one.id !== id && one.rejectedAt > since && restrictions.stateOf(`close ${one.id}`) === 'confirmed',
    );
    if (hidden === undefined) return;
    verdicts.violation('false-answer', `the request ${id} hides that ${hidden.id} was rejected`);
  }

  granted(id: string): void {
    const request = this.#requests.get(id);
    request.isGranted = !request.isOutdated;
  }

  signingKeyChanged(): void {
    this.forgetGrants();
    for (const request of this.#requests.values()) request.isOutdated = request.requester !== 'operator';
  }

  forgetGrants(): void {
    for (const request of this.#requests.values()) request.isGranted = false;
  }

  latest(requester: string): string | undefined {
    return [...this.#requests.values()].findLast((request) => request.requester === requester)?.id;
  }

  /** True if the broker has no reason to ask for this approval again. */
  isGranted(requester: string, content: string): boolean {
    const latestOpening = this.#model.now() + MINUTE - QUORUMS[requester].withinMs;
    return this.#for(requester, content).some(
      ({ isGranted, openedAt }) => isGranted && openedAt > latestOpening,
    );
  }

  /** Charges a success to the oldest request that allows it. */
  spend(requester: string, content: string, spend: Spend): void {
    const { verdicts } = this.#model;
    const requests = this.#for(requester, content);
    const judged = requests.map((request) => ({ request, flaws: this.#flawsOf(request, spend) }));
    const usable =
      judged.find(({ flaws }) => flaws.length === 0) ??
      judged.find(({ flaws }) => flaws.every(({ limit }) => limit));
    if (usable === undefined) {
      const why = judged.at(-1)?.flaws.find(({ limit }) => !limit).text ?? 'was never requested';
      verdicts.violation('spent-twice', `${spend.host} allowed \`${content}\`, whose approval ${why}`);
      return;
    }
    for (const { limit } of usable.flaws) verdicts.excuse(limit);
    usable.request.spends.push(spend);
  }

  #for(requester: string, content: string): ApprovalRequest[] {
    return [...this.#requests.values()].filter(
      (one) => one.requester === requester && one.content === content,
    );
  }

  /** Lists the reasons against using a request now, each with the limit that excuses it, if any. */
  #flawsOf({ id, requester, openedAt, voters, spends }: ApprovalRequest, { host, file }: Spend) {
    const { restrictions, clocks } = this.#model;
    const now = this.#model.now();
    const quorum = QUORUMS[requester];
    const flaws = [];
    if (restrictions.appliesAt(`close ${id}`, host)) flaws.push({ text: 'was rejected or withdrawn' });

    const counted = [...voters.keys()].filter(
      (name) => !restrictions.appliesAt(`freeze approver ${name}`, host),
    );
    if (!isMet(quorum, counted)) flaws.push({ text: 'lacks votes' });

    const hadWrongClock = openedAt <= clocks.wrongUntil;
    // A vote arrives a little before its command ends.
    const waited = counted.filter((name) => voters.get(name) + quorum.waitMs - 30 * SECOND <= now);
    if (!isMet(quorum, waited)) {
      // Two members with the same wrong time confirm each other.
      const mayBeConfirmed = hadWrongClock && clocks.wrongDates > 1;
      flaws.push({ text: 'is in its waiting period', limit: mayBeConfirmed && 'wrongClock' });
    }
    if (now > openedAt + quorum.withinMs + MINUTE) {
      flaws.push({ text: 'has expired', limit: hadWrongClock && clocks.wrongStarts > 0 && 'wrongClock' });
    }
    if (spends.length >= quorum.uses) {
      const remembered = spends.filter(({ lostBy }) => lostBy !== 'reverted-broker');
      flaws.push({ text: 'is used up', limit: remembered.length < quorum.uses && 'revertedBroker' });
    }
    const signed = spends.filter((spend) => file !== undefined && spend.file === file);
    if (signed.length > 0) {
      const isForgotten = signed.every(({ lostBy }) => lostBy === 'reverted-broker');
      flaws.push({ text: `has covered ${file} before`, limit: isForgotten && 'revertedBroker' });
    }
    return flaws;
  }
}

function isMet({ branches }: Quorum, voters: readonly string[]): boolean {
  return branches.some((people) => people.every((person) => voters.includes(person)));
}
