/** Custodians recover a sealed PIN with stock `age` and the program in docs/reference/cryptography.md. */

import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';

const PAGE = readFileSync(new URL('../../../docs/reference/cryptography.md', import.meta.url), 'utf8');
const [, PROGRAM = '', COMMAND = ''] = /```python\n(.*?)```\s*```sh\n(.*?)```/s.exec(PAGE) ?? [];
const PIN = 'crypto-user:pässword 1';

/** Seals `PIN` for the custodians c1 to c`count`. */
async function seal(threshold: number, count: number) {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-sealed-pin-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const custodians: string[] = [];
  for (let i = 1; i <= count; i++) {
    const file = join(directory, `c${i}.key`);
    execFileSync('age-keygen', ['-o', file], { stdio: 'ignore' });
    custodians.push('--custodian', `c${i}=${execFileSync('age-keygen', ['-y', file])}`.trim());
  }
  const flags = ['--threshold', String(threshold), ...custodians, '--out', 'sealed-1'];
  expect(await typeIn(directory, ['pin', 'seal', ...flags], PIN)).toMatchObject({ code: 0 });
  writeFileSync(join(directory, 'recover_pin.py'), PROGRAM);
  // Debian's Python packages work only with /usr/bin/python3.
  const run = (command: string) =>
    spawnSync('/bin/sh', ['-c', command], { cwd: directory, env: { PATH: '/usr/bin' }, encoding: 'utf8' });
  const recover = (...given: number[]) => {
    const shares = given.map((i) => `age -d -i c${i}.key sealed-1/c${i}.age;`).join(' ');
    return run(COMMAND.replace(/\{.*\}/, `{ ${shares} }`));
  };
  return { run, recover, sealedFile: join(directory, 'sealed-1/pin.sealed') };
}

const RECOVERED = { status: 0, stdout: PIN };
const REFUSED = { status: 1, stdout: '', stderr: expect.stringContaining('InvalidTag') };

test('the documented command prints the PIN', async () => {
  const { run } = await seal(2, 3);
  expect(run(COMMAND)).toMatchObject(RECOVERED);
});

test('three or more of five custodians recover the PIN, and two do not', async () => {
  const { recover } = await seal(3, 5);
  expect(recover(5, 1, 3)).toMatchObject(RECOVERED);
  expect(recover(2, 3, 4)).toMatchObject(RECOVERED);
  expect(recover(1, 2, 3, 4, 5)).toMatchObject(RECOVERED);
  expect(recover(1, 2)).toMatchObject(REFUSED);
  expect(recover(1, 2, 2)).toMatchObject(REFUSED);
});

test("the tag covers the custodians' names", async () => {
  const { recover, sealedFile } = await seal(2, 2);
  const text = readFileSync(sealedFile, 'utf8');
  rmSync(sealedFile);
  writeFileSync(sealedFile, text.replace('"c1"', '"c9"'));
  expect(recover(1, 2)).toMatchObject(REFUSED);
});
