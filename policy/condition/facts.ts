/** Builds the values that expressions read, as bounded copies, so that evaluation is cheap and mutates no shared data. */

import { canonicalAlgorithmName } from '../../hsm-adapters/algorithms.ts';
import type { Facts, FactValue, KeyUseQuery } from '../decision.ts';
import { peerAddress as normalAddress } from '../names/peer-address.ts';
import type { FactsType } from '../operations.ts';
import { WITH_ENCRYPTION_CONTEXT } from './fact-shapes.ts';

/** Thrown for facts that are too large or of an unsupported type. An expression that reads them fails. */
export class FactsError extends Error {
  override readonly name = 'FactsError';
}

const MAX_FACT_STRING = 8192;
export const MAX_FACT_ENTRIES = 256;
/** Totals across all facts of one request. */
const MAX_FACT_VALUES = 4096;
const MAX_FACT_CHARACTERS = 65_536;
const MAX_FACT_DEPTH = 20;
const MAX_INT = 2n ** 63n - 1n;

/** A CEL map. It has no inherited keys, so `constructor` is an ordinary claim name. */
type CelMap = ReadonlyMap<string, unknown>;
type DurationOf = (seconds: bigint) => unknown;

export class RequestFacts {
  readonly operation: string;
  readonly algorithm: string;
  readonly bytes: bigint;
  readonly content: string;
  readonly version: bigint;
  readonly #typed: KeyUseQuery['decisionInputs'];
  readonly #durationOf: DurationOf;
  #map: CelMap | undefined;

  constructor(query: KeyUseQuery, durationOf: DurationOf) {
    const { decisionInputs } = query;
    this.operation = query.operation;
    this.algorithm = boundedText(canonicalAlgorithmName(query.algorithm));
    this.bytes = BigInt(decisionInputs?.bytes ?? 0);
    this.content = decisionInputs?.content ?? 'none';
    this.version = BigInt(decisionInputs?.version ?? 0);
    this.#typed = decisionInputs;
    this.#durationOf = durationOf;
  }

  get digest(): string | undefined {
    return this.#typed?.digest;
  }

  /** Undefined rather than empty without a context, so that every expression that reads it fails closed. */
  get encryption(): CelMap | undefined {
    const pairs = Object.entries(this.#typed?.encryption ?? {});
    return pairs.length > 0 && WITH_ENCRYPTION_CONTEXT.includes(this.operation) ? new Map(pairs) : undefined;
  }

  get jwt(): CelMap | undefined {
    return this.#typedFacts('jwt');
  }

  get x509(): CelMap | undefined {
    return this.#typedFacts('x509');
  }

  get dsse(): CelMap | undefined {
    return this.#typedFacts('dsse');
  }

  get ssh(): CelMap | undefined {
    return this.#typedFacts('ssh');
  }

  #typedFacts(type: FactsType): CelMap | undefined {
    const typed = this.#typed?.typed;
    if (typed?.type !== type) return undefined;
    if (this.#map === undefined) {
      const map = new FactsCopy().map(typed.facts, 0);
      // Typed facts give `lifetime` in whole seconds; conditions see a duration.
      const lifetime = map.get('lifetime');
      if (typeof lifetime === 'bigint') map.set('lifetime', this.#durationOf(lifetime));
      this.#map = map;
    }
    return this.#map;
  }
}

export class WorkloadFacts {
  readonly id: string;
  readonly trustDomain: string;
  readonly path: readonly string[];

  constructor(spiffeId: string) {
    const [trustDomain = '', ...path] = spiffeId.slice('spiffe://'.length).split('/');
    this.id = spiffeId;
    this.trustDomain = trustDomain;
    this.path = path;
  }
}

export class KeyFacts {
  /** Empty for `random`. */
  readonly name: string;
  readonly path: readonly string[];

  constructor(name: string) {
    this.name = name;
    this.path = name === '' ? [] : name.split('/');
  }
}

export class ConnectionFacts {
  /** Without the port; empty when unknown. */
  readonly peerAddress: string;

  constructor(peerAddress: string) {
    // Older audit entries and test cases may spell the address differently.
    this.peerAddress = normalAddress(boundedText(peerAddress)) ?? peerAddress;
  }
}

/** False if the facts exceed a bound, so that every expression that reads any of them fails. */
export function areReadable(facts: Facts): boolean {
  if (weightOf(facts, 0) <= MAX_FACT_STRING) return true;
  try {
    new FactsCopy().map(facts, 0);
    return true;
  } catch (error) {
    if (error instanceof FactsError) return false;
    throw error;
  }
}

/** Exceeds `MAX_FACT_STRING` for all facts that are too long, too wide or too deep. It costs less than a copy. */
function weightOf(value: FactValue, depth: number): number {
  if (depth > MAX_FACT_DEPTH) return Number.POSITIVE_INFINITY;
  let weight = MAX_FACT_STRING / MAX_FACT_ENTRIES;
  if (typeof value === 'string') return weight + value.length;
  if (typeof value !== 'object' || value === null) return weight;
  for (const name of Object.keys(value)) {
    weight += name.length + weightOf((value as Facts)[name] ?? null, depth + 1);
  }
  return weight;
}

function boundedText(text: string): string {
  if (text.length > MAX_FACT_STRING) throw new FactsError('the request contains a string that is too long');
  return text;
}

class FactsCopy {
  #values = 0;
  #characters = 0;

  map(facts: { readonly [name: string]: FactValue }, depth: number): Map<string, unknown> {
    const entries = Object.entries(facts);
    this.#bound(entries.length, depth);
    return new Map(entries.map(([name, value]) => [this.#text(name), this.#value(value, depth + 1)]));
  }

  #value(value: FactValue, depth: number): unknown {
    this.#values += 1;
    if (this.#values > MAX_FACT_VALUES) throw new FactsError('the request contains too many values');
    switch (typeof value) {
      case 'string':
        return this.#text(value);
      case 'number':
      case 'boolean':
        return value;
      case 'bigint':
        if (value > MAX_INT || value < -MAX_INT - 1n) throw new FactsError('a number is out of range');
        return value;
      case 'object':
        return this.#object(value, depth);
      default:
        throw new FactsError('the request contains a value of an unsupported type');
    }
  }

  #object(value: FactValue & (object | null), depth: number): unknown {
    if (value === null) return null;
    if (value instanceof Date) return new Date(value);
    if (Array.isArray(value)) {
      const list = value as readonly FactValue[];
      this.#bound(list.length, depth);
      return list.map((one) => this.#value(one, depth + 1));
    }
    const prototype: unknown = Object.getPrototypeOf(value);
    if (prototype !== Object.prototype && prototype !== null) {
      throw new FactsError('the request contains a value of an unsupported type');
    }
    return this.map(value as { readonly [name: string]: FactValue }, depth);
  }

  #text(text: string): string {
    this.#characters += text.length;
    if (this.#characters > MAX_FACT_CHARACTERS) throw new FactsError('the request contains too much text');
    return boundedText(text);
  }

  #bound(entries: number, depth: number): void {
    if (entries > MAX_FACT_ENTRIES) throw new FactsError('the request contains a list that is too long');
    if (depth > MAX_FACT_DEPTH) throw new FactsError('the request is nested too deeply');
  }
}
