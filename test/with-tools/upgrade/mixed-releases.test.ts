// @module-tag slow

/** Runs this release's policy terms, alarms, tables and audit entries beside release 0.6.0. The tests run in order. */

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { type At, BILLING, PAYMENTS, readProfile, refusal } from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';
import {
  BACK,
  install,
  NEWER,
  newCli,
  oldCli,
  PATIENTLY,
  refuses,
  release,
  succeeds,
  upgrade,
} from './previous-release.ts';
import { allowRenewal, HOST, newHost } from './renewing-host.ts';

const KEY = 'payments/jwt';
const INVOICES = 'billing/invoices';
const ALL = 'operations: [all]';
const DENY_ALL = `
  - { id: billing-is-closed, effect: deny, workloads: ["${BILLING}"], keys: ["${INVOICES}"], ${ALL} }
`;
const DISMISS = 'Admin.DismissCertificates';
const DISMISS_ROLE = `  - { id: host-owners, members: [spiffe://example.org/human/host-owner], allow: { methods: [${DISMISS}] } }\n`;
const RISKS = {
  'log-not-witnessed': 'SEC-1',
  // Root isolates the processes, so the acceptance would be reported as unused.
  ...(process.getuid() !== 0 && { 'shared-user': 'SEC-2' }),
  'token-without-usage-log': { a: 'SEC-3', b: 'SEC-3' },
  'token-not-hardware': { a: 'SEC-4', b: 'SEC-4' },
};

const eventually = <T>(check: () => Promise<T>) => vi.waitFor(check, PATIENTLY);
const json = async (at: At, line: string, cli = newCli) =>
  JSON.parse(await succeeds(at, `${line} --json`, cli));
const addWorkload = (name: string) =>
  `workload add ${name} --key ${name}/jwt --allow sign --spiffe-id spiffe://example.org/${name}`;
const grantsOf = (name: string) => `audit grants --workload spiffe://example.org/${name}`;
const withDismissRole = (policy: string) => policy.replace(/^roles:\n/m, `$&${DISMISS_ROLE}`);
const OPERATOR = /spiffe:\S+operator/;

function raises(at: At, alarm: object): Promise<void> {
  return eventually(async () => {
    expect((await json(at, 'status')).alarms).toContainEqual(expect.objectContaining(alarm));
  });
}

/** A mixed cluster needs nobody for a day, so `status --check` fails only for `others`. */
function checkFailsOnlyFor(at: At, ...others: string[]): Promise<void> {
  return eventually(async () => {
    if (others.length === 0) {
      expect(await succeeds(at, 'status --check')).toContain('cluster-upgrading');
      return;
    }
    const ids = /a person: (.*)/.exec(await refuses(at, 'status --check'))?.[1].split(', ');
    expect(new Set(ids)).toEqual(new Set(others));
  });
}

async function acceptRisks(at: At): Promise<void> {
  await editYaml(at, (yaml) => yaml.set('accepted_risks', RISKS));
  await succeeds(at, 'config reload');
}

async function withdrawRisks(at: At): Promise<void> {
  await editYaml(at, (yaml) => yaml.delete('accepted_risks'));
  await succeeds(at, 'config reload');
}

async function sign(at: ClusterBroker, key: string) {
  await using client = await at.workload(key === INVOICES ? 'billing' : 'payments', { deadlineMs: 60_000 });
  return await client.sign({ key, algorithm: 'ES256', message: Buffer.from('a message') });
}

/** Returns the command that activates the policy. */
async function propose(at: At, policy: string): Promise<string> {
  await putFile(at, 'next.yaml', policy);
  const { policyHash } = await json(at, 'policy propose next.yaml --at-once --reason test');
  return `policy activate --hash ${policyHash} --at-once --reason test`;
}

/** Both CLIs show the text at both members. Only the upgraded member can classify it. */
async function expectReported(
  older: At,
  newer: At,
  text: string,
  alarm: { id: string; needsPerson: boolean },
) {
  const summary = expect.stringContaining(`the rotation of ${KEY} waits: ${text}`);
  await raises(newer, { ...alarm, summary, about: [KEY] });
  await raises(older, { id: '', needsPerson: true, summary });
  for (const member of [older, newer]) {
    for (const cli of [oldCli, newCli]) expect(await succeeds(member, 'status', cli)).toContain(text);
  }
  expect(await refuses(older, 'status --check')).toContain('gives no severities');
  await checkFailsOnlyFor(newer, ...(alarm.needsPerson ? [alarm.id] : []));
}

/** Runs a rotation that a frozen token blocks, and that then waits for a client. */
async function rotate(older: ClusterBroker, newer: ClusterBroker, version: number, blockedId: string) {
  await succeeds(older, `public-key ${KEY} --format jwks --with-next --as payments`);
  await succeeds(newer, 'freeze token b --reason test');
  await succeeds(newer, `keys rotate ${KEY} --overlap 1s --keep 1s --reason test`);
  await expectReported(older, newer, 'token b is frozen', { id: blockedId, needsPerson: true });

  await succeeds(newer, 'unfreeze token b --reason test');
  const waiting = `${PAYMENTS} has not fetched version ${version}`;
  await expectReported(older, newer, waiting, { id: 'rotation-awaits-clients', needsPerson: false });

  await succeeds(newer, `keys activate ${KEY}@${version} --reason test`);
  for (const member of [older, newer]) {
    await eventually(async () => expect(await sign(member, KEY)).toMatchObject({ version }));
  }
  await checkFailsOnlyFor(newer);
}

describe.runIf(release.isAvailable)('beside release 0.6.0', { timeout: 300_000 }, () => {
  beforeAll(() => release.build(), 300_000);
  afterAll(() => release.remove(), 300_000);

  describe('a cluster', () => {
    let cluster: RunningCluster;
    /** The first member leads. */
    let one: ClusterBroker;
    let two: ClusterBroker;
    let firstKey: string;
    let activateDenial: string;
    const dismiss = () => `ca dismiss ${firstKey} --reason off`;
    const alsoPeerOf = (member: ClusterBroker) =>
      `--also ${readProfile(member === one ? two : one, 'operator').control}`;
    const policy = () => succeeds(two, 'policy show');

    beforeAll(async () => {
      const programs = ['one', 'two'].map((name) => install(name, release.program));
      const prepare = (directory: string) => allowRenewal(directory, '1m');
      cluster = await startCluster({ brokers: 2, programs, standby: 'synchronous', prepare });
      [one, two] = cluster.brokers;
      await succeeds(one, 'keys create lastmile/renewal-ca --purpose sign --algorithm ES256');
      await upgrade(two, 'two');
    }, 300_000);
    afterAll(() => cluster?.[Symbol.asyncDispose]());

    describe('whose leader runs 0.6.0', () => {
      it('accepts risks only at the upgraded member', async () => {
        expect(await refuses(two, 'status --check')).toContain('log-not-witnessed');
        await acceptRisks(two);
        await expect(acceptRisks(one)).rejects.toThrow('accepted_risks');
        await withdrawRisks(one);
        await checkFailsOnlyFor(two);
      });

      it('lists both releases with either CLI at either member', async () => {
        const { version, node } = await json(two, 'status');
        // A live upgrade keeps the Node that release 0.6.0 includes.
        expect(node.version).toBe('26.15.1');
        for (const member of [one, two]) {
          for (const cli of [oldCli, newCli]) {
            const listed = await succeeds(member, 'status --all', cli);
            expect(listed).toContain('0.6.0');
            expect(listed).toContain(version);
          }
        }
      });

      it('tells a waiting rotation from a blocked one', () => rotate(one, two, 2, 'key-change-blocked'));

      it('lists at the upgraded member a line that renewed at the other', async () => {
        const host = await newHost(one);
        firstKey = host.firstKey;
        await host.renew(one);
        await eventually(async () =>
          expect((await newCli(two, 'status --certificates')).out).toContain(firstKey),
        );
      });

      it('finds unused keys in both logs', async () => {
        const expectStatus = async (status: string) => {
          for (const member of [one, two]) {
            const { keys } = await json(member, `keys unused ${alsoPeerOf(member)}`);
            expect(keys).toContainEqual(expect.objectContaining({ key: INVOICES, status }));
          }
        };
        await expectStatus('unused');
        await sign(one, INVOICES);
        await expectStatus('used');
      });

      it('refuses with the same reason at both members, and adds the cause at the upgraded one', async () => {
        await succeeds(one, `freeze workload ${BILLING} --reason test`);
        onTestFinished(async () => void (await succeeds(one, `unfreeze workload ${BILLING} --reason test`)));
        const older = await refusal(sign(one, INVOICES));
        const newer = await eventually(() => refusal(sign(two, INVOICES)));
        expect(older.metadata).not.toHaveProperty('cause');
        expect(newer).toMatchObject({ reason: older.reason, metadata: { cause: 'frozen' } });
        for (const member of [one, two]) {
          for (const cli of [oldCli, newCli]) {
            expect(await refuses(member, `public-key ${INVOICES} --as billing`, cli)).toContain(older.reason);
          }
        }
      });

      it('names the author of a grant at the member that did not receive the command', async () => {
        // Only the founder has the policy of `init`, and release 0.6.0 does not serve its text.
        const since = `--since ${new Date().toISOString()}`;
        for (const [name, at, other] of [
          ['orders', one, two],
          ['stock', two, one],
        ] as const) {
          await succeeds(at, `${addWorkload(name)} --at-once`);
          await eventually(async () => expect(await succeeds(other, 'policy show')).toContain(`${name}/jwt`));
          expect(await succeeds(other, `${grantsOf(name)} ${since} ${alsoPeerOf(other)}`)).toMatch(OPERATOR);
        }
      });

      it('reports an incomplete list of grants if only the older member has a policy text', async () => {
        expect(await newCli(two, `${grantsOf('orders')} ${alsoPeerOf(two)}`)).toMatchObject({
          code: 5,
          out: expect.stringMatching(OPERATOR),
        });
      });

      it('refuses a role with the new method at both members', async () => {
        const next = withDismissRole(await policy());
        await expect(propose(one, next)).rejects.toThrow(DISMISS);
        await expect(propose(two, next)).rejects.toThrow(one.origin);
      });

      it('refuses `operations: [all]` at both members', async () => {
        const next = (await policy()) + DENY_ALL;
        await expect(propose(one, next)).rejects.toThrow('operations');
        await expect(propose(two, next)).rejects.toThrow(one.origin);
        for (const member of [one, two]) await sign(member, INVOICES);
      });

      it('refuses to dismiss a line of renewals', async () => {
        await raises(two, { about: [HOST, firstKey] });
        expect(await refuses(two, dismiss())).toContain(`upgrade and start ${one.origin}`);
        expect(await refuses(one, dismiss())).toContain('use the same version');
      });
    });

    describe('whose members are all upgraded', () => {
      beforeAll(() => upgrade(one, 'one'), 300_000);

      it('keeps serving if `accepted_risks` fails a rollback', async () => {
        onTestFinished(() => withdrawRisks(two));
        expect(await refuses(two, BACK)).toContain('accepted_risks');
        await sign(two, KEY);
      });

      it('enforces `operations: [all]`, and refuses both kinds of rollback meanwhile', async () => {
        const before = await policy();
        activateDenial = await eventually(() => propose(two, before + DENY_ALL));
        await succeeds(two, activateDenial);
        for (const member of [one, two]) {
          expect((await eventually(() => refusal(sign(member, INVOICES)))).reason).toBe('POLICY_DENIED');
          expect(await refuses(member, BACK)).toContain(ALL);
        }
        install('two', release.program);
        expect(await refuses(two, 'upgrade --reason slower')).toContain('operations');
        await succeeds(two, await propose(two, before));
      });

      it('refuses a rollback while a role names the new method', async () => {
        const before = await policy();
        await succeeds(two, await propose(two, withDismissRole(before)));
        expect(await refuses(two, BACK)).toContain(DISMISS);
        await succeeds(two, await propose(two, before));
      });

      it('dismisses a line at every member, and refuses both kinds of rollback until that is undone', async () => {
        await acceptRisks(one);
        await succeeds(one, dismiss());
        await eventually(() => succeeds(one, 'status --check'));
        for (const member of [one, two]) {
          await eventually(async () => expect(await succeeds(member, 'status')).not.toContain(firstKey));
          expect(await refuses(member, BACK)).toContain(`ca dismiss ${firstKey} --undo`);
        }
        expect(await refuses(two, 'upgrade --reason slower')).toContain(NEWER);
        await succeeds(two, `${dismiss()} --undo`);
        await raises(one, { about: [HOST, firstKey] });
      });

      it('rolls a member back live, with the new files in its state directory', async () => {
        const files = await readdir(join(two.directory, 'state'));
        expect(files).toEqual(expect.arrayContaining(['alarms.json', 'renewal-lifetimes.json']));
        await using client = await two.workload('payments', { deadlineMs: 60_000 });
        const record = { key: 'payments/data', plaintext: Buffer.from('a record') };
        const { ciphertext } = await client.encrypt(record);
        expect(await succeeds(two, BACK)).toContain(release.program);
        const { plaintext } = await client.decrypt({ key: record.key, ciphertext });
        expect(Buffer.from(plaintext)).toEqual(record.plaintext);
        expect(await json(two, 'status')).toMatchObject({ version: '0.6.0' });
      });
    });

    describe('whose other member was rolled back', () => {
      it('refuses the new term and the new table again', async () => {
        await eventually(async () => expect(await succeeds(one, 'status --all')).toContain('0.6.0'));
        expect(await refuses(one, dismiss())).toContain(`upgrade and start ${two.origin}`);
        await expect(propose(one, (await policy()) + DENY_ALL)).rejects.toThrow(two.origin);
        expect(await refuses(one, activateDenial)).toContain(two.origin);
        expect(await refuses(two, activateDenial)).toContain('operations');
      });

      it('ends the alarm about a line with a freeze at the older member', async () => {
        await succeeds(two, `freeze credential ${firstKey} --reason gone`);
        await checkFailsOnlyFor(one);
      });

      it('tells a waiting rotation from a blocked one', () => rotate(two, one, 3, 'key-change-frozen'));

      it('has logs that both releases verify', async () => {
        for (const member of [one, two]) {
          for (const cli of [oldCli, newCli])
            expect(await succeeds(member, 'audit verify', cli)).toMatch(/result: +valid/);
        }
      });
    });
  });

  // In a cluster, commands propose a policy. Only here do they edit its file and announce that.
  it("keeps the author of a standalone broker's policy edit after a rollback", async () => {
    const broker = await startInstance({ program: install('alone', release.program), fixedPorts: true });
    onTestFinished(async () => void (await broker.stop()));
    await succeeds(broker, addWorkload('orders'));
    await upgrade(broker, 'alone');
    await succeeds(broker, addWorkload('stock'));
    expect(await succeeds(broker, BACK)).toContain(release.program);

    expect(await succeeds(broker, 'audit query --operation policy.edit', oldCli)).toContain('policy.edit');
    expect(await succeeds(broker, 'audit verify', oldCli)).toMatch(/result: +valid/);
    expect(await succeeds(broker, 'policy history', oldCli)).toMatch(OPERATOR);
    // Release 0.6.0 does not serve the text of the first policy, so the list may be incomplete.
    expect(await newCli(broker, grantsOf('stock'))).toMatchObject({
      code: 5,
      out: expect.stringMatching(OPERATOR),
    });
    await upgrade(broker, 'alone');
    expect(await succeeds(broker, grantsOf('stock'))).toMatch(OPERATOR);
    expect(await succeeds(broker, grantsOf('orders'))).toContain('unknown author');
  });
});
