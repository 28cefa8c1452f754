// @module-tag from-sources

import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { entryUrl, gatewayFlags, treeRoot } from '../../../hsm-adapters/processes/isolation.ts';

/** The type stripper is one string of nearly 4 MiB, and a child's only object in V8's large object space. */
const CHILD = `
import { getHeapSpaceStatistics } from 'node:v8';
const { connectToParent } = await import(process.argv[1]);
connectToParent({});
const large = getHeapSpaceStatistics().filter(({ space_name }) => space_name.endsWith('large_object_space'));
process.stdout.write(JSON.stringify(large.reduce((sum, space) => sum + space.space_used_size, 0)));
process.exit();
`;

test('a child process retains under 1 MiB of large objects after loading its modules and connecting to its parent', () => {
  const childSide = entryUrl('hsm-adapters/processes/child-side').href;
  const argv = [...gatewayFlags(treeRoot()), '--input-type=module', '--eval', CHILD, childSide];
  const bytes = execFileSync(process.execPath, argv, {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit', 'pipe'],
  });
  expect(JSON.parse(bytes)).toBeLessThan(1 << 20);
});
