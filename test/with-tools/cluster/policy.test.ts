/** Tests policy and membership changes under `governance` on real brokers with a real database. Each test depends on the previous ones. */

import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { hashOf } from '../../fakes/approvals/governance-fixture.ts';
import { applied, factTexts } from '../../fakes/audit/access-facts.ts';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { type InstancePerson, makePerson } from '../../fakes/instance/instance-people.ts';

let cluster: RunningCluster;
let one: ClusterBroker;
let two: ClusterBroker;
let alice: InstancePerson;
let first: string;
beforeAll(async () => {
  cluster = await startCluster({
    brokers: 2,
    prepare: async (directory) => {
      alice = await makePerson(directory, 'alice');
      const governance =
        'groups: { security: [alice] }\ngovernance: { approvals: 1, of: security, within: 1h }\n';
      await appendFile(join(directory, 'policy.yaml'), `\napprovers:\n${alice.block}${governance}`);
    },
  });
  [one, two] = cluster.brokers as [ClusterBroker, ClusterBroker];
  first = await readFile(join(one.directory, 'policy.yaml'), 'utf8');
});
afterAll(() => cluster?.[Symbol.asyncDispose]());

const OPERATOR = 'spiffe://example.org/human/operator';
const PATIENTLY = { timeout: 60_000, interval: 100 };
const withRule = (rule: string): string =>
  first.replace('\nrules:\n', `\nrules:\n  - { ${rule}, workloads: ["${PAYMENTS}"], operations: [sign] }\n`);
const denying = (): string => withRule('id: stop, effect: deny, keys: [payments/jwt]');
const wider = (): string => withRule('id: more, keys: [more]');
const signs = async (broker: ClusterBroker) =>
  (await broker.type('sign payments/jwt', 'payments', 'text')).code;
const json = async (broker: ClusterBroker, line: string) =>
  JSON.parse((await broker.type(`${line} --json`)).out);
const inForce = (text: string) =>
  vi.waitFor(async () => {
    for (const broker of [one, two])
      expect((await json(broker, 'policy history')).policyHash).toBe(hashOf(text));
  }, PATIENTLY);

/** Proposes a policy at the first broker and approves it at the second. @returns the command that activates it */
async function agreed(text: string, flags = ''): Promise<string> {
  await writeFile(join(one.directory, 'next.yaml'), text);
  const { approval, policyHash } = await json(one, `policy propose next.yaml --reason CHG-1 ${flags}`);
  await vi.waitFor(async () => {
    const vote = await two.type(`approvals approve ${approval} --jws-key ${alice.keyFile} --yes`, 'alice');
    expect(vote).toMatchObject({ code: 0 });
  }, PATIENTLY);
  return `policy activate --hash ${policyHash} --reason CHG-1`;
}

test('the activation that `workload add` prints completes in a quiet cluster', async () => {
  const added = await one.type('workload add quiet --key payments/jwt --allow sign');
  expect(added).toMatchObject({ code: 0, out: expect.stringContaining('--min-requests 0') });
  const approval = /^approval: +(\S+)/m.exec(added.out)![1];
  const vote = await one.type(`approvals approve ${approval} --jws-key ${alice.keyFile} --yes`, 'alice');
  expect(vote).toMatchObject({ code: 0 });
  const activate = /policy activate .* --reason/.exec(added.out)![0].replace('--hold 10m', '--hold 1s');
  expect(await one.type(`${activate} CHG-1`)).toMatchObject({ code: 0 });
  expect(await one.type(await agreed(first))).toMatchObject({ code: 0 });
  await inForce(first);
});

test('`policy apply` asks for the votes of `governance`, and its repeat stages the policy', async () => {
  await writeFile(join(one.directory, 'applied.yaml'), withRule('id: applied, keys: [applied]'));
  const line = 'policy apply applied.yaml --reason CHG-2 --stage 1,all --hold 1s --min-requests 0';
  const asked = await one.type(line);
  expect(asked).toMatchObject({ code: 1, err: expect.stringContaining('APPROVAL_REQUIRED') });
  expect(asked.out + asked.err).not.toContain('applied on');
  const approval = /^approval: +(\S+)/m.exec(asked.out)![1];
  await one.type(`approvals approve ${approval} --jws-key ${alice.keyFile} --yes`, 'alice');
  expect(await one.type(line)).toMatchObject({ code: 0, out: expect.stringContaining('completed') });
  await inForce(withRule('id: applied, keys: [applied]'));
  expect((await json(two, 'policy history')).activations[0]).toMatchObject({ by: OPERATOR, reason: 'CHG-2' });
  expect(await one.type(await agreed(first))).toMatchObject({ code: 0 });
  await inForce(first);
});

test('a staged policy rollout that would deny recent requests is rolled back before any broker enforces it', async () => {
  expect(await signs(two)).toBe(0);
  const ended = await one.type(`${await agreed(denying())} --stage 1,all`);
  expect(ended).toMatchObject({
    code: 1,
    err: expect.stringContaining(`a simulation at ${two.origin} denies 1 of`),
  });
  await inForce(first);
});

test('a policy change that widens access requires a staged rollout, which completes in the background with --detach', async () => {
  const activate = await agreed(wider(), '--at-once');
  const refused = await two.type(activate);
  expect(refused).toMatchObject({ code: 1, err: expect.stringContaining('it needs a staged rollout') });
  const begun = await two.type(`${activate} --stage 1,all --hold 1s --min-requests 0 --detach`);
  expect(begun).toMatchObject({ code: 0 });
  await inForce(wider());
  const watched = await one.type('policy stage --watch');
  expect(watched).toMatchObject({ code: 0, out: expect.stringContaining('completed') });
  const [{ leafIndex, way }] = (await json(two, 'policy history')).activations;
  expect(way).toBe('staged');
  const shown = await two.type(`audit show ${leafIndex}`);
  expect(shown).toMatchObject({ code: 0 });
});

test('a restrictive policy change applies on all brokers, and restarting one with the old policy file does not revert it', async () => {
  // The exit code is 5 if the other broker confirms late.
  expect([0, 5]).toContain((await one.type(await agreed(denying()))).code);
  await inForce(denying());
  await two.kill();
  await writeFile(join(two.directory, 'policy.yaml'), first);
  await two.start();
  expect([await signs(one), await signs(two)]).toEqual([1, 1]);
  const { warnings, policyRefusal } = await json(two, 'status');
  expect(policyRefusal).toContain("differs from the cluster's policy");
  expect(warnings.join()).not.toContain('differs from this broker');
});

test('a staged rollout can be aborted from another broker', async () => {
  expect(await one.type(`${await agreed(first)} --stage 1,all --hold 10m --detach`)).toMatchObject({
    code: 0,
  });
  await vi.waitFor(async () => {
    expect([0, 5]).toContain((await two.type('policy abort --reason off')).code);
  }, PATIENTLY);
  await inForce(denying());
});

test("audit impact is incomplete until it reads both brokers' logs", async () => {
  const also = `--also 127.0.0.1:${two.instance.controlPort}`;
  const alone = await one.type(`audit impact --workload ${PAYMENTS}`);
  expect(alone).toMatchObject({
    code: 5,
    out: expect.stringContaining(`INCOMPLETE: the logs of ${two.origin}`),
  });
  const both = await one.type(`audit impact --workload ${PAYMENTS} ${also}`);
  expect(both).toMatchObject({ code: 0, out: expect.stringMatching(/^ +all +1 /m) });
  const { entries } = await json(one, `audit query --kind key-use --decision allow ${also}`);
  expect(entries).toMatchObject([{ origin: two.origin }]);
});

test("the report has each of the cluster's changes once, and they lead to its present access", async () => {
  const also = `--also 127.0.0.1:${two.instance.controlPort}`;
  const at = new Date().toISOString();
  const { accessChanges } = await json(one, `audit report --until ${at} ${also}`);
  const { facts, unknown } = await json(one, `audit access-review --at ${at} ${also}`);
  expect(unknown).toEqual([]);
  expect(applied([], accessChanges)).toEqual(factTexts(facts));
  const ofRule = (rule: string) =>
    accessChanges.filter(({ differences }) => differences.some(({ name }) => name === rule));
  const approved = { proposedBy: OPERATOR, approvedBy: ['alice'] };
  expect(ofRule('more')).toMatchObject([approved, approved]);
  expect((await json(one, `audit access-review --at ${at}`)).unknown).toContain('log');
});

test('removing a running member needs an approval that auditors can verify, and stops that member permanently', async () => {
  const remove = `cluster remove ${two.origin} --reason INC-1`;
  const refused = await one.type(`${remove} --json`);
  expect(refused).toMatchObject({ code: 1, err: expect.stringContaining('APPROVAL_REQUIRED') });
  const approval = /\b[0-9a-f]{32}\b/.exec(refused.err)![0];
  const shown = await one.type(`approvals show ${approval}`, 'alice');
  expect(shown.out).toContain(`"member": "${two.origin}"`);
  await vi.waitFor(async () => {
    const vote = await two.type(`approvals approve ${approval} --jws-key ${alice.keyFile} --yes`, 'alice');
    expect(vote).toMatchObject({ code: 0 });
  }, PATIENTLY);
  const { secrets } = await json(one, remove);
  expect(secrets.join()).toContain('database password');

  expect(await two.instance.ended).toBe(0);
  const query = ['audit', 'query', '--directory', 'audit', '--operation', 'broker.excluded'];
  expect(await typeIn(two.directory, query)).toMatchObject({
    out: expect.stringContaining('broker.excluded'),
  });
  await expect(two.start()).rejects.toThrow(/ended with 6 .*was removed from the cluster/s);

  await one.type(`audit bundle --workload ${OPERATOR} --from 1h --out bundle`);
  await one.type('audit verifier-key --out log.vkey');
  const verify = ['audit', 'verify', 'bundle', '--verifier-key', '@log.vkey', '--approvals'];
  const verified = await typeIn(one.directory, verify);
  // The code is 5 if the bundle reports that it lacks the removed member's log.
  expect([0, 5], verified.out + verified.err).toContain(verified.code);
  expect(verified.out).toMatch(/Admin.RemoveClusterMember.*approved by: +alice/s);
});
