/**
 * Decides what a policy change does to each limit's count and each guard's history. Whatever takes over a count's
 * requests keeps that count if it measures the same, and is refused if it does not. Only a higher `epoch` starts afresh.
 */

import type { YamlPath } from '../source/source.ts';
import {
  afreshLine,
  keepsLine,
  otherEpochMessage,
  otherMeasureMessage,
  type Shown,
  splitMessage,
} from './carry-messages.ts';
import type { PolicyComparison } from './change.ts';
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
export interface CarryPlan extends CountHistory {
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
  return new CarryPlanner(new Succession(before, after, countHistory.retired), countHistory, now).plan();
}

export function refuseLostCounts({ before, after, options, report }: PolicyComparison): void {
  const { refusals } = planCarry(before.loaded, after.loaded, options);
  for (const { path, message } of refusals) report.refuse(path, message);
}

class CarryPlanner {
  readonly #succession: Succession;
  readonly #now: number;
  readonly #retiredIds: ReadonlySet<string>;
  readonly #oldLinks: ReadonlyMap<string, readonly CountLink[]>;
  readonly #links: CountLink[] = [];
  readonly #kept = new Set<string>();
  readonly #afresh = new Set<string>();
  readonly #refusals = new Map<string, CarryPlan['refusals'][number]>();
  #needsLinks = false;

  constructor(succession: Succession, history: CountHistory, now: number) {
    this.#succession = succession;
    this.#now = now;
    this.#retiredIds = new Set(history.retired.map(({ id }) => id));
    this.#oldLinks = Map.groupBy(history.links, ({ to }) => to);
  }

  plan(): CarryPlan {
    for (const [first, ...others] of this.#succession.byId.values()) {
      if (first !== undefined) this.#decide([first, ...others]);
    }
    return {
      links: this.#links,
      retired: this.#succession
        .retired()
        .map((count) => ({ ...count, until: countsUntil(count, this.#now) })),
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
    const isUnused = isNew && !this.#retiredIds.has(heir.id);
    if (isUnused && same.every(({ epoch }) => epoch < heir.epoch)) {
      this.#afresh.add(afreshLine(heir, this.#shown(heir, latest(same))));
      return;
    }
    // A retired count of a lower epoch was left behind on purpose.
    const wanted = same.filter(({ until, epoch }) => until === undefined || epoch >= heir.epoch);
    const kept = wanted.filter((old) => this.#mayKeep(heirs, old, nextEpoch(heir, same)));
    for (const old of kept) this.#link(heir, old);
    // The links of an active count are complete. Those of a retired one also lead to its other heirs.
    for (const old of latest(kept)) this.#copyLinks(heirs, old);
    if (kept.length > 0) this.#kept.add(keepsLine(heir, this.#shown(heir, latest(kept))));
  }

  /** Refuses a new count that replaces one with another period, subject, unit or expression. */
  #refuseOtherMeasures(heir: PolicyCount, all: readonly Predecessor[], same: readonly Predecessor[]): void {
    // A count that continues one of the active policy replaces no other.
    if (same.some(({ until }) => until === undefined)) return;
    const isResumed = same.length > 0 || this.#retiredIds.has(heir.id);
    const replaced = all.filter((old) => {
      if (isShortWindow(old) || heir.siblings.some((one) => measuresSame(old, one))) return false;
      if (old.until === undefined) return true;
      if (isResumed || isShortWindow(heir)) return false;
      return !heir.siblings.some(({ id, epoch }) => id !== heir.id && epoch > old.epoch);
    });
    const shown = this.#shown(heir, replaced);
    const lost = shown.find(({ epoch }) => epoch >= heir.epoch);
    if (lost !== undefined) this.#refuse(heir, otherMeasureMessage(heir, lost, nextEpoch(heir, all)));
    else if (shown.length > 0) this.#afresh.add(afreshLine(heir, shown));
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
    // Requests that move between two existing counters reset neither.
    if (!this.#succession.wasActive(heir.id)) this.#refuseSplit(heir, rival, freshEpoch);
    return false;
  }

  /** Refuses a limit that comes back while another one still keeps its count: each would count the other's uses. */
  #refuseRevivedLinks(heirs: Heirs): void {
    const [heir] = heirs;
    for (const { from } of this.#oldLinks.get(heir.id) ?? []) {
      const rival = this.#succession.rivalOf(heirs, from);
      if (rival === undefined || this.#succession.wereRivals(heir.id, from)) continue;
      const isBack = !this.#succession.wasActive(heir.id);
      if (isBack || this.#succession.wasActive(from)) {
        this.#refuseSplit(heir, rival, nextEpoch(heir, [rival]));
      }
    }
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
