/** `audit find` traces the ciphertexts of release 0.9.0 in the audit log that it wrote. */

import { rmSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { unpackInstance } from './stored-instance.ts';

it('clears the unread values of release 0.9.0, but not the one that got a new data key', async () => {
  const { parent, made } = await unpackInstance('09644279');
  onTestFinished(() => rmSync(parent, { recursive: true, force: true }));
  const files = '--file - envelope envelope-v4 transit-ciphertext';
  const line = `audit find --directory instance/audit --index index ${files} --operation decrypt --json`;
  const values = [made.job.ciphertext, made.job.escrow, made.since060.heldCiphertext];
  const { out, err } = await typeIn(parent, line.split(' '), values.join('\n'), {});
  expect(out, err).not.toBe('');
  const cleared = { verdict: 'not-opened' };
  expect(JSON.parse(out).findings.map(({ reads }) => reads)).toMatchObject([
    cleared,
    { ...cleared, refused: [{ reason: 'CIPHERTEXT_REJECTED' }] },
    { ...cleared, rewraps: 1 },
    cleared,
    { verdict: 'inconclusive', doubts: ['new-data-key'] },
    cleared,
  ]);
});
