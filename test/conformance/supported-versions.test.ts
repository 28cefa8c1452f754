/** docs/reference/supported-versions.md must require the versions that the manifests require. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');

const ENGINE = /"engines": \{\s*"node": ">=([\d.]+)"/;

/** Returns the versions in a row of the table of platforms. A final `.0` says nothing, so it is dropped. */
function rowOf(software: string) {
  const lines = read('docs/reference/supported-versions.md').split('\n');
  const row = lines.find((line) => line.startsWith(`| ${software} |`));
  const [required, tested] = row
    .split('|')
    .slice(2, 4)
    .map((cell) => shortest(/[\d.]+/.exec(cell)[0]));
  return { required, tested };
}

const shortest = (version: string) => version.replace(/(\.0)+$/, '');

test.each([
  ['Node, for the broker and the CLI', 'package.json', ENGINE],
  ['Node, for the TypeScript SDK and the agent', 'broker/client/package.json', ENGINE],
  ['Go', 'deploy/clients/go/go.mod', /^go ([\d.]+)$/m],
  ['Java', 'deploy/clients/java/pom.xml', /<maven\.compiler\.release>(\d+)</],
  ['Python', 'deploy/clients/python/pyproject.toml', /^requires-python = ">=([\d.]+)"$/m],
])('the row "%s" requires what %s does, and calls no older version tested', (software, manifest, pattern) => {
  const { required, tested } = rowOf(software);
  expect(required).toBe(shortest(pattern.exec(read(manifest))[1]));
  expect(tested.localeCompare(required, 'en', { numeric: true })).toBeGreaterThanOrEqual(0);
});
