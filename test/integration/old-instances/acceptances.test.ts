/** The current broker uses the kinds of data that the fixtures hold from release 0.7.0 on. */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { putApplicationId } from '../../../broker/common/fs/database-identity.ts';
import { STATE_IDS, StateStore } from '../../../broker/state/sqlite/database.ts';
import { AcceptedReadRows } from '../../../broker/state/tables/accepted-read-rows.ts';
import { RenewalDismissalRows } from '../../../broker/state/tables/renewal-dismissal-rows.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance.ts';
import { bundled } from '../../fakes/run-cache.ts';
import { lastmileIn } from './audit-checks.ts';
import type { Served } from './checks-since-0-4-0.ts';
import { CHECKS_SINCE_0_7_0 } from './checks-since-0-7-0.ts';
import { ACCEPTED_READ_KEY, GRANTED } from './data-since-0-7-0.ts';
import { SINCE_0_7_0, unpackInstance } from './stored-instance.ts';

const program = await bundled('test/integration/old-instances/hour-later-lastmile');

describe.each(SINCE_0_7_0)('the current broker on the data of release %s', (commit) => {
  it.each([
    ['state', commit, 'instance/state/state.db'],
    ['backup', commit, 'backup/state/state.db'],
    ["cluster member's state", `${commit}-cluster`, 'instance/state/state.db'],
  ])('reads both first-use tables in the %s', async (_, name, file) => {
    const { parent, made } = await unpackInstance<Served['made']>(name);
    onTestFinished(() => rmSync(parent, { recursive: true }));
    // No broker opens a backup's copy, unless a restore has marked it as live.
    await putApplicationId(join(parent, file), STATE_IDS.live);
    const store = new StateStore(join(parent, file));
    onTestFinished(() => store.close());
    expect(new AcceptedReadRows(store).versions()).toEqual([{ key: ACCEPTED_READ_KEY, version: 1 }]);
    expect(new RenewalDismissalRows(store).all()).toMatchObject([{ firstKey: made.since070.dismissedKey }]);
  });

  describe('an hour later', () => {
    let stored: Served;
    let broker: RunningInstance | undefined;

    beforeAll(async () => {
      stored = await unpackInstance(commit);
      broker = await serveInstance({ ...stored, program });
    });
    afterAll(async () => {
      await broker?.end();
      rmSync(stored.parent, { recursive: true, force: true });
    });

    it('reports the alarm that the killed broker carried', async () => {
      const { alarms } = await lastmileIn(stored, 'status --as operator');
      expect(alarms).toContainEqual(
        expect.objectContaining({
          id: 'credential-wrong-holder',
          summary: expect.stringMatching(/^in an earlier run.*EVIDENCE_REPLAYED/),
        }),
      );
    });

    it('names the announced author of a grant', async () => {
      const { beforeGrant, grantPolicy } = stored.made.since070;
      const grants = `audit grants --workload ${GRANTED} --since ${beforeGrant} --as auditor`;
      expect((await lastmileIn(stored, grants)).changes).toMatchObject([
        { policy: grantPolicy, by: expect.stringMatching(/operator$/) },
      ]);
    });

    it.each(Object.entries(CHECKS_SINCE_0_7_0))('%s', (_, check) => check(stored));
  });
});
