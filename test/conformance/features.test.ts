/** Keeps `npm run check:change` able to find each slower test, from the source and from the pages that it executes. */

import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { FEATURES, featuresOf, hasTopic } from '../../.ci/change/features.ts';
import { namesFile, readTestSource } from '../../.ci/change/test-source.ts';
import { productFiles } from './source-files.ts';

const ROOT = join(import.meta.dirname, '../..');
const glob = (...patterns: string[]) => globSync(patterns, { cwd: ROOT, exclude: ['**/node_modules'] });

const features = Object.values(FEATURES);
const topics = features.flatMap((feature) => feature.topics);
const slowerTests = glob('test/{integration,fault,with-tools,journeys,counterparts,simulator}/**/*.test.ts');

test('each source file belongs to a feature', () => {
  const orphans = productFiles(ROOT).filter((path) => featuresOf(path).length === 0);
  expect(orphans, 'add its folder to .ci/change/features.ts').toEqual([]);
});

test('each test that runs real processes belongs to a feature', () => {
  const orphans = slowerTests.filter((path) => !topics.some((topic) => hasTopic(path, topic)));
  expect(orphans, 'add a word of its path to the topics in .ci/change/features.ts').toEqual([]);
});

test('each source prefix of a feature matches a file', () => {
  const prefixes = features.flatMap((feature) => feature.sources);
  expect(prefixes.filter((prefix) => glob(`${prefix}*`).length === 0)).toEqual([]);
});

test('each topic of a feature matches a test', () => {
  expect(topics.filter((topic) => !slowerTests.some((path) => hasTopic(path, topic)))).toEqual([]);
});

test('each test that executes a page names one in a form that the selection finds', () => {
  const pages = glob('*.md', '{docs,deploy,broker}/**/*.md');
  const executing = slowerTests.filter((path) =>
    /new Guide\(|\.guide\(/.test(readFileSync(join(ROOT, path), 'utf8')),
  );
  const unnamed = executing.filter((path) => {
    const source = readTestSource(ROOT, { path, suite: '' });
    return !pages.some((page) => namesFile(source, page));
  });
  expect(executing).not.toEqual([]);
  expect(unnamed, "write the page's path, such as docs/guides/agent.md, in the test").toEqual([]);
});
