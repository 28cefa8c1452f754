/** Generates a parsed lastmile.yaml that sets every key of the schema, and changes to each key. */

import { hash } from 'node:crypto';
import { z } from 'zod';
import { innerSchema } from '../../../broker/common/config/paths.ts';

/** The enums that the schema does not list from strong to weak. */
const ORDERED = [
  [/\.signals\./, ['freeze', 'notify', 'off']],
  [/^isolation\.mode$/, ['users', 'auto', 'shared']],
] as const;

/** Each row ascends. A key takes the first row of which its schema accepts two values. */
const SAMPLES: readonly (readonly unknown[])[] = [
  [false, true],
  [0, 1, 2, 3, 12, 16, 64, 128, 2000, 3000, 0x8000_0001, 0x8000_0002],
  ['one', 'two', 'three'],
  ['1s', '2s', '10s', '1m', '5m', '1h', '1d', '7d', '30d'],
  ['2KiB', '16KiB', '32KiB', '16MiB', '64MiB'],
  ['127.0.0.1:1', '0.0.0.0:1'],
  ...['lastmile/k#', '10.0.#.0/24', 'https://example.org/#', 'http://proxy:#', 'spiffe://example.org/#', '/#']
    .concat(
      '#',
      '>=#.0',
      'unix:///#',
      '00000000-0000-0000-0000-00000000000#',
      `#${'A'.repeat(42)}=`,
      '0x8000000#',
      `#${'a'.repeat(63)}`,
    )
    .map((form) => ['1', '2'].map((digit) => form.replace('#', digit))),
  [{ ref: ['a'] }, { ref: ['a', 'b'] }, {}],
  [{ ref: '/a' }, { ref: '/b' }],
  [{ CKR_DEVICE_ERROR: 'SESSION_LOST' }, { CKR_DEVICE_ERROR: 'KEY_UNUSABLE' }],
];

function unwrapped(schema: z.ZodType): z.ZodType {
  const inner = innerSchema(schema);
  return inner === undefined ? schema : unwrapped(inner);
}

function valuesOf(key: string, schema: z.ZodType): readonly unknown[] {
  const type = unwrapped(schema);
  const isValid = (value: unknown) => schema.safeParse(value).success;
  if (type instanceof z.ZodLiteral) return [...type.values];
  if (type instanceof z.ZodEnum) return ORDERED.find(([which]) => which.test(key))?.[1] ?? type.options;
  if (type instanceof z.ZodArray) {
    const items = valuesOf(key, type.element as z.ZodType).slice(0, 3);
    return [[], ...items.map((_, i) => items.slice(0, i + 1))].filter(isValid);
  }
  const values = SAMPLES.map((row) => row.filter(isValid)).find((row) => row.length >= 2);
  if (values === undefined) throw new Error(`add two valid values of ${key} to SAMPLES`);
  return values;
}

export interface Case {
  readonly key: string;
  readonly low: unknown;
  readonly high: unknown;
}

/** Returns a random parsed value that sets every key, and adds each key's cases. A `low` of undefined omits the key. */
export function generate(key: string, schema: z.ZodType, seed: number, cases: Case[]): unknown {
  const type = unwrapped(schema);
  const optional = (high: unknown) => {
    if (schema instanceof z.ZodOptional) cases.push({ key, low: undefined, high });
    return high;
  };
  if (type instanceof z.ZodObject) {
    const members = Object.entries(type.shape).map(([name, member]) => [
      name,
      generate(key ? `${key}.${name}` : name, member, seed, cases),
    ]);
    return optional(Object.fromEntries(members));
  }
  if (type instanceof z.ZodArray && unwrapped(type.element as z.ZodType) instanceof z.ZodObject) {
    const item = generate(`${key}.0`, type.element as z.ZodType, seed, cases) as object;
    const names = ['name', 'origin'].filter((name) => name in item).map((name) => [name, 'second']);
    cases.push({ key: `${key}.1`, low: undefined, high: { ...item, ...Object.fromEntries(names) } });
    return optional([item]);
  }
  const values = valuesOf(key, schema).map((value) => schema.parse(value));
  const random = hash('sha256', `${seed} ${key}`, 'buffer').readUInt32BE();
  const steps = values.slice(1).map((high, i) => ({ key, low: values[i], high }));
  cases.push(...(steps.length > 2 ? [steps[random % steps.length]!] : steps));
  optional(values.at(-1));
  return values[random % values.length];
}

export function edited(node: unknown, [name, ...rest]: readonly string[], value: unknown): unknown {
  if (name === undefined) return value;
  const all = { ...(node as object), [name]: edited(Reflect.get(node as object, name), rest, value) };
  const kept = Object.entries(all).filter(([, member]) => member !== undefined);
  return Array.isArray(node) ? kept.map(([, member]) => member) : Object.fromEntries(kept);
}
