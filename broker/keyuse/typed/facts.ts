/** Converts a typed request into the immutable values that policy conditions read. */

import type { Facts, FactValue } from '../../../policy/decision.ts';
import type { JsonObject, JsonValue } from '../../identity/jwt/strict-json.ts';

/** Deep-freezes a tree of plain values. The tree must not be shared yet. */
export function frozen<T extends FactValue>(value: T): T {
  if (typeof value === 'object' && value !== null && !Object.isFrozen(value)) {
    Object.freeze(value);
    for (const inner of Object.values(value)) frozen(inner as FactValue);
  }
  return value;
}

/** Converts JSON to CEL values. Integers become bigints, which represent CEL's `int`. */
function factOf(value: JsonValue): FactValue {
  if (typeof value === 'number') return Number.isSafeInteger(value) ? BigInt(value) : value;
  if (Array.isArray(value)) return value.map(factOf);
  if (typeof value === 'object' && value !== null) return factsOf(value as JsonObject);
  return value as string | boolean | null;
}

export function factsOf(object: JsonObject): Facts {
  return Object.fromEntries(Object.entries(object).map(([name, value]) => [name, factOf(value)]));
}
