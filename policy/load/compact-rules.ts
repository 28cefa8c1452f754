/** Reduces the memory of loaded rules, which the garbage collector copies twice and marks in every full collection. */

import type { Limit } from '../decision.ts';
import type { Pattern } from '../rule/pattern.ts';
import type { DynamicParts } from '../terms/term.ts';
import type { LoadedRule } from './load-rule.ts';

/** Trims arrays and interns repeated values. A term that is not named here is kept as it is. */
export class RuleCompactor {
  readonly #strings = new Map<string, string>();
  readonly #objects = new Map<string, unknown>();

  compact(rule: LoadedRule): LoadedRule {
    const { index, id, effect, workloads, keys, operations, exceptOperations, algorithms, ...more } = rule;
    const { dormantAfterMs, freshnessMs, otherRegions, dynamic, ...declared } = more;
    const { deniesAll, alternatives, bindsNothing, ...rest } = declared;
    rest satisfies Record<string, never>;
    return {
      index,
      id,
      effect: this.#internString(effect),
      workloads: workloads.map((pattern) => this.#pattern(pattern)),
      keys: keys.map((pattern) => this.#pattern(pattern)),
      operations: this.#internObject(operations),
      algorithms: algorithms && this.#internObject(algorithms),
      otherRegions: otherRegions && this.#internObject(otherRegions),
      dormantAfterMs,
      freshnessMs,
      dynamic: dynamic && this.#dynamic(dynamic),
      ...(exceptOperations && { exceptOperations }),
      ...(bindsNothing && { bindsNothing }),
      ...(deniesAll && { deniesAll }),
      ...(alternatives && { alternatives }),
    };
  }

  #pattern({ text, segments, exact, ...rest }: Pattern): Pattern {
    rest satisfies Record<string, never>;
    return { text, segments: segments.map((segment) => this.#internString(segment)), exact };
  }

  #dynamic(dynamic: DynamicParts): DynamicParts {
    const { schedule, when, evidence, context, networks, typed, limits, guards } = dynamic;
    return {
      ...dynamic,
      schedule: this.#internObject(schedule),
      when: when && this.#internString(when),
      evidence: this.#internObject(evidence),
      context: context && this.#internObject(context),
      networks: networks && this.#internObject(networks),
      typed: this.#internObject(typed),
      limits: limits.map((limit) => this.#limit(limit)),
      guards: this.#internObject(guards),
    };
  }

  #limit({ id, max, perMs, by, unit, window, ...rest }: Limit): Limit {
    return {
      id,
      max,
      perMs,
      by: this.#internString(by),
      unit: this.#internString(unit),
      window: this.#internString(window),
      ...rest,
    };
  }

  #internString<T extends string>(word: T): T {
    return intern(this.#strings, word, word);
  }

  /** Interns by JSON text, so `part` may contain only strings, finite numbers, arrays and plain objects. */
  #internObject<T extends object>(part: T): T {
    return intern(this.#objects, JSON.stringify(part), part);
  }
}

function intern<T>(known: Map<string, unknown>, name: string, value: T): T {
  const first = known.get(name) as T | undefined;
  if (first === undefined) known.set(name, value);
  return first ?? value;
}
