// Anomaly findings and their acknowledgements through a prune, a restart and both kinds of restore. The tests run in order.

import { appendFileSync, existsSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { systemClock } from '../../../broker/audit/write/clock.ts';
import { findingEntry } from '../../../broker/incident/findings/records.ts';
import { DAY_MS, signatureDraft } from '../../fakes/audit/aged-log.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { BILLING, entries, operator, PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { backdate, openLogOf } from '../../fakes/instance/instance-log.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const OLD = 'canary-7';
let instance: RunningInstance;
let directory: string;
let before = [];

const at = (name) => join(directory, name);
const lastmile = (line) => typeIn(directory, line.split(' '), 'text', { LASTMILE_INSTANCE: directory });
const requestCanary = async (name) =>
  expect((await lastmile(`sign decoy --algorithm ES256 --as ${name}`)).err).toContain('POLICY_DENIED');

async function done(line) {
  const { code, out, err } = await lastmile(line);
  expect(code, err).toBe(0);
  return out;
}

/** Waits until the detector has read the whole log. */
const listed = () =>
  vi.waitFor(async () => {
    const { code, out } = await lastmile('findings list --all --json');
    expect(out).not.toMatch(/is starting|has not read/);
    return { code, ...JSON.parse(out) };
  }, 60_000);

async function logged() {
  await using auditor = await operator(instance, 'auditor');
  const found = await entries(auditor, { operation: 'anomaly.finding' });
  return found.map(({ detail }) => detail.id).filter((id) => id !== OLD);
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (own) => {
      directory = own;
      appendFileSync(at('policy.yaml'), '\nkeys: [{ id: decoys, keys: [decoy], canary: true }]\n');
      await editYaml({ directory }, (yaml) =>
        yaml.set('anomaly_detection', { signals: { canary: 'freeze' } }),
      );
      await backdate(directory);
      const log = await openLogOf(directory, {
        clock: { ...systemClock, now: () => Date.now() - 29 * DAY_MS },
      });
      const time = new Date(Date.now() - 29 * DAY_MS).toISOString();
      const old = { id: OLD, signal: 'canary', workload: BILLING, key: 'decoy', text: 'Old.', frozen: false };
      await log.append(findingEntry({ ...old, count: 1, firstAt: time, lastAt: time, leaves: [7] }));
      await Promise.all(
        Array.from({ length: 300 }, (_, i) => log.append(signatureDraft('old', `later ${i}`))),
      );
      await log.close();
    },
  });
});
afterAll(() => instance?.stop());

test("anomaly findings and acknowledgements survive audit log pruning and a restart, even if a finding's entry is pruned", async () => {
  await requestCanary('payments');
  await requestCanary('billing');
  await done(`findings acknowledge ${(await listed()).findings[0].id} --reason drill`);
  before = (await listed()).findings;
  expect(before).toMatchObject([{ frozen: true }, { frozen: true }, { id: OLD }]);
  expect(before.map(({ acknowledgedReason }) => acknowledgedReason)).toEqual(['drill', undefined, undefined]);
  await done(`unfreeze workload ${PAYMENTS} --reason drill`);
  mkdirSync(at('archive'));
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'retention'], { keep: '7d', archive: 'archive' }));
  await done('config reload');
  await vi.waitFor(() => expect(existsSync(at('audit/tile/entries/002'))).toBe(false), 60_000);
  // The first start reported that it rebuilt its baselines, because the log had a finding and there was no snapshot.
  const { problems } = await listed();
  expect(problems).toEqual([expect.stringContaining('rebuilt')]);
  await instance.end();
  instance = await instance.serveAgain();
  expect(await listed()).toMatchObject({ findings: before, problems });
  expect(await logged()).toHaveLength(2);
});

test('`restore --keep-log` recovers anomaly findings from the audit log, and warns that those in pruned entries are missing', async () => {
  await done('backup create backup');
  await done(`findings acknowledge ${before[1].id} --reason after-the-backup`);
  await instance.end();
  rmSync(at('state'), { recursive: true });
  await done('restore backup --reason drill --keep-log');
  instance = await instance.serveAgain();
  expect(await listed()).toMatchObject({
    code: 5,
    findings: [before[0], { id: before[1].id, acknowledgedReason: 'after-the-backup' }],
    problems: expect.arrayContaining([expect.stringContaining('pruned: findings among them are not listed')]),
  });
  expect(await logged()).toHaveLength(2);
  expect(await done('freezes')).not.toContain(PAYMENTS);
});

test('a restore into a new audit log keeps anomaly detection and its freezes, and says that earlier findings are in the old log', async () => {
  await instance.end();
  for (const name of ['state', 'audit']) rmSync(at(name), { recursive: true });
  await editYaml(instance, (yaml) => yaml.deleteIn(['audit', 'retention']));
  const { origin } = JSON.parse(await done('restore backup --reason drill --json'));
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], origin));
  instance = await instance.serveAgain();
  await done('unfreeze rule all-after-restore --reason test');
  expect(await listed()).toMatchObject({
    code: 5,
    state: 'learning',
    findings: [],
    problems: [expect.stringContaining('earlier findings are in its predecessor')],
  });
  expect(await done('freezes')).toContain(BILLING);
  await requestCanary('payments');
  expect((await listed()).findings).toMatchObject([{ workload: PAYMENTS, frozen: true }]);
  expect(await logged()).toHaveLength(1);
});
