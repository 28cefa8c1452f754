/** The current code uses the retry records, origins, pools and fields that the fixtures hold. */

import { cpSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { openStoredClock } from '../../../broker/keyuse/enforcement/stored-clock.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { lastmile } from '../../fakes/instance/instance-people.ts';
import { bundled } from '../../fakes/runner/run-cache.ts';
import { lastmileIn } from './audit-checks.ts';
import { trustJobIssuer } from './ci-job.ts';
import { expectAcceptedGap, expectFieldsToOpen, POOL_CHECKS } from './pool-checks.ts';
import { addRsaOaep } from './pools-and-members.ts';
import { RETRY_CHECKS } from './retry-checks.ts';
import {
  DOWNTIME_MS,
  type ReleaseRecord,
  type StoredInstance,
  unpackInstance,
  WITH_POOLS,
  WITH_RETRIES,
} from './stored-instance.ts';
import { editPolicyText } from './utf16.ts';

const program = await bundled('test/integration/old-instances/hour-later-lastmile');

describe.each(WITH_RETRIES)('the current broker on the data of release %s', (commit) => {
  let stored: StoredInstance<Required<ReleaseRecord>>;
  let broker: RunningInstance;
  /** A copy of the state directory as the release left it. */
  let oldState: string;

  beforeAll(async () => {
    stored = await unpackInstance(commit);
    oldState = mkdtempSync(join(stored.parent, 'state-'));
    cpSync(join(stored.directory, 'state'), oldState, { recursive: true });
    await trustJobIssuer(stored);
    broker = await serveInstance({ ...stored, program });
  });
  afterAll(async () => {
    await broker?.end();
    rmSync(stored.parent, { recursive: true, force: true });
  });

  it("finds a credential key's use, starting from the release's index", async () => {
    using index = new DatabaseSync(join(oldState, 'audit-index.db'));
    expect(index.prepare('PRAGMA user_version').get().user_version).toBeGreaterThanOrEqual(8);
    const { credentialKey, leaf } = stored.made.leaked;
    expect(index.prepare('SELECT size FROM state').get().size).toBeGreaterThan(leaf);
    const filter = `--credential-key ${credentialKey} --kind key-use --since ${stored.made.from}`;
    const { entries } = await lastmileIn(stored, `audit query ${filter} --as auditor`);
    expect(entries).toMatchObject([{ leafIndex: leaf }]);
  });

  it.each(Object.entries(RETRY_CHECKS))('%s', (_, check) => check(stored));

  if (WITH_POOLS.includes(commit)) {
    it.each(Object.entries(POOL_CHECKS))('%s', (_, check) => check(stored));

    it('counts the pruned entries as an accepted gap', () => expectAcceptedGap(stored, '--as auditor'));

    it('knows which data keys were shared', async () => {
      const outstanding = (key: string) => lastmileIn(stored, `keys outstanding ${key}@1 --as operator`);
      expect(await outstanding('fields/uncached')).toMatchObject({ total: '2', unseen: '' });
      expect(await outstanding('fields/cached')).toMatchObject({
        total: '1',
        unseen: expect.stringContaining('shared'),
      });
    });
  }

  it('holds irreversible work back by the downtime that the release recorded', async () => {
    const { unseenMs } = JSON.parse(readFileSync(join(oldState, 'clock.json'), 'utf8'));
    expect(unseenMs).toBeGreaterThanOrEqual(DOWNTIME_MS);
    const now = Date.parse(stored.made.to) + 3_600_000;
    const { clock } = await openStoredClock({
      stateDirectory: oldState,
      audit: { size: 0 },
      log: () => undefined,
      wallMs: () => now,
      monotonicMs: () => 0,
      synchronisation: () => 'synchronised',
    });
    expect(clock.earliestNow()).toBe(now - unseenMs);
  });

  it('reports drift from the posture snapshot only after the policy changes', async () => {
    const drift = async () => {
      const baseline = join(stored.parent, 'posture.json');
      const { out } = await lastmile(stored, [
        'audit',
        'posture',
        '--baseline',
        baseline,
        '--json',
        '--as',
        'auditor',
      ]);
      return JSON.parse(out).rows.filter(
        ({ check, result }) => check === 'policy-drift' && result !== 'pass',
      );
    };
    expect(await drift()).toEqual([]);
    editPolicyText(stored, (text) => text.replace(/(id: ledger-budget\n.*?)^ +limits: [^\n]*\n/ms, '$1'));
    await lastmileIn(stored, 'policy reload --as operator');
    expect(await drift()).toContainEqual(expect.objectContaining({ result: 'fail', subject: 'budget/*' }));
  });

  it('starts only with the data directory that `data_id` pins', async () => {
    await broker.end();
    const state = join(stored.directory, 'state');
    const id = readFileSync(join(state, 'data-id'), 'utf8').trim();
    renameSync(state, `${state}-unmounted`);
    await expect(serveInstance({ ...stored, program })).rejects.toThrow(`data is missing: data_id is ${id}`);
  });
});

it.each(WITH_POOLS)('opens the fields that release %s sealed under RSA keys', async (commit) => {
  await using cleanup = new AsyncDisposableStack();
  const stored = await unpackInstance(`${commit}-rsa`);
  cleanup.defer(() => rmSync(stored.parent, { recursive: true }));
  await addRsaOaep(stored, cleanup);
  cleanup.adopt(await serveInstance(stored), async (broker) => void (await broker.end()));
  await expectFieldsToOpen(stored);
});
