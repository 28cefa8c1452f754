/** Makes loaded rules small: a broker keeps every one, and its collector copies each twice and marks it ever after. */

import type { Limit } from '../decision.ts';
import type { Pattern } from '../rule/pattern.ts';
import type { DynamicParts, LoadedRule } from './load-rule.ts';

/**
 * For the rules of one policy. What it returns equals what it was given, with lists that have no room to grow, and
 * with one copy of what rules commonly say alike. Field by field, so that the type checker tells of one that is added.
 */
export class RuleCompactor {
  readonly #words = new Map<string, string>();
  readonly #parts = new Map<string, unknown>();

  compact(rule: LoadedRule): LoadedRule {
    const { index, id, effect, workloads, keys, operations, algorithms, ...more } = rule;
    const { dormantAfterMs, freshnessMs, otherRegions, dynamic, ...rest } = more;
    rest satisfies Record<string, never>;
    return {
      index,
      id,
      effect: this.#word(effect),
      workloads: workloads.map((pattern) => this.#pattern(pattern)),
      keys: keys.map((pattern) => this.#pattern(pattern)),
      operations: this.#part(operations),
      algorithms: algorithms && this.#part(algorithms),
      otherRegions: otherRegions && this.#part(otherRegions),
      dormantAfterMs,
      freshnessMs,
      dynamic: dynamic && this.#dynamic(dynamic),
    };
  }

  #pattern({ text, segments, exact, ...rest }: Pattern): Pattern {
    rest satisfies Record<string, never>;
    return { text, segments: segments.map((segment) => this.#word(segment)), exact };
  }

  #dynamic(dynamic: DynamicParts): DynamicParts {
    const { schedule, when, evidence, identity, typed, limits, guards, quorum, observeUntil, ...rest } =
      dynamic;
    rest satisfies Record<string, never>;
    return {
      schedule: this.#part(schedule),
      when: when && this.#word(when),
      evidence: this.#part(evidence),
      identity,
      typed: this.#part(typed),
      limits: limits.map((limit) => this.#limit(limit)),
      guards: this.#part(guards),
      quorum,
      observeUntil,
    };
  }

  #limit({ id, max, perMs, by, unit, window, ...rest }: Limit): Limit {
    return {
      id,
      max,
      perMs,
      by: this.#word(by),
      unit: this.#word(unit),
      window: this.#word(window),
      ...rest,
    };
  }

  #word<T extends string>(word: T): T {
    return firstOf(this.#words, word, word);
  }

  /** Only for what its JSON says all of: texts, finite numbers, and lists and records of them. */
  #part<T extends object>(part: T): T {
    return firstOf(this.#parts, JSON.stringify(part), part);
  }
}

function firstOf<T>(known: Map<string, unknown>, name: string, value: T): T {
  const first = known.get(name) as T | undefined;
  if (first === undefined) known.set(name, value);
  return first ?? value;
}
