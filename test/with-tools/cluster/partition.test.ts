/** A broker whose packets to the database are dropped by the kernel, and delivered late. */

import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { startCluster } from '../../fakes/cluster/cluster.ts';
import { Postgres } from '../../fakes/cluster/postgres.ts';
import { PAYMENTS, refusal } from '../../fakes/instance/instance-clients.ts';
import { namespaceLink } from '../../fakes/network/namespace-link.ts';

const KEY = 'payments/statements';
const rule = (id: string, terms = ''): string => `
  - { id: ${id}, workloads: ["${PAYMENTS}"], keys: [${KEY}], operations: [sign-jwt], when: 'request.jwt.sub == "${id}" && request.jwt.lifetime > duration("1h")'${terms} }`;
const RULES =
  rule('plain') +
  rule('strict', ', freshness: 2s') +
  rule('once', ', limits: [{ max: 1, per: life, by: key }]');
const PATIENT = { timeout: 90_000, interval: 200 };

/** Requests a lifetime above one hour, so that the instance's default rule does not match. */
const mint = (client: LastmileClient, sub: string) =>
  client.signJwt({ key: KEY, claims: { sub }, lifetimeSeconds: 7200 });
const outcome = (client: LastmileClient, sub: string): Promise<string> =>
  mint(client, sub).then(
    () => 'signed',
    (error) => error.reason,
  );

test('a partitioned broker keeps signing in its grace period, never exceeds a shared budget, and applies missed freezes later', async () => {
  await using postgres = await Postgres.start();
  await using link = await namespaceLink(postgres.primary.port);
  await using cluster = await startCluster({
    brokers: 2,
    postgres,
    prepare: (directory) => appendFile(join(directory, 'policy.yaml'), RULES),
    configure: (yaml, i) => {
      if (i === 0) return;
      yaml.setIn(['cluster', 'database', 'hosts'], [link.target]);
      yaml.setIn(['cluster', 'database', 'timeout'], '5s');
    },
  });
  const [near, far] = cluster.brokers;
  const options = { maxAttempts: 1, deadlineMs: 30_000 };
  await using inTouch = await near!.workload('payments', options);
  await using cutOff = await far!.workload('payments', options);
  await expect.poll(() => outcome(cutOff, 'strict'), PATIENT).toBe('signed');

  await link.set('down');
  // The record is in flight, and may arrive when the link is restored.
  expect(await refusal(mint(cutOff, 'once'))).toMatchObject({ reason: 'STATE_UNAVAILABLE', performed: 'no' });
  expect(await outcome(inTouch, 'once')).toBe('signed');
  await expect.poll(() => outcome(cutOff, 'strict'), PATIENT).toBe('STATE_UNAVAILABLE');
  const frozen = await near!.type(`freeze key ${KEY} --reason drill`);
  expect(frozen).toMatchObject({ code: 5, err: expect.stringContaining(`not confirmed by ${far!.origin}`) });
  expect(await outcome(cutOff, 'plain')).toBe('signed');

  await link.set('up');
  await expect.poll(() => outcome(cutOff, 'plain'), PATIENT).toBe('KEY_UNUSABLE');
  expect(await near!.type(`unfreeze key ${KEY} --reason drill`)).toMatchObject({ code: 0 });
  await expect.poll(() => outcome(cutOff, 'strict'), PATIENT).toBe('signed');
  await expect.poll(() => outcome(cutOff, 'once'), PATIENT).toBe('RATE_LIMITED');
});
