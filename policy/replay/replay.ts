/** Replays audited requests under another policy for `policy simulate`, in log order and in bounded memory. */

import type { KeyUseQuery } from '../decision.ts';
import { BoundedMap } from '../names/bounded-map.ts';
import { delegatingSubject } from '../names/identity-facts.ts';
import type { Operation } from '../operations.ts';
import { explainRecorded, type UnjudgedRule, unjudgedRules } from './missing-content.ts';
import { NO_PRIVATE_CLAIMS } from './recorded-content.ts';
import { RawKeys, type RecordedRequest, readRecordedEntry } from './recorded-entry.ts';
import {
  explainDenial,
  PolicyReplayer,
  type ReplayedDecision,
  type ReplayedPolicy,
} from './replay-player.ts';

/** Similar requests whose decision changes. Needing approval ranks between allowed and denied. */
interface ChangedDecision {
  readonly change: 'now denied' | 'now allowed';
  readonly workload: string;
  readonly key: string;
  readonly operation: Operation;
  /** The deciding rule's id, or empty if no rule matched. */
  readonly ruleBefore: string;
  readonly ruleAfter: string;
  /** The explanation for the group's first request. */
  readonly why: string;
  readonly requests: number;
  /** The leaf indexes of the first few requests. */
  readonly entries: readonly number[];
  readonly firstTime: string;
  readonly lastTime: string;
}

interface Unreplayed {
  readonly workload: string;
  readonly key: string;
  readonly operation: Operation;
  readonly why: string;
  readonly requests: number;
  readonly entries: readonly number[];
}

export interface SimulationReport {
  readonly policyHash: string;
  /** The number of entries read, including those that are not decisions. */
  readonly entries: number;
  readonly requests: number;
  readonly stillAllowed: number;
  readonly stillDenied: number;
  /** How many of `stillAllowed` are now allowed by a different rule. */
  readonly byAnotherRule: number;
  readonly nowDenied: number;
  readonly nowAllowed: number;
  /** The number of requests whose inputs were not fully recorded. */
  readonly cannotReplay: number;
  /** How many of `cannotReplay` depend on content, such as a JWT's claim, that an entry does not hold. */
  readonly lackingContent: number;
  readonly firstTime: string;
  readonly lastTime: string;
  readonly flips: readonly ChangedDecision[];
  readonly unreplayed: readonly Unreplayed[];
  /** The number of changed decisions that did not fit in `flips`. */
  readonly otherFlips: number;
  /** True if the `unique` guard history overflowed, so the simulation may have missed duplicates. */
  readonly isGuardHistoryCut: boolean;
}

type Outcome =
  'still allowed' | 'still denied' | 'now denied' | 'now allowed' | 'cannot replay' | 'lacks content';

/** What an entry added to the report. An entry that counts repeated denials stands for several requests. */
export interface Counted {
  readonly outcome: Outcome;
  readonly requests: number;
}

/** Adds requests to the count of one outcome. */
type Counter = (requests: number) => Counted;

interface ChangeGroup {
  readonly flip: Omit<ChangedDecision, 'requests' | 'lastTime' | 'entries'>;
  readonly entries: number[];
  requests: number;
  lastTime: string;
}

interface SimulationOptions {
  /** The maximum number of groups in `flips`. Defaults to 10,000. */
  readonly maxFlips?: number | undefined;
  /** The number of leaf indexes to keep per group. Defaults to 20. */
  readonly entriesPerFlip?: number | undefined;
}

const MAX_FLIPS = 10_000;
const ENTRIES_PER_FLIP = 20;
// Explanations are expensive because each evaluates every rule.
const MAX_EXPLAINED = 200;
const MAX_GUARD_VALUES = 1_000_000;
const REMEMBERED_REFUSALS = 10_000;
const NO_INPUTS = 'the entry lacks inputs that the rules need';
const ONLY_COUNTED = 'they repeated the denial in this entry, and the log has none of their claims';
const UNCOUNTED = 'a counter that is not in the audit log refused it';
const UNCERTAIN_COUNTER = 'it shares a limit or guard with an earlier request that cannot be judged';

export class Simulation {
  readonly #player: PolicyReplayer;
  readonly #maxFlips: number;
  readonly #entriesPerFlip: number;
  readonly #counts = {
    'still allowed': 0,
    'still denied': 0,
    'now denied': 0,
    'now allowed': 0,
    'cannot replay': 0,
    'lacks content': 0,
  };
  readonly #flips = new Map<string, ChangeGroup>();
  readonly #unreplayed = new Map<
    string,
    { entries: number[]; requests: number; of: Omit<Unreplayed, 'entries' | 'requests'> }
  >();
  /** The ids of the limits and guards that a request may have used, although it could not be judged. */
  readonly #uncertainCounters = new Set<string>();
  /** The counting functions of recent denials by leaf index, for entries that summarize their repeats. */
  readonly #refusals = new BoundedMap<number, Counter>(REMEMBERED_REFUSALS);
  readonly #rawKeys = new RawKeys();
  #entries = 0;
  #byAnotherRule = 0;
  #otherFlips = 0;
  #firstTime = '';
  #lastTime = '';

  constructor(policy: ReplayedPolicy, options: SimulationOptions = {}) {
    this.#player = new PolicyReplayer(policy, MAX_GUARD_VALUES);
    this.#maxFlips = options.maxFlips ?? MAX_FLIPS;
    this.#entriesPerFlip = options.entriesPerFlip ?? ENTRIES_PER_FLIP;
  }

  /** @param entry a parsed audit entry; call in log order */
  add(entry: unknown): Counted | undefined {
    this.#entries++;
    const recorded = readRecordedEntry(entry);
    this.#rawKeys.learn(recorded);
    switch (recorded.kind) {
      case 'other':
      case 'key':
      case 'crl':
        return undefined;
      case 'repeats': {
        const again = recorded.first === undefined ? undefined : this.#refusals.get(recorded.first);
        return (again ?? this.#counting('cannot replay'))(recorded.count);
      }
      case 'request':
        return this.#replay(recorded.request);
      default:
        return recorded satisfies never;
    }
  }

  #replay(request: RecordedRequest): Counted {
    if (this.#firstTime === '') this.#firstTime = request.time;
    this.#lastTime = request.time;
    const count = this.#decideAgain(request);
    if (request.effect === 'deny') this.#refusals.set(request.leaf, this.#countingRepeats(request, count));
    return count(1);
  }

  /** The log only counts the repeats of a denial. They take its outcome, unless that depends on their own claims. */
  #countingRepeats(first: RecordedRequest, likeFirst: Counter): Counter {
    if (first.query.operation !== 'sign-jwt' || first.isKeyAbsent) return likeFirst;
    return (requests) => {
      const unjudged = unjudgedRules(this.#player.policy, { ...first, marked: NO_PRIVATE_CLAIMS });
      if (unjudged.length === 0) return likeFirst(requests);
      return this.#recordUnreplayable(first, ONLY_COUNTED, 'lacks content')(requests);
    };
  }

  /** Returns undefined if the entry has all that the policy needs to decide the request. */
  #countIfUnknown(request: RecordedRequest): Counter | undefined {
    const { query, identity, isIncomplete } = request;
    const { policy } = this.#player;
    // Without `decisionInputs` the query has no subject, so it would be decided for the actor only.
    if (identity === undefined || (isIncomplete && delegatingSubject(identity) !== undefined)) {
      return this.#recordUnreplayable(request, NO_INPUTS);
    }
    const unjudged = unjudgedRules(policy, request);
    if (unjudged.length > 0) return this.#recordUnjudged(request, unjudged);
    if (isIncomplete && policy.decide(query).effect === 'deny') {
      // Conditions, windows and content constraints failed for lack of input. If they matter, the outcome is unknown.
      const mayAllow = policy.usableOperations(query.spiffeId, query.key).includes(query.operation);
      if (mayAllow) return this.#recordUnreplayable(request, NO_INPUTS);
    }
    if (request.isUncounted && policy.decide(query).effect === 'allow') {
      return this.#recordUnreplayable(request, UNCOUNTED);
    }
    return undefined;
  }

  #recordUnjudged(request: RecordedRequest, unjudged: readonly UnjudgedRule[]): Counter {
    for (const { counters, mayApply } of this.#player.policy.contentReaders(request.query)) {
      for (const { id } of mayApply ? counters : []) this.#uncertainCounters.add(id);
    }
    const why = unjudged.map(({ rule, field }) => `the rule ${rule} reads ${field}`).join('; ');
    return this.#recordUnreplayable(request, why, 'lacks content');
  }

  #hasUncertainCounter(query: KeyUseQuery): boolean {
    if (this.#uncertainCounters.size === 0) return false;
    const { alternatives = [] } = this.#player.policy.decide(query);
    const counters = alternatives.flatMap(({ limits, guards }) => [...limits, ...guards]);
    return counters.some(({ id }) => this.#uncertainCounters.has(id));
  }

  /** Replays the request and returns a function that adds to its outcome's count. */
  #decideAgain(request: RecordedRequest): Counter {
    const { query, effect } = request;
    if (request.isKeyAbsent) return this.#counting('still denied');
    const unknown = this.#countIfUnknown(request);
    if (unknown !== undefined) return unknown;
    const played = this.#player.play(query, {
      isApproved: effect === 'allow' && request.isAsked,
      isRawKey: this.#rawKeys.has(query.key),
      isTypedKey: this.#rawKeys.isTyped(query.key),
    });
    if (played.effect === 'allow' && request.isUnused) played.release();
    if (played.effect !== 'deny' && this.#hasUncertainCounter(query)) {
      return this.#recordUnreplayable(request, UNCERTAIN_COUNTER, 'lacks content');
    }
    if (accessLevel(played.effect, played.quorum !== '') !== accessLevel(effect, request.isAsked))
      return this.#recordChange(request, played);
    if (effect === 'deny') return this.#counting('still denied');
    if (played.rule !== request.rule) this.#byAnotherRule++;
    return this.#counting('still allowed');
  }

  #counting(outcome: Outcome): Counter {
    return (requests) => {
      this.#counts[outcome] += requests;
      return { outcome, requests };
    };
  }

  #recordUnreplayable(
    { query, leaf }: RecordedRequest,
    why: string,
    outcome: Outcome = 'cannot replay',
  ): Counter {
    const of = { workload: query.spiffeId, key: query.key, operation: query.operation, why };
    const name = JSON.stringify(of);
    let group = this.#unreplayed.get(name);
    if (group === undefined && this.#unreplayed.size < this.#maxFlips) {
      group = { entries: [], requests: 0, of };
      this.#unreplayed.set(name, group);
    }
    if (group !== undefined && group.entries.length < this.#entriesPerFlip) group.entries.push(leaf);
    return (requests) => {
      if (group !== undefined) group.requests += requests;
      return this.#counting(outcome)(requests);
    };
  }

  #recordChange(request: RecordedRequest, played: ReplayedDecision): Counter {
    const { query, leaf, time, rule } = request;
    const before = accessLevel(request.effect, request.isAsked);
    const after = accessLevel(played.effect, played.quorum !== '');
    const change = after < before ? 'now denied' : 'now allowed';
    const { spiffeId: workload, key, operation } = query;
    const name = JSON.stringify([change, workload, key, operation, rule, played.rule, after]);
    let group = this.#flips.get(name);
    if (group === undefined && this.#flips.size < this.#maxFlips) {
      const why = this.#whyChanged(request, played);
      group = {
        flip: {
          change,
          workload,
          key,
          operation,
          ruleBefore: rule,
          ruleAfter: played.rule,
          why,
          firstTime: time,
        },
        entries: [],
        requests: 0,
        lastTime: time,
      };
      this.#flips.set(name, group);
    }
    if (group !== undefined && group.entries.length < this.#entriesPerFlip) group.entries.push(leaf);
    return (requests) => {
      if (group === undefined) this.#otherFlips += requests;
      else {
        group.requests += requests;
        group.lastTime = time;
      }
      return this.#counting(change)(requests);
    };
  }

  #whyChanged(request: RecordedRequest, { effect, quorum, why }: ReplayedDecision): string {
    if (quorum !== '') return `needs ${quorum}`;
    if (effect === 'allow') return request.isAsked ? 'without approvals' : '';
    if (why !== '' || this.#flips.size >= MAX_EXPLAINED) return why;
    return explainDenial(explainRecorded(this.#player.policy, request));
  }

  report(): SimulationReport {
    const counts = this.#counts;
    return {
      policyHash: this.#player.policy.hash,
      entries: this.#entries,
      requests:
        counts['still allowed'] + counts['still denied'] + counts['now denied'] + counts['now allowed'],
      stillAllowed: counts['still allowed'],
      stillDenied: counts['still denied'],
      byAnotherRule: this.#byAnotherRule,
      nowDenied: counts['now denied'],
      nowAllowed: counts['now allowed'],
      cannotReplay: counts['cannot replay'] + counts['lacks content'],
      lackingContent: counts['lacks content'],
      firstTime: this.#firstTime,
      lastTime: this.#lastTime,
      flips: [...this.#flips.values()]
        .map(({ flip, entries, requests, lastTime }) => ({ ...flip, entries, requests, lastTime }))
        .sort(
          (a, b) =>
            Number(a.change === 'now allowed') - Number(b.change === 'now allowed') ||
            b.requests - a.requests,
        ),
      unreplayed: [...this.#unreplayed.values()]
        .map(({ of, entries, requests }) => ({ ...of, requests, entries }))
        .sort((a, b) => b.requests - a.requests),
      otherFlips: this.#otherFlips,
      isGuardHistoryCut: this.#player.guards.isFull,
    };
  }
}

const [DENIED, WITH_APPROVALS, ALLOWED] = [0, 1, 2] as const;

/** Ranks an outcome for comparison. Whether approvers approved is ignored, because the policy does not decide that. */
function accessLevel(effect: ReplayedDecision['effect'], isAsked: boolean): 0 | 1 | 2 {
  if (isAsked) return WITH_APPROVALS;
  return effect === 'allow' ? ALLOWED : DENIED;
}
