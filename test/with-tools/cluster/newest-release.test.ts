// @module-tag starts-first

/**
 * Tests the window with real programs: a cluster moves from the previous release to this build and back, and a cluster
 * of an earlier release must stop first. The tests run in order.
 */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { VERSION } from '../../../broker/common/telemetry/version.ts';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { MAIN } from '../../fakes/commands/run-command.ts';
import { BILLING, PAYMENTS, readProfile, refusal } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';
import { flawedRule, soundRule, withRule } from '../../fakes/policy/findings.ts';
import { Load } from '../../fault/broker/harness.ts';
import { OldRelease, previousRelease, releaseBelowWindow } from './old-release.ts';
import { cliOf, newCli, refuses, succeeds } from './operator-commands.ts';
import { allowRenewal, newHost } from './renewing-host.ts';

const BACK = 'upgrade --back --reason slower';
const PATIENTLY = { timeout: 60_000, interval: 300 };
const KEY = 'payments/jwt';
const DATA_KEY = 'payments/data';
const RULES = `
  - { id: budget, workloads: ["${BILLING}"], keys: [${KEY}], operations: [sign], limits: [{ max: 2, per: life, by: key }] }
  - { id: approved, workloads: ["${BILLING}"], keys: [payments/webhook], operations: [mac], quorum: { approvals: 1, of: owners, within: 1h, covers: rule } }
  - { id: reviewed, workloads: ["${BILLING}"], keys: [payments/statements], operations: [sign-jwt], quorum: { approvals: 1, of: owners, within: 1h } }
`;
const SIGNED = { key: KEY, algorithm: 'ES256', message: Buffer.from('a message') };

const release = new OldRelease(previousRelease());
const unsupported = new OldRelease(releaseBelowWindow());
const oldCli = cliOf(release);
const opened = new AsyncDisposableStack();
let cluster: RunningCluster;
/** The older member leads. */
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

/** No signature fails during `change`, for a client that knows only these members and prefers the first. */
async function underLoad(known: ClusterBroker[], change: () => Promise<unknown>) {
  const target = known.map((member) => readProfile(member, 'payments').target).join();
  await using client = await known[0].workload('payments', { deadlineMs: 60_000, target });
  const load = new Load(client, 'load', 2);
  try {
    await load.more(5);
    await change();
    await load.more(5);
  } finally {
    await load.stop();
  }
  expect(load.errors).toEqual([]);
}

function restartUnderLoad(member: ClusterBroker, other: ClusterBroker, program: string) {
  return underLoad([member, other], async () => {
    await member.stop();
    await member.startWith(program);
  });
}

async function expectVersions(...expected: string[]) {
  for (const cli of [oldCli, newCli]) {
    await expectAtBoth(async (at) => {
      const { brokers } = await json(at, 'status --all', cli);
      return brokers.map(({ version }) => version).sort();
    }, expected.toSorted());
  }
}

beforeAll(async () => {
  for (const one of [release, unsupported]) opened.defer(() => one.remove());
  await Promise.all([release.build(), unsupported.build()]);
  cluster = await startCluster({
    brokers: 2,
    programs: [release.program, release.link('newer', release.program)],
    async prepare(directory) {
      await allowRenewal(directory, '1h');
      const alice = await makePerson(directory, 'alice');
      await endPolicyWith(directory, `${RULES}groups: { owners: [alice] }\napprovers:\n${alice.block}`);
    },
  });
  [members.older, members.newer] = opened.use(cluster).brokers;
  await succeeds(members.older, 'keys create lastmile/renewal-ca --purpose sign --algorithm ES256', oldCli);
}, 600_000);
afterAll(() => opened.disposeAsync(), 120_000);

it('upgrades a member live under load, and lists both releases with either CLI', async () => {
  release.link('newer', MAIN);
  await underLoad([members.newer], async () => {
    expect(await succeeds(members.newer, 'upgrade --reason next')).toContain(MAIN);
  });
  await expectVersions(release.version, VERSION);
  const { alarms } = await json(members.newer, 'status');
  const aboutPeer = alarms.filter(({ about }) => about.includes(members.older.origin));
  expect(aboutPeer).toMatchObject([{ id: 'cluster-upgrading' }]);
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

  it('an approval of a content', async () => {
    await using here = await members[writer].workload('billing', { deadlineMs: 60_000 });
    const request = { key: 'payments/statements', claims: { iban: `of ${writer}` }, lifetimeSeconds: 60 };
    const { approval } = (await refusal(here.signJwt(request))).metadata;
    await expectAtBoth(
      (at) => succeeds(at, `approvals show ${approval} --as alice`),
      expect.stringContaining(`"iban": "of ${writer}"`),
    );
    const key = join(members[reader].directory, 'approvers/alice.pem');
    await succeeds(members[reader], `approvals approve ${approval} --jws-key ${key} --yes --as alice`);
    // Whichever member opened the request, the newer one can use it.
    await using newer = await members.newer.workload('billing', { deadlineMs: 60_000 });
    await eventually(() => newer.signJwt(request));
    expect(await json(members.newer, `approvals show ${approval} --as alice`)).toMatchObject({ used: 1 });
  });

  it('a policy', async () => {
    const change = `# Changed at the ${writer} member.`;
    await putFile(
      members[writer],
      'next.yaml',
      `${await succeeds(members[writer], 'policy show')}\n${change}\n`,
    );
    const { policyHash } = await json(members[writer], 'policy propose next.yaml --at-once --reason test');
    await succeeds(members[writer], `policy activate --hash ${policyHash} --at-once --reason test`);
    await expectAtBoth((at) => succeeds(at, 'policy show'), expect.stringContaining(change));
  });

  it('a renewal', async () => {
    const { firstKey, renew } = await newHost(members[writer]);
    await renew(members[writer]);
    renewedKeys.push(firstKey);
    await expectAtBoth(renewedLines, renewedKeys.toSorted());
    await renew(members[reader]);
  });
});

it('a member of this build obeys a finding that the older member activates, and refuses only a new one', async () => {
  const { older, newer } = members;
  async function propose(at: ClusterBroker, rule: object, cli = newCli) {
    await putFile(at, 'next.yaml', withRule(await succeeds(at, 'policy show', cli), rule));
    return cli(at, 'policy propose next.yaml --at-once --reason test --json');
  }
  async function activate(at: ClusterBroker, rule: object, cli = newCli) {
    const { policyHash } = JSON.parse((await propose(at, rule, cli)).out);
    await succeeds(at, `policy activate --hash ${policyHash} --at-once --reason test`, cli);
    await expectAtBoth(async (member) => (await json(member, 'policy history')).policyHash, policyHash);
  }
  await activate(older, flawedRule('from-older'), oldCli);
  await sign(newer);
  expect((await json(newer, 'status')).alarms).toContainEqual(
    expect.objectContaining({ id: 'policy-outdated', summary: expect.stringContaining('`from-older`') }),
  );
  const { code, out, err } = await propose(newer, flawedRule('from-newer'));
  expect(code).not.toBe(0);
  expect(out + err).toContain('`from-newer` names no certificate profiles');
  expect(out + err).not.toContain('from-older');
  await activate(newer, soundRule('from-newer'));
});

it('stores no suspension and no new settings that the older member would misread', async () => {
  const { older, newer } = members;
  const rotate = `keys rotate ${KEY} --verify sampled --reason test`;
  for (const line of [`keys suspend ${KEY}@${retiredVersions[0]} --reason test`, rotate]) {
    expect(await refuses(newer, line)).toContain(`upgrade and start ${older.origin}`);
  }
  expect(await refuses(older, rotate)).toContain('REQUEST_INVALID');
  await expectAtBoth(async (at) => (await publishedKeyIds(at)).length, 1);
});

it('finishes the upgrade with a restart of the leader under load', async () => {
  await restartUnderLoad(members.older, members.newer, MAIN);
  await expectVersions(VERSION, VERSION);
});

it('is refused a rollback while a deactivated version is suspended', async () => {
  const retired = `${KEY}@${retiredVersions[0]}`;
  await eventually(() => succeeds(members.newer, `keys suspend ${retired} --reason test`));
  await expectStateAtBoth(retired, 'suspended');
  expect(await refuses(members.newer, BACK)).toContain(`${retired}: resume it`);
  await succeeds(members.older, `keys resume ${retired} --reason test`);
  await expectStateAtBoth(retired, 'deactivated (retired)');
});

it("lets a new member of the previous release join from this build's snapshot", async () => {
  const { broker, publicKey } = await cluster.newHost();
  const added = await succeeds(
    members.older,
    `cluster add --origin ${broker.origin} --public-key ${publicKey} --reason more`,
  );
  await editYaml(broker, (yaml) => {
    yaml.addIn(['cluster', 'members'], { origin: broker.origin, public_key: publicKey });
    yaml.setIn(['cluster', 'added_at'], Number(/added_at: (\d+)/.exec(added)?.[1]));
  });
  await broker.startWith(release.program);
  expect((await refusal(sign(broker, 'billing'))).reason).toBe('RATE_LIMITED');
  await broker.stop();
});

it('rolls both members back under load, live and by a restart, with their state and valid logs', async () => {
  const { older, newer } = members;
  await underLoad([newer], async () => expect(await succeeds(newer, BACK)).toContain(release.program));
  await restartUnderLoad(older, newer, release.program);
  for (const member of [older, newer]) {
    expect(await json(member, 'status')).toMatchObject({ version: release.version });
    expect(await signingVersion(member)).toBe(1);
    expect(await publishedKeyIds(member)).toHaveLength(1);
    expect(await renewedLines(member)).toEqual(renewedKeys.toSorted());
    expect((await refusal(sign(member, 'billing'))).reason).toBe('RATE_LIMITED');
    for (const cli of [oldCli, newCli]) {
      const pin = pinOf(await succeeds(member, 'audit verifier-key', cli));
      expect(await succeeds(member, `audit verify ${pin}`, cli)).toMatch(/result: +valid/);
    }
  }
});

describe('a cluster from below the window', () => {
  const NOT_ADJACENT = `release ${unsupported.version}, which is not adjacent to ${VERSION}`;
  let one: ClusterBroker;
  let two: ClusterBroker;
  let signed: Awaited<ReturnType<typeof sign>>;
  const alarmsAt = async (at) => JSON.parse((await newCli(at, 'status --json')).out).alarms;

  beforeAll(async () => {
    await cluster[Symbol.asyncDispose]();
    const programs = [unsupported.program, unsupported.link('two', unsupported.program)];
    [one, two] = opened.use(await startCluster({ brokers: 2, programs })).brokers;
    signed = await sign(one);
  }, 300_000);

  it('is refused a live upgrade, and keeps serving', async () => {
    unsupported.link('two', MAIN);
    await underLoad([two], async () => {
      expect(await refuses(two, 'upgrade --reason skip')).toContain(`the running broker is ${NOT_ADJACENT}`);
    });
  });

  it('is refused a second live upgrade at one member, before any request is held', async () => {
    unsupported.link('two', release.program);
    await succeeds(two, 'upgrade --reason first');
    unsupported.link('two', MAIN);
    const before = two.instance.output().length;
    await underLoad([two], async () => {
      expect(await refuses(two, 'upgrade --reason second')).toContain(`${one.origin} is ${NOT_ADJACENT}`);
    });
    const steps = two.instance.output().slice(before);
    expect(steps).toContain('upgrade: offered');
    expect(steps).not.toContain('upgrade: holding');
  });

  it('is refused a rolling upgrade', async () => {
    await two.stop();
    await expect(two.startWith(MAIN)).rejects.toThrow(`${one.origin} is ${NOT_ADJACENT}`);
  });

  it('starts this build once every broker has stopped, even right after a crash', async () => {
    await one.kill();
    await two.startWith(unsupported.link('two', MAIN));
    expect(await verifies(two, signed)).toBe(true);
  });

  it('raises a critical alarm while a member from before returns, and none once that is upgraded', async () => {
    const alarm = expect.objectContaining({
      id: 'cluster-member-unsupported',
      severity: 'critical',
      about: [one.origin],
    });
    await one.startWith(unsupported.program);
    await eventually(async () => expect(await alarmsAt(two)).toContainEqual(alarm));
    await one.stop();
    await one.startWith(MAIN);
    await eventually(async () => expect(await alarmsAt(two)).not.toContainEqual(alarm));
    expect(await verifies(two, await sign(one))).toBe(true);
  });

  it('cannot go back to that release live', async () => {
    unsupported.link('two', unsupported.program);
    expect(await refuses(two, 'upgrade --reason back')).toContain(
      `${unsupported.program} is ${NOT_ADJACENT}`,
    );
  });
});
