// @module-tag slow

/** Runs docs/runbooks/wrong-clock.md on a broker that last ran a month ago. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startInstance } from '../../fakes/instance/instance.ts';
import { expectRemedy } from '../../fakes/monitoring/alarms.ts';
import { OnCall } from './on-call.ts';

it('status shows long downtime as unseen time until an operator accepts the clock', {
  timeout: 300_000,
}, async () => {
  const at = new OnCall(await startInstance());
  onTestFinished(() => at.instance.stop());
  await at.instance.end();
  const record = { seenAt: Date.now() - 30 * 86_400_000, unseenMs: 0, adoptedMs: 0, pendingMs: 0 };
  writeFileSync(join(at.instance.directory, 'state', 'clock.json'), JSON.stringify(record));
  await at.start();
  expect(await at.types('status')).toMatch(/unseen time: +30 days.*clock accept/);
  const runbook = at.open('wrong-clock.md');
  const alarms = async () => JSON.parse(await at.types('status --json')).alarms;
  await expectRemedy('clock-unseen-time', alarms, () => runbook.follow());
  expect(runbook.left()).toEqual([]);
  expect(await at.types('status')).not.toContain('unseen time');
});
