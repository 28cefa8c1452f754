// @module-tag slow

import { expect, it } from 'vitest';
import { ROOT, run } from '../counterparts/support.ts';

it('`npm run demo:identity -- --without-spire` accepts only genuine identities', async () => {
  const { code, stdout, stderr } = await run(process.execPath, [
    `${ROOT}test/demos/identity/main.ts`,
    '--without-spire',
  ]);
  expect(code, stdout + stderr).toBe(0);
  expect(stdout.match(/ [1-9]\d* {2}ok /g)).toHaveLength(10);
});
