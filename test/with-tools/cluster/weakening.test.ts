/** Tests changes that weaken a quorum, on real members without `governance`. Each test depends on the previous ones. */

import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { hashOf } from '../../fakes/approvals/governance-fixture.ts';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { type InstancePerson, makePerson } from '../../fakes/instance/instance-people.ts';

const QUORUM = ', quorum: { approvals: 1, of: security, within: 1h }';
const PATIENTLY = { timeout: 60_000, interval: 100 };
let cluster: RunningCluster;
let one: ClusterBroker;
let two: ClusterBroker;
let alice: InstancePerson;
let guarded: string;
let open: string;

beforeAll(async () => {
  cluster = await startCluster({
    brokers: 2,
    prepare: async (directory) => {
      alice = await makePerson(directory, 'alice');
      const rule = `  - { id: release, workloads: ["${PAYMENTS}"], keys: [release], operations: [sign]${QUORUM} }`;
      const people = `approvers:\n${alice.block}groups: { security: [alice] }`;
      await appendFile(join(directory, 'policy.yaml'), `\n${rule}\n${people}\n`);
    },
  });
  [one, two] = cluster.brokers as [ClusterBroker, ClusterBroker];
  guarded = await readFile(join(one.directory, 'policy.yaml'), 'utf8');
  open = guarded.replace(QUORUM, '');
});
afterAll(() => cluster?.[Symbol.asyncDispose]());

const json = async (broker: ClusterBroker, line: string, as?: string) =>
  JSON.parse((await broker.type(`${line} --json`, as)).out);
const activate = (broker: ClusterBroker, text: string) =>
  broker.type(`policy activate --hash ${hashOf(text)} --at-once --reason CHG-1`);
const isActive = (text: string) =>
  vi.waitFor(async () => {
    for (const broker of [one, two])
      expect((await json(broker, 'policy history')).policyHash).toBe(hashOf(text));
  }, PATIENTLY);

async function propose(broker: ClusterBroker, text: string): Promise<string> {
  const name = `${hashOf(text).slice(7, 15)}.yaml`;
  await writeFile(join(broker.directory, name), text);
  return (await json(broker, `policy propose ${name} --at-once --reason CHG-1`)).approval;
}

test('one member takes the proposal, and another its vote and its activation', async () => {
  const approval = await propose(one, open);
  expect(await activate(two, open)).toMatchObject({ err: expect.stringContaining('APPROVAL_REQUIRED') });
  const vote = await two.type(`approvals approve ${approval} --jws-key ${alice.keyFile} --yes`, 'alice');
  expect(vote).toMatchObject({ code: 0 });
  await activate(two, open);
  await isActive(open);
  const [{ leafIndex }] = (await json(two, 'policy history')).activations;
  expect(await two.type(`audit show ${leafIndex}`)).toMatchObject({
    code: 0,
    out: expect.stringContaining('approved by alice'),
  });
});

test("a change at one member closes another member's request as outdated", async () => {
  await activate(one, guarded);
  await isActive(guarded);
  const approval = await propose(one, open);
  guarded += '# changed\n';
  await propose(two, guarded);
  await activate(two, guarded);
  await isActive(guarded);
  for (const broker of [one, two]) {
    await vi.waitFor(async () => {
      expect(await json(broker, `approvals show ${approval}`, 'alice')).toMatchObject({ state: 'expired' });
    }, PATIENTLY);
    expect(await activate(broker, open)).toMatchObject({ code: 1, err: expect.stringContaining('outdated') });
  }
});
