/** Sets up a rule with a quorum, and removes a workload, with commands alone on two real members. */

import { execFileSync } from 'node:child_process';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';

const PATIENTLY = { timeout: 60_000, interval: 200 };
let cluster: RunningCluster;
let one: ClusterBroker;
let two: ClusterBroker;

beforeAll(async () => {
  cluster = await startCluster({
    brokers: 2,
    prepare: async (directory) => {
      for (const name of ['sam', 'eve'])
        execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(directory, `${name}.key`)]);
    },
  });
  [one, two] = cluster.brokers as [ClusterBroker, ClusterBroker];
});
afterAll(() => cluster?.[Symbol.asyncDispose]());

async function succeed(line: string, as?: string): Promise<string> {
  const { code, out, err } = await one.type(line, as);
  expect(code, err).toBe(0);
  return out;
}

/** Signs at the second member, with files from the first one's directory. Returns the error, if any. */
async function signAtTwo(key: string, name: string): Promise<string> {
  const at = (file: string) => join(one.directory, 'pki', file);
  const identity = `--certificate ${at(`${name}.crt`)} --private-key ${at(`${name}.key`)}`;
  return (await two.type(`sign ${key} --algorithm ES256 ${identity}`, 'payments', 'message')).err;
}

const failsAtTwo = (key: string, name: string, reason: string) =>
  vi.waitFor(async () => expect(await signAtTwo(key, name)).toContain(reason), PATIENTLY);
const signsAtTwo = (key: string, name: string) =>
  vi.waitFor(async () => expect(await signAtTwo(key, name)).not.toContain('error'), PATIENTLY);

test('three commands enrol two approvers and write a rule that needs both', async () => {
  await succeed('client add sam --group security --ssh-key sam.key.pub --at-once');
  await succeed('client add eve --group engineering --ssh-key eve.key.pub --at-once');
  const terms = '--quorum security=1,engineering=1 --limit 5/1h';
  await succeed(`workload add release --key release/app --allow sign ${terms} --at-once`);
  await failsAtTwo('release/app', 'release', 'APPROVAL_REQUIRED: 0 of 2');
});

test('a member that was down during a removal refuses the old certificate, and accepts the new one', async () => {
  const add = 'workload add shop --key shop/k --allow sign --at-once';
  await succeed(add);
  await signsAtTwo('shop/k', 'shop');
  for (const extension of ['crt', 'key'])
    await copyFile(join(one.directory, `pki/shop.${extension}`), join(one.directory, `pki/old.${extension}`));
  await two.stop();
  const removal = await one.type('workload remove shop --at-once');
  expect(removal).toMatchObject({ code: 5, err: expect.stringContaining('1 of 2 brokers did not confirm') });
  await two.start();
  await succeed(add);
  await signsAtTwo('shop/k', 'shop');
  expect(await signAtTwo('shop/k', 'old')).toContain('CREDENTIAL_FROZEN');
});
