import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { fillTemplate, templatesOverlap } from './id-template.ts';

const TEMPLATE = 'spiffe://example.org/ci/{a}/job/{/nested/b}';

test('escapes claim values reversibly, so they cannot inject path segments', async () => {
  const tricky = fc.string({ unit: fc.constantFrom('/', '_', '2f', '%', '{a}', '$&', '*', '.') });
  const value = fc.oneof(tricky, fc.string({ unit: 'binary' }));
  await fc.assert(
    fc.property(value, value, (a, b) => {
      const id = fillTemplate(TEMPLATE, (name) => (name === 'a' ? a : b));
      const segments = /^spiffe:\/\/example.org\/ci\/([\w.-]*)\/job\/([\w.-]*)$/.exec(id)!.slice(1);
      expect(segments.map((segment) => decodeURIComponent(segment.replaceAll('_', '%')))).toEqual([a, b]);
      expect([templatesOverlap(TEMPLATE, id), templatesOverlap(TEMPLATE, `${id}/x`)]).toEqual([true, false]);
    }),
  );
});
