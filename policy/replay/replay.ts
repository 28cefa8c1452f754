/** Replays audited requests under another policy for `policy simulate`, in log order and in bounded memory. */

import type { KeyUseQuery } from '../decision.ts';
import { BoundedMap } from '../names/bounded-map.ts';
import { delegatingSubject } from '../names/identity-facts.ts';
import type { Operation } from '../operations.ts';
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
  readonly firstTime: string;
  readonly lastTime: string;
  readonly flips: readonly ChangedDecision[];
  readonly unreplayed: readonly Unreplayed[];
  /** The number of changed decisions that did not fit in `flips`. */
  readonly otherFlips: number;
  /** True if the `unique` guard history overflowed, so the simulation may have missed duplicates. */
  readonly isGuardHistoryCut: boolean;
}

type Outcome = 'still allowed' | 'still denied' | 'now denied' | 'now allowed' | 'cannot replay';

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
  };
  readonly #flips = new Map<string, ChangeGroup>();
  readonly #unreplayed = new Map<string, { entries: number[]; requests: number; of: KeyUseQuery }>();
  /** The counting functions of recent denials by leaf index, for entries that summarize their repeats. */
  readonly #refusals = new BoundedMap<number, (count: number) => void>(REMEMBERED_REFUSALS);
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
  add(entry: unknown): void {
    this.#entries++;
    const recorded = readRecordedEntry(entry);
    this.#rawKeys.learn(recorded);
    switch (recorded.kind) {
      case 'other':
      case 'key':
      case 'crl':
        return;
      case 'repeats': {
        const again = recorded.first === undefined ? undefined : this.#refusals.get(recorded.first);
        if (again === undefined) this.#counts['cannot replay'] += recorded.count;
        else again(recorded.count);
        return;
      }
      case 'request':
        this.#replay(recorded.request);
        return;
      default:
        recorded satisfies never;
    }
  }

  #replay(request: RecordedRequest): void {
    if (this.#firstTime === '') this.#firstTime = request.time;
    this.#lastTime = request.time;
    const count = this.#decideAgain(request);
    count(1);
    if (request.effect === 'allow') return;
    this.#refusals.set(request.leaf, count);
  }

  /** Replays the request and returns a function that adds to its outcome's count. */
  #decideAgain(request: RecordedRequest): (requests: number) => void {
    const { query, effect } = request;
    const { policy } = this.#player;
    if (request.isKeyAbsent) return this.#counting('still denied');
    // Without `decisionInputs` the query has no subject, so it would be decided for the actor only.
    if (
      request.identity === undefined ||
      (request.isIncomplete && delegatingSubject(request.identity) !== undefined)
    )
      return this.#recordUnreplayable(request);
    if (request.isIncomplete && policy.decide(query).effect === 'deny') {
      // Conditions, windows and content constraints failed for lack of input. If they matter, the outcome is unknown.
      if (policy.usableOperations(query.spiffeId, query.key).includes(query.operation)) {
        return this.#recordUnreplayable(request);
      }
    }
    if (request.isUncounted && policy.decide(query).effect === 'allow')
      return this.#recordUnreplayable(request);
    const played = this.#player.play(query, {
      isApproved: effect === 'allow' && request.isAsked,
      isRawKey: this.#rawKeys.has(query.key),
      isTypedKey: this.#rawKeys.isTyped(query.key),
    });
    if (played.effect === 'allow' && request.isUnused) played.release();
    if (accessLevel(played.effect, played.quorum !== '') !== accessLevel(effect, request.isAsked))
      return this.#recordChange(request, played);
    if (effect === 'deny') return this.#counting('still denied');
    if (played.rule !== request.rule) this.#byAnotherRule++;
    return this.#counting('still allowed');
  }

  #counting(outcome: Outcome): (requests: number) => void {
    return (requests) => {
      this.#counts[outcome] += requests;
    };
  }

  #recordUnreplayable({ query, leaf }: RecordedRequest): (requests: number) => void {
    const name = JSON.stringify([query.spiffeId, query.key, query.operation]);
    let group = this.#unreplayed.get(name);
    if (group === undefined && this.#unreplayed.size < this.#maxFlips) {
      group = { entries: [], requests: 0, of: { ...query, decisionInputs: undefined } };
      this.#unreplayed.set(name, group);
    }
    if (group !== undefined && group.entries.length < this.#entriesPerFlip) group.entries.push(leaf);
    return (requests) => {
      this.#counts['cannot replay'] += requests;
      if (group !== undefined) group.requests += requests;
    };
  }

  #recordChange(request: RecordedRequest, played: ReplayedDecision): (requests: number) => void {
    const { query, leaf, time, rule } = request;
    const before = accessLevel(request.effect, request.isAsked);
    const after = accessLevel(played.effect, played.quorum !== '');
    const change = after < before ? 'now denied' : 'now allowed';
    const { spiffeId: workload, key, operation } = query;
    const name = JSON.stringify([change, workload, key, operation, rule, played.rule, after]);
    let group = this.#flips.get(name);
    if (group === undefined && this.#flips.size < this.#maxFlips) {
      const why =
        after === WITH_APPROVALS
          ? `needs ${played.quorum}`
          : after === ALLOWED
            ? before === WITH_APPROVALS
              ? 'without approvals'
              : ''
            : played.why !== ''
              ? played.why
              : this.#explain(query);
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
      this.#counts[change] += requests;
      if (group === undefined) this.#otherFlips += requests;
      else {
        group.requests += requests;
        group.lastTime = time;
      }
    };
  }

  #explain(query: KeyUseQuery): string {
    return this.#flips.size < MAX_EXPLAINED ? explainDenial(this.#player.policy.explain(query)) : '';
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
      cannotReplay: counts['cannot replay'],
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
        .map(({ of, entries, requests }) => ({
          workload: of.spiffeId,
          key: of.key,
          operation: of.operation,
          requests,
          entries,
        }))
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
