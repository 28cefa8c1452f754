// @module-tag slow

import { expect, it } from 'vitest';
import { ROOT, run } from '../../counterparts/support.ts';

it("`npm run demo:audit -- --short` attributes exactly the attacker's key uses", async () => {
  const { code, stdout, stderr } = await run(process.execPath, [
    `${ROOT}test/demos/audit/main.ts`,
    '--short',
  ]);
  expect(code, stdout + stderr).toBe(0);
  expect(stdout).toContain('41 of 41 of his uses, 0 of 259 others');
});
