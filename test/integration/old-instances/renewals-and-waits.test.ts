/** The current broker uses the renewal lines, waiting periods and destructions that the fixtures hold. */

import { rmSync } from 'node:fs';
import { afterAll, beforeAll, describe, it } from 'vitest';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { bundled } from '../../fakes/runner/run-cache.ts';
import { expectStillWaiting, QUORUM_CHECKS } from './quorum-checks.ts';
import { redateRenewal } from './redate-renewal.ts';
import { RENEWAL_CHECKS } from './renewal-checks.ts';
import type { Served } from './retry-checks.ts';
import { unpackInstance, WITH_QUORUMS } from './stored-instance.ts';

const program = await bundled('test/integration/old-instances/hour-later-lastmile');

describe.each(WITH_QUORUMS)('the current broker on the data of release %s', (commit) => {
  let stored: Served;
  let broker: RunningInstance | undefined;

  async function remove(): Promise<void> {
    await broker?.end();
    rmSync(stored.parent, { recursive: true, force: true });
  }

  describe('an hour later', () => {
    beforeAll(async () => {
      stored = await unpackInstance(commit);
      broker = await serveInstance({ ...stored, program });
    });
    afterAll(remove);

    it('keeps the later end of a waiting period that a freeze restarted', () =>
      expectStillWaiting(stored, 'restarted'));

    it.each(Object.entries(QUORUM_CHECKS))('%s', (_, check) => check(stored));
  });

  describe('today', () => {
    beforeAll(async () => {
      stored = await unpackInstance(commit);
      redateRenewal(stored);
      broker = await serveInstance(stored);
    });
    afterAll(remove);

    it.each(Object.entries(RENEWAL_CHECKS))('%s', (_, check) => check(stored));
  });
});
