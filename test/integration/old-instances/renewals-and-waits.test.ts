/** The current broker uses the kinds of data that the fixtures hold from release 0.6.0 on. */

import { rmSync } from 'node:fs';
import { afterAll, beforeAll, describe, it } from 'vitest';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { bundled } from '../../fakes/runner/run-cache.ts';
import type { Served } from './checks-since-0-4-0.ts';
import { CHECKS_SINCE_0_6_0, expectStillWaiting } from './checks-since-0-6-0.ts';
import { redateRenewal } from './redate-renewal.ts';
import { RENEWAL_CHECKS } from './renewal-checks.ts';
import { SINCE_0_6_0, unpackInstance } from './stored-instance.ts';

const program = await bundled('test/integration/old-instances/hour-later-lastmile');

describe.each(SINCE_0_6_0)('the current broker on the data of release %s', (commit) => {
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

    it.each(Object.entries(CHECKS_SINCE_0_6_0))('%s', (_, check) => check(stored));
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
