// @module-tag heavy

import { expect, it } from 'vitest';
import { Activation, compileExpression } from '../../../policy/condition/expression.ts';
import { type Shape, typedShapes } from '../../../policy/condition/fact-shapes.ts';
import type { DecisionInputs, FactValue, KeyUseQuery } from '../../../policy/decision.ts';
import type { FactsType } from '../../../policy/operations.ts';

/**
 * Compares the type checker with evaluation for every statically typed fact, operator and kind of literal. An
 * expression rejected as never true must not be true for any value of the fact. An accepted one must evaluate for at
 * least one value.
 */

const PROFILES = ['web', 'ca'];
const LITERALS = [
  ...['"a"', '"csr"', '"web"', '"digitalSignature"', '"RSA"', '"5"', '""', '5', '0', '5.5', 'true', 'null'],
  ...[
    '[]',
    '["a"]',
    '["digitalSignature"]',
    '[5]',
    'b"a"',
    'duration("5s")',
    'timestamp("2026-01-01T00:00:00Z")',
  ],
  ...['{"a": "a"}', '{"CN": "a"}', '{"sha256": "a"}'],
];
const OPERATORS = ['==', '!=', '<', '<=', '>', '>=', 'in', '+', '-'];

/** Sample values of this type, in the broker's representation: a lifetime is whole seconds. */
function values(shape: Shape): readonly FactValue[] {
  switch (shape.kind) {
    case 'text':
      return shape.words ?? ['a', 'csr', 'web', '', '5'];
    case 'whole':
    case 'duration':
      return [0n, 4n, 5n, 6n];
    case 'bool':
      return [true, false];
    case 'timestamp':
      return [
        new Date('2025-06-01T00:00:00Z'),
        new Date('2026-01-01T00:00:00Z'),
        new Date('2027-01-01T00:00:00Z'),
      ];
    case 'list':
      return [[], ...values(shape.of).map((one) => [one]), [...values(shape.of)].slice(0, 2)];
    case 'record': {
      const all = Object.entries(shape.fields).map(
        ([name, field]) => [name, values(field)[0] ?? null] as const,
      );
      const rest =
        shape.rest === undefined
          ? []
          : ([
              ['a', 'a'],
              ['sha256', 'a'],
            ] as const);
      return [
        {},
        Object.fromEntries([...all, ...rest]),
        ...[...all, ...rest].map((one) => Object.fromEntries([one])),
      ];
    }
    default:
      return [];
  }
}

/** Yields each path in the shape, with facts that hold each sample value at that path. */
function* places(
  shape: Shape,
  path: string,
  wrap: (value: FactValue) => FactValue,
): Generator<{ readonly path: string; readonly facts: readonly FactValue[] }> {
  if (shape.kind === 'unknown') return;
  yield { path, facts: values(shape).map(wrap) };
  if (shape.kind === 'record')
    for (const [name, field] of Object.entries(shape.fields))
      yield* places(field, `${path}.${name}`, (value) => wrap({ [name]: value }));
  if (shape.kind === 'list') yield* places(shape.of, `${path}[0]`, (value) => wrap([value]));
}

const asked = (type: FactsType, facts: FactValue): KeyUseQuery => {
  const decisionInputs: DecisionInputs = {
    now: 0,
    clockDoubtMs: 0,
    bytes: 5,
    content: 'typed',
    version: 0,
    typed: { type, facts: facts as Readonly<Record<string, FactValue>> },
    evidence: ['x509-svid'],
    peerAddress: '',
  };
  return {
    spiffeId: 'spiffe://e.org/a',
    operation: 'sign-jwt',
    key: 'k',
    algorithm: 'ES256',
    decisionInputs,
  };
};

const context = { profiles: PROFILES, operations: ['sign-jwt', 'sign-certificate', 'sign-dsse'] as const };

it.each(['jwt', 'x509', 'dsse'] as const)(
  'the CEL type checker rejects a condition on request.%s only if it can never match, and accepts it only if it can be evaluated',
  (type) => {
    const counts = { refused: 0, taken: 0 };
    for (const { path, facts } of places(typedShapes(PROFILES)[type], `request.${type}`, (value) => value)) {
      // At the top level only the field names matter.
      if (path === `request.${type}`) continue;
      for (const op of OPERATORS) {
        for (const literal of LITERALS) {
          for (const text of op === 'in'
            ? [`${path} in ${literal}`, `${literal} in ${path}`]
            : [`${path} ${op} ${literal}`]) {
            const isArithmetic = op === '+' || op === '-';
            const whole = isArithmetic ? `type(${text}) == type(${text})` : text;
            const checked = compileExpression(whole, 'condition', context);
            const unchecked = compileExpression(whole, 'condition');
            // The library coerces a list used as a map key to its JavaScript string.
            if (!unchecked.ok || / in \{/.test(whole)) continue;
            const found = facts.map((one) =>
              unchecked.expression.evaluate(new Activation(asked(type, one), 0, true)),
            );
            const means = op !== '!=';
            if (checked.ok) {
              counts.taken++;
              // At least one value must evaluate without an error.
              expect(
                found.some(({ ok }) => ok),
                whole,
              ).toBe(true);
            } else {
              counts.refused++;
              // Two empty lists are equal regardless of element type.
              const meant = found.filter((one) => one.ok && one.value === means);
              expect(meant, `${whole}: ${checked.message}`).toEqual([]);
            }
          }
        }
      }
    }
    expect(counts.refused).toBeGreaterThan(300);
    expect(counts.taken).toBeGreaterThan(100);
  },
);
