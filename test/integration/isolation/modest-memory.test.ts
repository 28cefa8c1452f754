import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { entryUrl, gatewayFlags, treeRoot } from '../../../hsm-adapters/processes/isolation.ts';

/** The type stripper comes as one string of nearly 4 MiB, which is all that a child has in that space. */
const CHILD = `
import { getHeapSpaceStatistics } from 'node:v8';
const { connectToParent } = await import(process.argv[1]);
connectToParent({});
const large = getHeapSpaceStatistics().filter(({ space_name }) => space_name.endsWith('large_object_space'));
process.stdout.write(JSON.stringify(large.reduce((sum, space) => sum + space.space_used_size, 0)));
process.exit();
`;

test('a child that has connected keeps nothing large of its loading', () => {
  const childSide = entryUrl('hsm-adapters/processes/child-side').href;
  const argv = [...gatewayFlags(treeRoot()), '--input-type=module', '--eval', CHILD, childSide];
  const bytes = execFileSync(process.execPath, argv, {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit', 'pipe'],
  });
  expect(JSON.parse(bytes)).toBeLessThan(1 << 20);
});
