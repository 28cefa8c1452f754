// @module-tag slow

import { expect, it } from 'vitest';
import { ROOT, run } from '../counterparts/support.ts';

it('`npm run demo:attestation`: only the enrolled, unchanged machine signs, and the log has the measurements', async () => {
  const { code, stdout, stderr } = await run(process.execPath, [`${ROOT}test/demos/attestation/main.ts`]);
  expect(code, stdout + stderr).toBe(0);
  expect(stdout.match(/(signed|refused)$/gm)).toEqual(['signed', 'refused', 'refused']);
  const [first, copy, changed] = [...stdout.matchAll(/^(allow|deny) +(\w{16}) +(\w{16})$/gm)].map((row) =>
    row.slice(1),
  );
  const [, ek, pcr7] = first!;
  expect([first, copy, changed]).toEqual([
    ['allow', ek, pcr7],
    ['deny', expect.not.stringMatching(ek!), pcr7],
    ['deny', ek, expect.not.stringMatching(pcr7!)],
  ]);
});
