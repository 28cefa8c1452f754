// @module-tag slow

/**
 * Runs the commands of the rotation and maintenance guides. Each block assumes version 1, so each gets its own keys:
 * `payments/` in their names becomes `guide/N/`.
 */

import { readFileSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { words } from '../../fakes/commands/shell-words.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { allowPayments } from '../../fakes/instance/instance-clients.ts';
import { placeForeign } from '../../fakes/instance/instance-tokens.ts';

/** Sections that need more than a plain instance, and the tests that run them. */
const ELSEWHERE: Readonly<Record<string, string>> = {
  // That of rotate-credentials.md is in ../../journeys/rotation.test.ts.
  'Change a PIN': '../../with-tools/tokens/killed-changes.test.ts',
  'Other brokers that use the PIN': '../../with-tools/tokens/killed-changes.test.ts',
  'Update the PKCS#11 module': '../../with-tools/tokens/killed-changes.test.ts',
  'Check the change': './config-reload.test.ts',
  'Apply it': './config-reload.test.ts',
  'Replace a leaked key': './own-ca.test.ts',
  'Replace the bootstrap CA': './own-ca.test.ts',
  'Approver keys': '../approvals/approver-keys.test.ts',
  'Votes of a removed approver key': '../approvals/approver-keys.test.ts',
  'Retire a whole key': './retire-key-guide.test.ts',
  'Readmit a token': './readmitted-token.test.ts',
};

// log-key.test.ts runs rotate-log-key.md.
const PAGES = [
  'docs/guides/maintain-tokens.md',
  'docs/guides/configuration-management.md',
  'docs/guides/rotate-keys.md',
  'docs/guides/retire-keys.md',
  'docs/guides/rotate-credentials.md',
  'docs/reference/rotation.md',
  'docs/reference/token-maintenance.md',
];

const BLOCKS = PAGES.flatMap((page) =>
  readFileSync(new URL(`../../../${page}`, import.meta.url), 'utf8').split('\n## '),
)
  .filter((section) => ELSEWHERE[section.split('\n')[0]!] === undefined)
  .flatMap((section) => section.match(/^(?:lastmile .*\n)+/gm) ?? [])
  .map((text, number) => ({ text, number, first: text.split('\n')[0]! }));

const replaced = (key: string): string => `keys rotate payments/${key} --overlap 0 --keep 0 --reason before`;

/** Setup commands for a block, keyed by the start of its first command. */
const BEFORE: Readonly<Record<string, readonly string[]>> = {
  'keys compromise payments/jwt': [replaced('refunds'), replaced('refunds')],
  'keys min-decrypt-version': [replaced('data')],
  'keys destroy': [replaced('jwt')],
  'keys rotation roll-back': ['keys rotate payments/jwt --overlap 0 --keep 7d --reason before'],
};

let instance: RunningInstance;
let cwd: string;
beforeAll(async () => {
  expect(BLOCKS.length).toBeGreaterThan(10);
  instance = await startInstance({ prepare: (directory) => allowPayments(directory, 'guide', 'guide/**') });
  cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  await placeForeign(
    { ...instance, token: 'b' },
    { make: 'pair', type: 'ec', ckaId: '0a', narrow: true, label: 'new-jwt-key' },
  );
});
afterAll(() => instance?.stop());

it.each([
  ['docs/guides/maintain-tokens.md', 'Drain a token'],
  ['docs/guides/rotate-keys.md', 'Planned rotation'],
])('the first recipe of %s prints what the page quotes', async (page, heading) => {
  const guide = new Guide(page, { cwd }).only(heading);
  await guide.next();
  expect(guide.left()).toEqual([]);
});

it.each(BLOCKS)(
  "the key rotation guide's example that starts with $first works as written",
  async ({ text, number, first }) => {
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
  },
);
