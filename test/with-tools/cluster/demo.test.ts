// @module-tag slow
// @module-tag starts-first

import { expect, it } from 'vitest';
import { ROOT, run } from '../../counterparts/support.ts';

it('`npm run demo:cluster -- --short` succeeds, all three brokers enforce a freeze, and no wrong PIN reaches a token', async () => {
  const { code, stdout, stderr } = await run(process.execPath, [
    `${ROOT}test/demos/cluster/main.ts`,
    '--short',
  ]);
  expect(code, stdout + stderr).toBe(0);
  expect(stdout).toContain('3 confirm and 3 refuse');
  expect(stdout).toContain('wrong PINs that reached a token: 0');
}, 400_000);
