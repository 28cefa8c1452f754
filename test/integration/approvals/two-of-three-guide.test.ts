// @module-tag slow

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { detachedForgeries, expectRefusals } from '../../fakes/commands/forgeries.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { MAIN, serveInstance } from '../../fakes/instance/instance.ts';

it('the 2-of-3 approval guide leads from an empty directory to a verified signature', async () => {
  const cwd = await mkdtemp(join(tmpdir(), 'lastmile-guide-'));
  onTestFinished(() => rm(cwd, { recursive: true, force: true }));
  const guide = new Guide('docs/guides/approvals.md', {
    cwd,
    program: MAIN,
    fill: { 'lastmile init': 'lastmile init --workloads-port 0 --control-port 0' },
    instead: {
      // The reader leaves the broker running in another terminal.
      'lastmile serve': async () => {
        const { end } = await serveInstance({ parent: cwd, directory: join(cwd, '.lastmile') });
        onTestFinished(async () => void (await end()));
      },
    },
  }).only('Set up a 2-of-3 approval');

  for (let step = 1; step <= 7; step++) await guide.follow(`${step}.`);
  expect(await guide.follow('8.')).toContain('Verified OK');
  const forgeries = detachedForgeries('payment.txt', 'payment.sig');
  await expectRefusals(guide, 'dgst -sha256 -verify', 'payment.txt payment.sig', forgeries);
  const entry = /^entry: +(\d+)/m.exec(await guide.next('9.'))?.[1];
  await guide.next('9.', { 'show 66': `show ${entry}` });

  expect(guide.left()).toEqual([]);
});
