// @module-tag slow

import { existsSync, mkdtempDisposableSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { ROOT, run } from '../counterparts/support.ts';

it('`npm run demo:incident` detects, contains and reports a theft without other failures', async () => {
  using out = mkdtempDisposableSync(join(tmpdir(), 'lastmile-reports-'));
  const main = `${ROOT}test/demos/incident/main.ts`;
  const { code, stdout, stderr } = await run(process.execPath, [main, '--out', out.path]);
  expect(code, stdout + stderr).toBe(0);
  expect(Number(/The week is synthetic: (\d+) backdated entries/.exec(stdout)?.[1])).toBeGreaterThan(20_000);
  expect(stdout).toContain('Used the network 127.66.0.0/24 for the first time');
  // After the first freeze, and after the workload is unfrozen.
  expect(stdout.match(/The thief is refused: CREDENTIAL_FROZEN/g)).toHaveLength(2);
  // The uses by the genuine payments API are not part of the stolen SVID's impact.
  expect(stdout).toContain('221 key uses are affected');
  expect(stdout).toContain('Notify the data owners');
  // The columns are requests, retries, failed and wrong.
  expect(stdout.match(/ [1-9]\d* +\d+ +0 +0$/gm)).toHaveLength(4);
  expect(stdout).toMatch(/result: +valid/);
  expect(stdout).toMatch(/\] Confirm: .*\n +Contained at the broker/);
  expect(existsSync(/--instance (\S+)/.exec(stdout)![1]!)).toBe(false);

  const credential = /freeze credential (\w{64})/.exec(stdout)![1]!;
  const findings = stdout.match(/^ {2}[a-z-]+-\d+(?= )/gm)!.map((id) => id.trim());
  expect(findings.map((id) => id.replace(/-\d+$/, ''))).toEqual(
    expect.arrayContaining(['canary', 'decryption-spike', 'new-network']),
  );
  const [markdown, html] = ['md', 'html'].map((type) =>
    readFileSync(join(out.path, `INC-12.${type}`), 'utf8'),
  );
  for (const text of [
    'Contained at the broker',
    'INC-12: stolen SVID',
    credential,
    '127.66.0.7',
    'Notify the data owners',
    'payments/statements@1',
    ...findings,
  ]) {
    expect(markdown).toContain(text);
    expect(html).toContain(text);
  }
  expect(markdown).toMatch(/Time to freeze:\*\* \d/);
  expect(markdown).toMatch(/Time to rotate:\*\* \d/);
  // The workload was frozen too, so the report also has its whole week, apart from the thief's part.
  expect(markdown).toContain('The stolen credential made 21 signatures and 200 decryptions.');
  expect(markdown).toMatch(/Affected key uses:\*\* 221\b.*Other key uses:\*\* \d+,\d{3}\b/s);
});
