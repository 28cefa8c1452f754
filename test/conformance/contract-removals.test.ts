import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { contractOf, storedContract } from './contract.ts';
import { brokenLinks } from './contract-links.ts';
import { missingItems, PREVIOUS_RELEASE } from './contract-releases.ts';
import { matches, REMOVALS, unintended } from './contract-removals.ts';
import { currentSurface } from './contract-surface.ts';

test('each intended removal names something that was released, and all of it is gone', () => {
  const { surface, links, commandResults } = PREVIOUS_RELEASE;
  const released = [...surface, ...links, ...storedContract(), ...commandResults];
  const gone = new Set([
    ...missingItems(surface, currentSurface()),
    ...brokenLinks(links),
    ...missingItems(storedContract(), contractOf()),
    // These need a broker, so test/integration/contract/commands.test.ts checks them.
    ...commandResults,
  ]);
  for (const pattern of REMOVALS.flatMap(({ patterns }) => patterns)) {
    const items = released.filter((item) => matches(pattern, item));
    expect.soft(items, `${pattern} matches nothing`).not.toEqual([]);
    expect.soft(items.filter((item) => !gone.has(item))).toEqual([]);
  }
});

test('the changelog has an upgrade step for each removal that the manual showed', () => {
  const changelog = readFileSync(new URL('../../CHANGELOG.md', import.meta.url), 'utf8');
  const [, newest] = changelog.split(/^## /m);
  const steps = newest.split(/^### /m).find((section) => section.startsWith('Upgrading')) ?? '';
  const names = REMOVALS.flatMap((removal) => removal.changelog ?? []);
  expect(names.filter((name) => !steps.includes(name))).toEqual([]);
});

test('a removal excuses only what its patterns match in full', () => {
  const removal = { patterns: ['usage cli: sign', 'usage cli sign: *', 'a.b'], changelog: undefined };
  const others = ['usage cli: sign-file', 'usage cli sign-file: --out=', 'a-b'];
  expect(unintended(['usage cli: sign', 'usage cli sign: --out=', ...others], [removal])).toEqual(others);
});
