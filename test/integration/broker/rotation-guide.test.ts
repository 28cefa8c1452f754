/**
 * Every command of deploy/rotation.md is run. Each block of commands starts from version 1, as its reader does, so each has keys of its
 * own: `payments/` in their names becomes `guide/N/`.
 */

import { mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { words } from '../../conformance/lastmile-program.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance.ts';
import { allowPayments } from '../../fakes/instance-clients.ts';
import { placeForeign } from '../../fakes/instance-tokens.ts';
import { typeIn } from '../../fakes/terminal.ts';

/** Sections that the named test reads from the guide and runs, because they need more than an instance. */
const ELSEWHERE: Readonly<Record<string, string>> = {
  "Change a token's PIN": '../../with-tools/tokens/killed-changes.test.ts',
  'Swap the PKCS#11 module': '../../with-tools/tokens/killed-changes.test.ts',
  'Change the configuration': './config-reload.test.ts',
  'Add and remove tokens': './config-reload.test.ts',
  "Approvers' keys": '../approvals/approver-keys.test.ts',
  "The log's key": './log-key.test.ts',
  'A token comes back': './readmitted-token.test.ts',
};

const BLOCKS = readFileSync(new URL('../../../deploy/rotation.md', import.meta.url), 'utf8')
  .split('\n## ')
  .filter((section) => ELSEWHERE[section.split('\n')[0]!] === undefined)
  .flatMap((section) => section.match(/^(?:lastmile .*\n)+/gm) ?? [])
  .map((text, number) => ({ text, number, first: text.split('\n')[0]! }));

const replaced = (key: string): string => `keys rotate payments/${key} --overlap 0 --keep 0 --reason before`;

/** What a block takes for granted, by how it begins. */
const BEFORE: Readonly<Record<string, readonly string[]>> = {
  'keys compromise payments/jwt': [replaced('refunds'), replaced('refunds')],
  'keys compromise payments/data': [
    'encrypt payments/data .lastmile/policy.yaml --out archive/one --as payments',
  ],
  'keys min-decrypt-version': [replaced('data')],
  'keys destroy': [replaced('jwt')],
};

let instance: RunningInstance;
let cwd: string;
beforeAll(async () => {
  instance = await startInstance({ prepare: (directory) => allowPayments(directory, 'guide', 'guide/**') });
  cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  mkdirSync(join(cwd, 'archive'));
  await placeForeign(
    { ...instance, token: 'b' },
    { make: 'pair', type: 'ec', ckaId: '0a', narrow: true, label: 'new-jwt-key' },
  );
});
afterAll(() => instance?.stop());

it.each(BLOCKS)('$first', async ({ text, number, first }) => {
  const made = [...new Set(text.match(/payments\/\w+/g))].map(
    (key) =>
      `keys create ${key} --token a ${key.endsWith('data') ? '--purpose encrypt --algorithm A256GCM' : '--purpose sign --algorithm ES256'}`,
  );
  const before = Object.entries(BEFORE).flatMap(([start, lines]) =>
    first.startsWith(`lastmile ${start}`) ? lines : [],
  );
  for (const line of [...made, ...before, ...text.trim().split('\n')]) {
    const own = line.replace(/^lastmile /, '').replaceAll('payments/', `guide/${number}/`);
    const { code, err } = await typeIn(cwd, words(own.replace('--token pq', '--token b')));
    // SoftHSM has no ML-DSA: test/counterparts/slow/kryoptic.test.ts goes on from here.
    if (line.includes('ML-DSA')) expect(err).toContain('OPERATION_UNSUPPORTED');
    else expect(code, `${line}\n${err}`).toBe(0);
  }
});

it('and no section is left to a test that does not read it', () => {
  expect(BLOCKS.length).toBeGreaterThan(10);
  for (const [section, file] of Object.entries(ELSEWHERE))
    expect(readFileSync(new URL(file, import.meta.url), 'utf8')).toContain(section);
});
