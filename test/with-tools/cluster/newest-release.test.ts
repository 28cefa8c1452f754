// @module-tag starts-first

/** Runs a short cluster whose leader is the previous release, and whose other member is this build. The tests run in order. */

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { type ClusterBroker, startCluster } from '../../fakes/cluster/cluster.ts';
import { MAIN } from '../../fakes/commands/run-command.ts';
import { BILLING, PAYMENTS, refusal } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { RELEASES } from '../../integration/old-instances/stored-instance.ts';
import { BACK, cliOf, install, newCli, PATIENTLY, succeeds } from '../upgrade/previous-release.ts';
import { allowRenewal, newHost } from '../upgrade/renewing-host.ts';
import { OldRelease } from './old-release.ts';

const ROOT = join(import.meta.dirname, '../../..');
const KEY = 'payments/jwt';
const DATA_KEY = 'payments/data';
const RULES = `
  - { id: budget, workloads: ["${BILLING}"], keys: [${KEY}], operations: [sign], limits: [{ max: 2, per: life, by: key }] }
  - { id: approved, workloads: ["${BILLING}"], keys: [payments/webhook], operations: [mac], quorum: { approvals: 1, of: owners, within: 1h, covers: rule } }
`;
const SIGNED = { key: KEY, algorithm: 'ES256', message: Buffer.from('a message') };

const git = (...args: string[]) => execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim();
const versionIn = (tree: string) => JSON.parse(readFileSync(join(tree, 'package.json'), 'utf8')).version;
const versionAt = (commit: string) => JSON.parse(git('show', `${commit}:package.json`)).version;

/** Returns the newest recorded release whose version is not this build's. */
function previousRelease(): string {
  // Do not skip, as the slow tier does: this is the only earlier program that the default tier runs.
  const missing = RELEASES.find((commit) => !new OldRelease(commit).isAvailable);
  if (missing !== undefined) {
    throw new Error(`commit ${missing} is missing; use a full clone, or run \`git fetch --unshallow\``);
  }
  const earlier = RELEASES.filter((commit) => versionAt(commit) !== versionIn(ROOT));
  return git('merge-base', '--independent', ...earlier);
}

const release = new OldRelease(previousRelease());
const oldCli = cliOf(release);
const opened = new AsyncDisposableStack();
const members: { older?: ClusterBroker; newer?: ClusterBroker } = {};
const renewedKeys: string[] = [];
const retiredVersions: number[] = [];

const eventually = <T>(check: () => Promise<T>) => vi.waitFor(check, PATIENTLY);
const json = async (at, line, cli = newCli) => JSON.parse(await succeeds(at, `${line} --json`, cli));

async function sign(at, workload = 'payments') {
  await using client = await at.workload(workload, { deadlineMs: 60_000 });
  return await client.sign(SIGNED);
}

async function verifies(at, { version, signature }) {
  await using client = await at.workload('payments', { deadlineMs: 60_000 });
  return (await client.verify({ ...SIGNED, version, signature })).valid;
}

async function decrypt(at, ciphertext) {
  await using client = await at.workload('payments', { deadlineMs: 60_000 });
  return Buffer.from((await client.decrypt({ key: DATA_KEY, ciphertext })).plaintext);
}

async function publishedKeyIds(at) {
  const { keys } = JSON.parse(await succeeds(at, `public-key ${KEY} --with-previous --as payments`));
  return keys.map(({ kid }) => kid).sort();
}

async function renewedLines(at) {
  const { renewals } = JSON.parse((await newCli(at, 'status --certificates --json')).out);
  return renewals.map(({ firstKey }) => firstKey).sort();
}

async function expectAtBoth(observe, expected) {
  for (const member of Object.values(members)) {
    await eventually(async () => expect(await observe(member)).toEqual(expected));
  }
}

/** `version` is `KEY@VERSION`, and `state` is as `keys show` prints it. */
async function expectStateAtBoth(version: string, state: string) {
  const [key, number] = version.split('@');
  const stateLine = new RegExp(`^version: +${number}$.*?^state: +([^\\n]+)`, 'ms');
  await expectAtBoth(
    async (at) => stateLine.exec(await succeeds(at, `keys show ${key}`))?.[1],
    expect.stringContaining(state),
  );
}

const signingVersion = async (at) => (await sign(at)).version;

beforeAll(async () => {
  opened.defer(() => release.remove());
  await release.build();
  const cluster = await startCluster({
    brokers: 2,
    programs: ['older', 'newer'].map((name) => install(name, release.program, release)),
    async prepare(directory) {
      await allowRenewal(directory, '1h');
      const alice = await makePerson(directory, 'alice');
      await endPolicyWith(directory, `${RULES}groups: { owners: [alice] }\napprovers:\n${alice.block}`);
    },
  });
  [members.older, members.newer] = opened.use(cluster).brokers;
  await succeeds(members.older, 'keys create lastmile/renewal-ca --purpose sign --algorithm ES256', oldCli);
  install('newer', MAIN, release);
  expect(await succeeds(members.newer, 'upgrade --reason next')).toContain(MAIN);
}, 600_000);
afterAll(() => opened.disposeAsync());

it('lists both releases with either CLI', async () => {
  const expected = [versionIn(release.directory), versionIn(ROOT)].sort();
  for (const cli of [oldCli, newCli]) {
    await expectAtBoth(async (at) => {
      const { brokers } = await json(at, 'status --all', cli);
      return brokers.map(({ version }) => version).sort();
    }, expected);
  }
});

it('counts the spends of both members against one budget', async () => {
  for (const member of Object.values(members)) await sign(member, 'billing');
  for (const member of Object.values(members)) {
    expect((await refusal(sign(member, 'billing'))).reason).toBe('RATE_LIMITED');
  }
});

describe.each([
  ['older', 'newer'],
  ['newer', 'older'],
])('what the %s member writes, the %s member obeys', (writer, reader) => {
  it('a ciphertext, the scheduled destruction of its version, and the cancellation', async () => {
    await using here = await members[writer].workload('payments', { deadlineMs: 60_000 });
    const { ciphertext, version } = await here.encrypt({ key: DATA_KEY, plaintext: SIGNED.message });
    await expectAtBoth((at) => decrypt(at, ciphertext), SIGNED.message);

    const old = `${DATA_KEY}@${version}`;
    await succeeds(members[writer], `keys rotate ${DATA_KEY} --overlap 0 --keep 0 --no-wait --reason test`);
    const overrides = '--abandon 1 --accept-reads --despite-reads';
    await eventually(() => succeeds(members[writer], `keys destroy ${old} ${overrides} --reason test`));
    await expectStateAtBoth(old, 'destroy-scheduled');
    await expectAtBoth(async (at) => (await refusal(decrypt(at, ciphertext))).reason, 'KEY_UNUSABLE');

    await succeeds(members[writer], `keys resume ${old} --reason test`);
    await expectAtBoth((at) => decrypt(at, ciphertext), SIGNED.message);
  });

  it('a freeze', async () => {
    await succeeds(members[writer], `freeze workload ${PAYMENTS} --reason test`);
    await expectAtBoth(async (at) => (await refusal(sign(at))).reason, 'CREDENTIAL_FROZEN');
    await succeeds(members[reader], `unfreeze workload ${PAYMENTS} --reason test`);
    await expectAtBoth(signingVersion, 1);
  });

  it('a rotation, its rollback, and the retirement of the rolled-back version', async () => {
    const version = 2 + retiredVersions.length;
    const published = await publishedKeyIds(members[writer]);
    await succeeds(members[writer], `keys rotate ${KEY} --overlap 0 --keep 1h --no-wait --reason test`);
    await expectAtBoth(signingVersion, version);
    const signed = await sign(members[reader]);

    await succeeds(members[writer], `keys rotation roll-back ${KEY} --reason test`);
    await expectAtBoth(signingVersion, 1);
    await expectStateAtBoth(`${KEY}@${version}`, 'deactivated (rolled back)');
    await expectAtBoth((at) => verifies(at, signed), true);
    await expectAtBoth(async (at) => (await publishedKeyIds(at)).length, published.length + 1);

    await eventually(async () => {
      await succeeds(members[writer], `keys retire ${KEY} --older-than 1s --reason test`);
      expect(await publishedKeyIds(members[writer])).toEqual(published);
    });
    await expectAtBoth(publishedKeyIds, published);
    await expectStateAtBoth(`${KEY}@${version}`, 'deactivated (retired)');
    await expectAtBoth((at) => verifies(at, signed), true);
    retiredVersions.push(version);
  });

  it('an approval', async () => {
    await using here = await members[writer].workload('billing', { deadlineMs: 60_000 });
    await using there = await members[reader].workload('billing', { deadlineMs: 60_000 });
    const request = { key: 'payments/webhook', message: Buffer.from(writer) };
    const { approval } = (await refusal(here.mac(request))).metadata;
    const key = join(members[writer].directory, 'approvers/alice.pem');
    await succeeds(members[writer], `approvals approve ${approval} --jws-key ${key} --yes --as alice`);
    await eventually(() => there.mac(request));
    expect((await refusal(here.mac(request))).reason).toBe('APPROVAL_REQUIRED');
  });

  it('a renewal', async () => {
    const { firstKey, renew } = await newHost(members[writer]);
    await renew(members[writer]);
    renewedKeys.push(firstKey);
    await expectAtBoth(renewedLines, renewedKeys.toSorted());
    await renew(members[reader]);
  });
});

it('rolls the newer member back live, and keeps its state and a valid log', async () => {
  const { newer } = members;
  expect(await succeeds(newer, BACK)).toContain(release.program);
  expect(await signingVersion(newer)).toBe(1);
  expect(await publishedKeyIds(newer)).toHaveLength(1);
  expect(await renewedLines(newer)).toEqual(renewedKeys.toSorted());
  expect((await refusal(sign(newer, 'billing'))).reason).toBe('RATE_LIMITED');
  for (const cli of [oldCli, newCli]) {
    expect(await succeeds(newer, 'audit verify', cli)).toMatch(/result: +valid/);
  }
});
