import { expect, test } from 'vitest';
import { anchorsOf, brokenLinks, printedLinks } from './contract-links.ts';
import { PREVIOUS_RELEASE } from './contract-releases.ts';
import { unintended } from './contract-removals.ts';

test('every link that the previous release printed leads to a page and an anchor', () => {
  const { links } = PREVIOUS_RELEASE;
  expect(links.length).toBeGreaterThan(0);
  expect(unintended(brokenLinks(links)), 'restore these, or list them in contract-removals.ts').toEqual([]);
});

test('every link that the last commit prints leads to a page and an anchor', () => {
  const links = printedLinks('HEAD');
  expect(links).toContain('docs/reference/alarms.md#canary-requested');
  expect(links).toContain('docs/guides/renew-automatically.md#files');
  expect(brokenLinks(links)).toEqual([]);
});

test('reports a missing page and a missing anchor', () => {
  const broken = ['docs/guides/gone.md', 'docs/guides/upgrade.md#gone'];
  expect(brokenLinks(['docs/guides/upgrade.md#roll-back', ...broken])).toEqual(broken);
});

test('headings and table rows are anchors, and comments in code blocks are not', () => {
  const page = '## 1. Run `init`\n```sh\n# a comment\n```\n| <a id="row"></a> |\n';
  expect(anchorsOf(page)).toEqual(['1-run-init', 'row']);
});
