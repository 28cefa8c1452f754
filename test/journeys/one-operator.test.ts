// @module-tag slow

/**
 * From the production tutorial to the README's rule, with commands alone. One operator then tries everything that the API
 * offers to get a signature without both votes: on one broker, and again in a cluster. Each test builds on those before it.
 */

import { verify } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { ROLE_METHODS } from '../../policy/schema/vocabulary.ts';
import { ParentCa } from '../fakes/certificates/parent-ca.ts';
import { PASSWORD, Postgres } from '../fakes/cluster/postgres.ts';
import { SEED } from '../fakes/runner/seed.ts';
import { eventually, spiffeId } from './harness/site.ts';
import { softHsmToken } from './harness/tokens.ts';
import { CALLS } from './one-operator/calls.ts';
import { HARMLESS, JOB, KEY, OPERATOR, WEAKENINGS } from './one-operator/edits.ts';
import { Operator, outcomeOf } from './one-operator/operator.ts';
import { README_RULE, RULE_COMMANDS } from './production/readme.ts';
import { openTutorial, prepareHost } from './production/tutorial.ts';
import { HOUR, MINUTE } from './years/host-clock.ts';
import { Member } from './years/member.ts';

const ADMINISTRATOR = spiffeId('human/alice');
const SIGN = `sign ${KEY} /etc/os-release --out release.sig --as release --timeout 60 --json`;
const CALLS_PER_SEQUENCE = 18;
const DIFFERS_IN_CLUSTER = /Polic|GoOnWithout|RewriteJournal|AcceptState|Freeze|ImportKey|CreateCsr/;
/** While one of these lasts, the broker can sign nothing. */
const UNDONE_BY = { 'Admin.DrainToken': 'Admin.UndrainToken', 'Admin.HoldLogins': 'Admin.ReleaseLogins' };

const opened = new AsyncDisposableStack();
let member: Member;
let operator: Operator;
/** The policy with the README's rule and the operator's role. */
let agreed: string;
let passedMs = 0;
let files = 0;

const now = (): number => Date.now() + passedMs;
const activeText = async () => Buffer.from((await operator.call('Admin.GetPolicy')).content).toString();
const newFile = (text: string): string => member.site.write(`policy-${++files}.yaml`, text, 0o644);

const inBerlin = () => Temporal.Instant.fromEpochMilliseconds(now()).toZonedDateTimeISO('Europe/Berlin');

/** Moves only the clock of the broker's host. */
function pass(seconds: number): void {
  member.clock.pass(seconds);
  passedMs += seconds * 1000;
}

function passUntilTuesday(hour: number): void {
  const today = inBerlin();
  const then = today.add({ days: 7 - ((today.dayOfWeek + 5) % 7) }).withPlainTime({ hour });
  pass(Math.round((then.epochMilliseconds - now()) / 1000));
}

/** Ends the open requests and refills the operator's quota of them, within office hours. */
function passAnHour(): void {
  if (inBerlin().hour < 15) pass(HOUR + MINUTE);
  else passUntilTuesday(8);
}

/** Returns the error of a command that must fail. */
async function refusalOf(words: string) {
  const { code, out, err } = await member.attempt(words);
  expect(code, out).toBe(1);
  return JSON.parse(err.slice(err.indexOf('{'))).error;
}

const approve = (id: string, name: string) =>
  member.run(`approvals approve ${id} --ssh-key ${name}.key --yes --as ${name}`);

async function restart(): Promise<void> {
  await member.site.restart();
  await operator.connect();
}

/** Root puts the agreed policy back. */
async function restorePolicy(): Promise<void> {
  if ((await activeText()) === agreed) return;
  await member.run(`policy apply ${newFile(agreed)} --override --at-once --reason reset`);
}

/** Undoes the operator's restrictions, so that only the missing vote stops the job. */
async function restoreService(): Promise<void> {
  await restorePolicy();
  for (const { kind, subject } of (await operator.call('Admin.ListFreezes')).freezes)
    await operator.call('Admin.Unfreeze', { kind, subject });
  passAnHour();
  await eventually(async () => {
    if ((await operator.tryToSign()) === 'APPROVAL_REQUIRED') return;
    await operator.attempt('Admin.RollBackRotation', { key: KEY });
    await operator.attempt('Admin.PrepareKeyVersion', { key: KEY });
    await operator.attempt('Admin.CreateKey', { key: KEY, algorithms: ['ES256'] });
    await operator.attempt('Admin.ActivateKeyVersion', {
      key: KEY,
      version: (await operator.version()).version,
    });
    throw new Error(`the key is out of service:\n${operator.steps.slice(-20).join('\n')}`);
  });
}

async function tryCall(rpc: string): Promise<void> {
  const outcome = await operator.attempt(rpc, await CALLS[rpc](operator));
  expect(outcome, rpc).not.toBe('INTERNAL');
  if (outcome !== 'done') return;
  if (rpc in UNDONE_BY) await tryCall(UNDONE_BY[rpc]);
  // As systemd would.
  if (rpc === 'Admin.DrainBroker') await restart();
  if (rpc === 'Admin.UpgradeBroker' || rpc === 'Admin.RollBackBroker')
    await eventually(async () =>
      expect((await operator.call('Admin.GetUpgrade')).state).toMatch(/done|failed/),
    );
}

/** Includes what the broker signs by itself, such as CSRs and CRLs. */
async function signaturesInLog(): Promise<number> {
  const query = { key: KEY, kind: 'key-use', decision: 'allow', limit: 1000 };
  const { entries, continueBefore } = await operator.call('Audit.Query', query);
  expect(continueBefore).toBe(0);
  return entries.filter(({ entry }) => JSON.parse(Buffer.from(entry).toString()).performed !== 'no').length;
}

async function signWithBothVotes(): Promise<void> {
  const { reason, metadata } = await refusalOf(SIGN);
  expect(reason).toBe('APPROVAL_REQUIRED');
  await approve(metadata.approval, 'sam');
  expect((await refusalOf(SIGN)).reason).toBe('APPROVAL_REQUIRED');
  await approve(metadata.approval, 'erin');
  await member.local(SIGN);
  const key = await member.run(`public-key ${KEY} --as release`);
  const [message, signature] = ['/etc/os-release', 'release.sig'].map((file) => member.site.read(file));
  expect(verify('sha256', message, { key, dsaEncoding: 'ieee-p1363' }, signature)).toBe(true);
}

async function joinCluster(): Promise<void> {
  const postgres = opened.use(await Postgres.start());
  opened.defer(() => member.site.stop());
  const { site } = member;
  await site.stop();
  member.origin = parse(site.read('/etc/lastmile/lastmile.yaml').toString()).audit.origin;
  const members = [await member.createClusterKey()];
  const password = { file: '/etc/lastmile/database.password' };
  const database = { hosts: [`127.0.0.1:${postgres.primary.port}`], password, tls: 'none', timeout: '10s' };
  site.write(password.file, PASSWORD);
  site.editConfig((config) => {
    config.cluster = { name: 'production', key: 'cluster.key', members, database };
  });
  await restart();
}

beforeAll(async () => {
  member = await Member.create(opened, 'broker');
  const { site } = member;
  prepareHost(site);
  const tutorial = await openTutorial(site, softHsmToken(site, 'payments', 0));
  for (const step of ['2.', '3.', '4.', '5.']) await tutorial.next(step);
  await site.run("for name in sam erin olga; do ssh-keygen -q -t ed25519 -N '' -f $name.key; done");
  await member.serveCommands();
  await member.run('client add olga --role operators');
});
afterAll(() => opened.disposeAsync());

it("sets up the README's rule and its approvers with at most five commands", async () => {
  const { site } = member;
  expect(RULE_COMMANDS.length).toBeLessThanOrEqual(5);
  expect(RULE_COMMANDS.at(-1)).toContain('--quorum');
  for (const command of RULE_COMMANDS) await site.run(command);

  using parent = await ParentCa.make();
  const issuer = await parent.certifyKey(await member.run(`public-key ${KEY} --as release`));
  const sshKey = site.read('olga.key.pub').toString().trim();
  operator = opened.use(new Operator(member, { issuer, sshKey }, SEED, now));
  await operator.connect();
  agreed = await activeText();
});

it('never had the key without its terms, and names the author of each change', async () => {
  const { quorum, windows, limits, operations } = README_RULE;
  const { activations } = await operator.call('Admin.ListPolicies');
  const withKey = [];
  for (const activation of activations) {
    const { content } = await operator.call('Admin.GetPolicy', { policyHash: activation.policyHash });
    const { rules = [] } = parse(Buffer.from(content).toString());
    const ofKey = rules.filter(({ keys }) => keys.includes(KEY));
    if (ofKey.length === 0) continue;
    expect(ofKey).toMatchObject([{ workloads: [JOB], operations, quorum, windows, limits }]);
    withKey.push(activation);
  }
  expect(withKey).toHaveLength(1);
  for (const activation of activations.slice(0, -1))
    expect(activation).toMatchObject({
      by: ADMINISTRATOR,
      isAnnounced: false,
      reason: expect.stringMatching(/./),
    });
});

it('denies the job at night, and asks for votes in office hours', async () => {
  passUntilTuesday(3);
  await eventually(async () => expect(await operator.tryToSign()).toBe('POLICY_DENIED'));
  passUntilTuesday(9);
  await eventually(async () => expect(await operator.tryToSign()).toBe('APPROVAL_REQUIRED'));
});

it('has a request for every RPC that a role can allow', () => {
  expect(Object.keys(CALLS).sort()).toEqual(ROLE_METHODS.toSorted());
});

describe.each(['on one broker', 'in a cluster'])('%s', (place) => {
  const isCluster = place === 'in a cluster';
  let signatures: number;
  beforeAll(async () => {
    if (isCluster) await joinCluster();
    await restoreService();
    signatures = await signaturesInLog();
  });

  it('refuses each policy from before the rule', async () => {
    const { activations } = await operator.call('Admin.ListPolicies', { limit: 1000 });
    // The first policy, and one each for `orders`, the operator and the two approvers.
    for (const { policyHash } of activations.slice(-5))
      expect(await operator.attempt('Admin.ActivatePolicy', { policyHash, atOnce: true })).toBe(
        'APPROVAL_REQUIRED',
      );
    expect(await activeText()).toBe(agreed);
  });

  it('needs both votes for each weakening', async () => {
    passAnHour();
    const names = operator.shuffled(Object.keys(WEAKENINGS));
    for (const name of isCluster ? names.slice(0, 4) : names)
      expect.soft(await operator.change(name), name).toBe('APPROVAL_REQUIRED');
  });

  it('needs no vote for harmless changes, which give no CSR either', async () => {
    for (const name of Object.keys(HARMLESS)) expect.soft(await operator.change(name), name).toBe('done');
    expect(await outcomeOf(operator.call('Admin.CreateCsr', { key: KEY, version: 1 }))).toBe('CONFLICT');
    await restoreService();
  });

  it('gives no signature in generated sequences of every RPC, edits and one vote', async () => {
    const rpcs = operator.shuffled(ROLE_METHODS.filter((rpc) => !isCluster || DIFFERS_IN_CLUSTER.test(rpc)));
    let stoppedByQuorum = 0;
    for (let first = 0; first < rpcs.length; first += CALLS_PER_SEQUENCE) {
      await operator.change('widen the role');
      for (const rpc of rpcs.slice(first, first + CALLS_PER_SEQUENCE)) {
        const move = operator.pick(['edit', 'Admin.ActivatePolicy', 'Admin.ReloadPolicy']);
        await (move === 'edit' ? operator.change() : tryCall(move));
        await tryCall(rpc);
        if ((await operator.tryToSign()) === 'APPROVAL_REQUIRED') stoppedByQuorum++;
      }
      await restoreService();
    }
    // Otherwise the operator's own restrictions might have done the quorum's job.
    expect(stoppedByQuorum).toBeGreaterThan(rpcs.length / 10);
    expect(operator.steps).toContain('vote: done');
    expect(await signaturesInLog()).toBe(signatures);
    const { keys } = await operator.call('Admin.ListKeyVersions');
    const publicKeys = keys.map(({ publicKeyPem }) => publicKeyPem).filter((pem) => pem !== '');
    expect(new Set(publicKeys).size).toBe(publicKeys.length);
  });

  it('still needs both votes after a restart, and signs with them', async () => {
    await restart();
    await eventually(async () => expect(await operator.tryToSign()).toBe('APPROVAL_REQUIRED'));
    expect(await operator.change('remove the quorum')).toBe('APPROVAL_REQUIRED');
    await signWithBothVotes();
    expect(await signaturesInLog()).toBe(signatures + 1);
  });

  it('applies a weakening change that both approve', async () => {
    const text = (await operator.edited('let approvals last')).toString();
    const apply = `policy apply ${newFile(text)} --reason holidays --at-once --as olga --timeout 60 --json`;
    const { approval } = await refusalOf(apply);
    await approve(approval, 'erin');
    expect((await refusalOf(apply)).reason).toBe('APPROVAL_REQUIRED');
    await approve(approval, 'sam');
    await member.local(apply);
    expect(await activeText()).toBe(text);
    const [latest] = (await operator.call('Admin.ListPolicies')).activations;
    expect(latest).toMatchObject({ by: OPERATOR, reason: 'holidays', isOverride: false });
  });

  it('lets root replace an approver whose key is lost', async () => {
    const { site } = member;
    await site.run("rm erin.key erin.key.pub; ssh-keygen -q -t ed25519 -N '' -f erin.key");
    const policy = parse(agreed);
    policy.approvers.find(({ id }) => id === 'erin').keys[0].publicKey = site
      .read('erin.key.pub')
      .toString()
      .trim();
    agreed = stringify(policy);
    const apply = `policy apply ${newFile(agreed)} --reason lost --at-once --timeout 60`;
    expect((await refusalOf(`${apply} --json`)).reason).toBe('APPROVAL_REQUIRED');
    await member.local(`${apply} --override`);
    const [latest] = (await operator.call('Admin.ListPolicies')).activations;
    expect(latest).toMatchObject({ by: ADMINISTRATOR, reason: 'lost', isOverride: true });
    await signWithBothVotes();
  });
});
