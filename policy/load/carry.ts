/**
 * Decides what a policy change does to each limit's count and each guard's history. Whatever takes over a count's
 * requests keeps that count if it measures the same, and is refused if it does not. Only a higher `epoch` starts afresh.
 */

import type { YamlPath } from '../source/source.ts';
import {
  afreshLine,
  frozenMessage,
  keepsLine,
  otherEpochMessage,
  otherMeasureMessage,
  returnsLine,
  type Shown,
  splitMessage,
} from './carry-messages.ts';
import type { PolicyComparison } from './change.ts';
import { shareUncovered } from './count-requests.ts';
import { type Predecessor, Succession } from './count-succession.ts';
import {
  type CountHistory,
  type CountLink,
  countsUntil,
  isShortWindow,
  measuresSame,
  type PolicyCount,
} from './counts.ts';
import type { LoadedPolicy } from './load.ts';

/** Its `links` and `retired` are what the broker must add to its history before it activates the change. */
export interface CarryPlan extends Pick<CountHistory, 'links' | 'retired'> {
  /** Both are lines for the diff, and so for approvers and the audit entry. */
  readonly kept: readonly string[];
  readonly afresh: readonly string[];
  readonly refusals: readonly { readonly path: YamlPath; readonly message: string }[];
  /** True if a broker that ignores the links would lose more than a short window. */
  readonly needsLinks: boolean;
}

interface CarryOptions {
  /** Without it, only the two policies are compared. */
  readonly countHistory?: CountHistory | undefined;
  /** Unix milliseconds. */
  readonly now?: number | undefined;
}

/** The counts of one id. */
type Heirs = readonly [PolicyCount, ...PolicyCount[]];

/** How long a staged rollout may go on charging the earlier counter. */
const ROLLOUT_MS = 86_400_000;

export function planCarry(before: LoadedPolicy, after: LoadedPolicy, options: CarryOptions = {}): CarryPlan {
  const { countHistory = { retired: [], links: [] }, now = 0 } = options;
  const succession = new Succession(before, after, countHistory.retired, now);
  return new CarryPlanner(succession, countHistory, now).plan();
}

export function refuseLostCounts({ before, after, options, report }: PolicyComparison): void {
  const { refusals } = planCarry(before.loaded, after.loaded, options);
  for (const { path, message } of refusals) report.refuse(path, message);
}

class CarryPlanner {
  readonly #succession: Succession;
  readonly #now: number;
  readonly #frozenRules: ReadonlySet<string>;
  readonly #oldLinks: ReadonlyMap<string, readonly CountLink[]>;
  readonly #links: CountLink[] = [];
  readonly #kept = new Set<string>();
  readonly #afresh = new Set<string>();
  readonly #refusals = new Map<string, CarryPlan['refusals'][number]>();
  #needsLinks = false;

  constructor(succession: Succession, history: CountHistory, now: number) {
    this.#succession = succession;
    this.#now = now;
    this.#frozenRules = new Set(history.frozenRules);
    this.#oldLinks = Map.groupBy(history.links, ({ to }) => to);
  }

  plan(): CarryPlan {
    for (const [first, ...others] of this.#succession.byId.values()) {
      if (first !== undefined) this.#decide([first, ...others]);
    }
    const retired = [...this.#succession.retired(), ...this.#succession.doubled()];
    return {
      links: this.#links,
      retired: retired.map((count) => ({ ...count, until: countsUntil(count, this.#now) })),
      kept: [...this.#kept],
      afresh: [...this.#afresh],
      refusals: [...this.#refusals.values()],
      needsLinks: this.#needsLinks,
    };
  }

  #decide(heirs: Heirs): void {
    const [heir] = heirs;
    const isNew = !this.#succession.wasActive(heir.id);
    const same: Predecessor[] = [];
    for (const one of heirs) {
      const all = this.#succession.predecessorsOf(one);
      const own = all.filter((old) => measuresSame(old, one));
      same.push(...own);
      if (isNew) this.#refuseOtherMeasures(one, all, own);
    }
    this.#refuseRevivedLinks(heirs);
    if (same.length === 0) return;
    const isUnused = isNew && !this.#succession.isResumable(heir.id);
    if (isUnused && same.every(({ epoch }) => epoch < heir.epoch)) {
      this.#afresh.add(afreshLine(heir, this.#shown(heir, latest(same))));
      return;
    }
    const freshEpoch = nextEpoch(heir, same);
    const kept = this.#withoutLowerEpochs(heirs, same).filter((old) => this.#mayKeep(heirs, old, freshEpoch));
    this.#refuseFrozenHistories(heir, latest(kept), freshEpoch);
    for (const old of kept) this.#link(heir, old);
    // The links of an active count are complete. Those of a retired one also lead to its other heirs.
    for (const old of latest(kept)) this.#copyLinks(heirs, old);
    if (kept.length > 0) this.#kept.add(keepsLine(heir, this.#shown(heir, latest(kept))));
  }

  /** Leaves out the retired counts of lower epochs, and reports those that no earlier change left behind. */
  #withoutLowerEpochs(heirs: Heirs, same: readonly Predecessor[]): Predecessor[] {
    const [heir] = heirs;
    const isWanted = ({ until, epoch }: Predecessor): boolean => until === undefined || epoch >= heir.epoch;
    const wanted = same.filter(isWanted);
    const successors = [...wanted, ...this.#succession.pastOf(heir.id)];
    const left = same.filter(
      (old) => !isWanted(old) && heirs.some((one) => shareUncovered(old, one, successors)),
    );
    if (left.length > 0) this.#afresh.add(afreshLine(heir, this.#shown(heir, left)));
    return wanted;
  }

  /** A freeze names a rule, so it does not follow the history. A lost budget stays exhausted under any name. */
  #refuseFrozenHistories(heir: PolicyCount, kept: readonly Predecessor[], freshEpoch: number): void {
    if (heir.kind !== 'guard' || this.#frozenRules.has(heir.name)) return;
    const frozen = this.#shown(heir, kept).find(({ name }) => this.#frozenRules.has(name));
    if (frozen !== undefined) this.#refuse(heir, frozenMessage(heir, frozen, freshEpoch));
  }

  /** Refuses a new count that replaces one with another period, subject, unit or expression. */
  #refuseOtherMeasures(heir: PolicyCount, all: readonly Predecessor[], same: readonly Predecessor[]): void {
    // A count that continues one of the active policy replaces no other.
    if (same.some(({ until }) => until === undefined)) return;
    const isResumed = same.length > 0 || this.#succession.isResumable(heir.id);
    const replaced = all.filter((old) => {
      if (isShortWindow(old) || heir.siblings.some((one) => measuresSame(old, one))) return false;
      if (old.until === undefined) return true;
      if (isResumed || isShortWindow(heir)) return false;
      return !heir.siblings.some(({ id, epoch }) => id !== heir.id && epoch > old.epoch);
    });
    const shown = this.#shown(heir, replaced);
    if (shown.length === 0) return;
    const lost = shown.find(({ epoch }) => epoch >= heir.epoch);
    if (lost === undefined) this.#afresh.add(afreshLine(heir, shown));
    // Refusing a rollback would keep nothing: a higher epoch loses the earlier count as well.
    else if (this.#succession.hasOnlyPastRequests(heir.id)) this.#afresh.add(returnsLine(heir, shown));
    else this.#refuse(heir, otherMeasureMessage(heir, lost, nextEpoch(heir, all)));
  }

  #mayKeep(heirs: Heirs, old: Predecessor, freshEpoch: number): boolean {
    const [heir] = heirs;
    if (heir.kind === 'guesses' && old.epoch !== heir.epoch) {
      this.#refuse(heir, otherEpochMessage(heir, { ...old, isForeign: false }, freshEpoch));
      return false;
    }
    // Nobody knows which part of a counter that stays in use belongs to the requests that leave it.
    const rival = this.#succession.rivalOf(heirs, old.id);
    if (rival === undefined) return true;
    const isRenamed = heirs.some((one) => this.#succession.isRenamed(one, old));
    const isNew = !this.#succession.wasActive(heir.id);
    if (isNew && this.#undoesMerge(heirs, rival)) return true;
    // Requests that move between two existing counters reset neither, unless their rules only trade names.
    if (isNew || isRenamed) this.#refuseSplit(heir, rival, freshEpoch);
    return false;
  }

  /** Refuses a limit that comes back while another one still keeps its count: each would count the other's uses. */
  #refuseRevivedLinks(heirs: Heirs): void {
    const [heir] = heirs;
    for (const { from } of this.#oldLinks.get(heir.id) ?? []) {
      const rival = this.#succession.rivalOf(heirs, from);
      if (rival === undefined || this.#succession.wereRivals(heir.id, from)) continue;
      const isBack = !this.#succession.wasActive(heir.id);
      if (!isBack && !this.#succession.wasActive(from)) continue;
      if (this.#undoesMerge(heirs, rival)) this.#kept.add(keepsLine(heir, this.#shown(heir, [rival])));
      else this.#refuseSplit(heir, rival, nextEpoch(heir, [rival]));
    }
  }

  /** True for a rollback, after which each part counts the other's uses too. In one rule, each use would count twice. */
  #undoesMerge(heirs: Heirs, rival: PolicyCount): boolean {
    if (heirs.some(({ siblings }) => siblings.some(({ id }) => id === rival.id))) return false;
    return [heirs[0], rival].every(({ id }) => this.#succession.hasOnlyPastRequests(id));
  }

  #refuseSplit(heir: PolicyCount, rival: PolicyCount, freshEpoch: number): void {
    if (isShortWindow(heir) || this.#succession.ownerOf(heir) !== this.#succession.ownerOf(rival)) return;
    this.#refuse(heir, splitMessage(heir, rival, freshEpoch));
  }

  #link(heir: PolicyCount, old: Predecessor): void {
    const until = old.until ?? countsUntil(old, this.#now + ROLLOUT_MS);
    this.#links.push({ to: heir.id, from: old.id, until });
    this.#needsLinks ||= !isShortWindow(heir);
    if (old.until !== undefined) return;
    // A higher epoch must not get back the count that it left behind.
    if (old.epoch > heir.epoch && this.#succession.isResumable(heir.id)) return;
    // Members that still enforce the active policy, or return to it, must see the new counter's uses.
    const isGone = !this.#succession.byId.has(old.id);
    if (isGone || heir.kind === 'guard') this.#links.push({ to: old.id, from: heir.id, until });
  }

  #copyLinks(heirs: Heirs, old: Predecessor): void {
    const [heir] = heirs;
    for (const link of this.#oldLinks.get(old.id) ?? []) {
      if (link.from === heir.id || this.#succession.rivalOf(heirs, link.from) !== undefined) continue;
      this.#links.push({ ...link, to: heir.id });
    }
  }

  #refuse({ id, path }: PolicyCount, message: string): void {
    this.#refusals.getOrInsert(id, { path, message });
  }

  #shown(heir: PolicyCount, counts: readonly Predecessor[]): Shown[] {
    const reader = this.#succession.ownerOf(heir);
    return counts.map((old) => ({
      ...old,
      isForeign: reader !== undefined && reader !== this.#succession.ownerOf(old),
    }));
  }
}

/** Returns those of the active policy, or else the retired ones. */
function latest(counts: readonly Predecessor[]): readonly Predecessor[] {
  const active = counts.filter(({ until }) => until === undefined);
  return active.length > 0 ? active : counts;
}

function nextEpoch(heir: PolicyCount, others: readonly Predecessor[]): number {
  return 1 + others.reduce((most, { epoch }) => Math.max(most, epoch), heir.epoch);
}
