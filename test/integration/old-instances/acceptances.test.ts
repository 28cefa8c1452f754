/** The current broker uses the acceptances, first-use tables and carried alarm that the fixtures hold. */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { putApplicationId } from '../../../broker/common/fs/database-identity.ts';
import { STATE_IDS, StateStore } from '../../../broker/state/sqlite/database.ts';
import { AcceptedReadRows } from '../../../broker/state/tables/accepted-read-rows.ts';
import { RenewalDismissalRows } from '../../../broker/state/tables/renewal-dismissal-rows.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { bundled } from '../../fakes/runner/run-cache.ts';
import { ACCEPTANCE_CHECKS } from './acceptance-checks.ts';
import { ACCEPTED_READ_KEY, GRANTED } from './acceptances.ts';
import { lastmileIn } from './audit-checks.ts';
import type { Served } from './retry-checks.ts';
import { unpackInstance, WITH_ACCEPTANCES, WITH_DOSSIERS, WITH_NETWORKS } from './stored-instance.ts';

const program = await bundled('test/integration/old-instances/hour-later-lastmile');

describe.each(WITH_ACCEPTANCES)('the current broker on the data of release %s', (commit) => {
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

    it('dates each PIN from before the upgrade', async () => {
      const { clock, tokens } = await lastmileIn(stored, 'status --as operator');
      const ages = tokens.map(({ pinSince }) => Date.parse(clock.now) - Date.parse(pinSince));
      expect(Math.min(...ages)).toBeGreaterThan(3_000_000);
      const declared = WITH_NETWORKS.includes(commit) ? 'old' : 'young';
      expect(tokens.map(({ pinState }) => pinState)).toEqual(['young', declared]);
    });

    it('names the announced author of a grant', async () => {
      const { beforeGrant, grantPolicy } = stored.made.since070;
      const grants = `audit grants --workload ${GRANTED} --since ${beforeGrant} --as auditor`;
      expect((await lastmileIn(stored, grants)).changes).toMatchObject([
        { policy: grantPolicy, by: expect.stringMatching(/operator$/) },
      ]);
    });

    it('knows the administrators of a past time only if that release logged them', async () => {
      const line = `audit access-review --key ${ACCEPTED_READ_KEY} --at ${stored.made.since070.beforeGrant} --json --as auditor`;
      const { code, out } = await typeIn(stored.parent, line.split(' '), '', {
        LASTMILE_INSTANCE: stored.directory,
      });
      const { unknown, facts } = JSON.parse(out);
      const isLogged = WITH_DOSSIERS.includes(commit);
      expect(unknown.includes('administrators')).toBe(!isLogged);
      expect(facts.some(({ kind }) => kind === 'administrator')).toBe(isLogged);
      // Each stored log is also pruned.
      expect(code).toBe(5);
    });

    it.each(Object.entries(ACCEPTANCE_CHECKS))('%s', (_, check) => check(stored));
  });
});
