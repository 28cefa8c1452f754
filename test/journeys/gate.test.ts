// @module-tag long

/** Two teams release on a cluster, and a gate without a network refuses what the holder of the PIN signs. */

import { hash, verify } from 'node:crypto';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { approvalDocument } from '../../broker/approvals/request/approval-request.ts';
import { isP256Spki, parseVerifierKey } from '../../broker/audit/tlog/note.ts';
import { ecdsaToDer } from '../../broker/keys/algorithms.ts';
import { citeVotes, describeUse, forgeProof, openProof } from '../fakes/forged-proof.ts';
import { MODULE } from '../fakes/instance-tokens.ts';
import { eventually, type Site } from './harness/site.ts';
import { Run } from './release/ci.ts';
import { openTutorial, setUp, type Team } from './release/set-up.ts';
import { approve, certify, untilDefault } from './release/steps.ts';

const KEY = 'release/finished';
const FINISH = 'Approve the finished files';
const JAR = 'gate/packages/app.jar';
const SIGNATURE = 'gate/proofs/app.jar.sig';
const PROOF = 'gate/proofs/app.jar.proof';
const UNAPPROVED = 'a JAR that nobody approved';

const opened = new AsyncDisposableStack();
let team: Team;
let home: Site;
let first: Run;

const profileOf = (site) => JSON.parse(site.read('.lastmile/client/operator.json'));
const originOf = (proof) => JSON.parse(proof).use.receipt.split('\n\n')[1].split('\n')[0];
const at = (site) => ({
  edit: (script) => script.replace('--proof', `--proof --target ${profileOf(site).target}`),
});

async function newSshKey(name) {
  return (
    await home.run(
      `rm -f ${name}.key; ssh-keygen -q -t ed25519 -N '' -C ${name} -f ${name}.key; cat ${name}.key.pub`,
    )
  ).trim();
}

async function changePolicy(edit) {
  home.editPolicy(edit);
  home.write('policy.yaml', home.read('.lastmile/policy.yaml'));
  const tutorial = openTutorial(home);
  tutorial.take('3.');
  await tutorial.next('3.');
}

async function writeTrust(publicKeys = 'ci/finished.pem') {
  await openTutorial(home).next('Write the trust file', { 'ci/finished.pem': publicKeys });
  home.write('gate/trust.yaml', home.read('trust.yaml'));
}

const deliver = (run) => home.run(`tar -xf runs/${run.id}/finished.tar -C gate`);

/** The teams vote at different brokers. */
async function release(tag) {
  const run = opened.use(new Run(home, 'github', tag, { FILES: '1' }));
  await (await run.start('build')).succeeds();
  const packages = await run.start('packages');
  await approve(team, await packages.waiting());
  await packages.succeeds();
  const job = await run.start('finished', at(home));
  const { id } = await job.waiting();
  const vote = (name, site) =>
    home
      .as(name)
      .run(`approvals approve ${id} --ssh-key ${name}.key --yes --control ${profileOf(site).control}`);
  await vote('bob', home);
  await vote('dave', team.standby);
  await job.succeeds();
  await deliver(run);
  return run;
}

/** Runs the tutorial's gate in a directory without a client profile, and a namespace without a network. */
function gate(tag = 'v1.4.0') {
  const reader = {
    cwd: home.path('gate'),
    env: { ...home.env, HOME: home.path('gate') },
    wrapper: () => ['unshare', '--net'],
  };
  return home.guide('docs/tutorials/sign-a-release.md', reader).next('Run the gate', { 'v1.4.0': tag });
}

async function expectRefusal(why, tag = 'v1.4.0', code = 4) {
  const command = openTutorial(home).take('Run the gate', { 'v1.4.0': tag });
  const ended = await home.attempt(`cd gate; HOME=$PWD unshare --net ${command}`);
  expect(ended).toEqual({ code, out: '', err: expect.stringContaining(why) });
}

/** Signs on the journey's own token, without a broker. */
async function signWithPin(label, mechanism, data) {
  const [token] = parse(String(home.read('.lastmile/lastmile.yaml'))).tokens;
  const tool = `SOFTHSM2_CONF=${token.environment.SOFTHSM2_CONF} pkcs11-tool --module ${MODULE} --token-label hsm --login --pin "$(cat hsm.pin)"`;
  const [, id] = new RegExp(`${label}\\s+ID:\\s+(\\w+)`).exec(
    await home.run(`${tool} --list-objects --type privkey`),
  );
  home.write('direct.in', mechanism === 'ECDSA' ? hash('sha256', data, 'buffer') : data);
  await home.run(
    `${tool} --sign --mechanism ${mechanism} --id ${id} --input-file direct.in --output-file direct.out`,
  );
  return home.read('direct.out');
}

async function forgeWithLogKey(change) {
  const original = home.read(PROOF);
  const keys = String(home.read('log.vkey')).trim().split('\n').map(parseVerifierKey);
  const key = keys.find(({ name }) => name === originOf(original));
  const sign = async (text) =>
    isP256Spki(key.publicKey)
      ? ecdsaToDer(await signWithPin('lastmile/log#1', 'ECDSA', text))
      : await signWithPin('lastmile/log#1', 'EDDSA', text);
  const proof = openProof(original);
  await change(proof);
  home.write(PROOF, JSON.stringify(await forgeProof(proof, { key, sign })));
}

async function replaceJar() {
  await deliver(first);
  const signature = await signWithPin(`${KEY}#1`, 'ECDSA', UNAPPROVED);
  const key = { key: home.read('ci/finished.pem'), dsaEncoding: 'ieee-p1363' } as const;
  expect(verify('sha256', Buffer.from(UNAPPROVED), key, signature)).toBe(true);
  home.write(JAR, UNAPPROVED);
  home.write(SIGNATURE, signature);
  return signature;
}

beforeAll(async () => {
  team = await setUp(opened);
  home = team.home;
  const { guide, standby } = team;
  await certify(team, '4.');
  for (const name of ['dave', 'erin']) await home.addIdentity(name);
  const added = parse(
    guide.take(FINISH, { DAVE_KEY: await newSshKey('dave'), ERIN_KEY: await newSshKey('erin') }),
  );
  await changePolicy((policy) => {
    for (const list of ['approvers', 'keys', 'rules']) policy[list].push(...added[list]);
    Object.assign(policy.groups, added.groups);
  });
  await guide.next(FINISH);
  const workflow = parse(String(home.read('.github/workflows/release.yml')));
  Object.assign(workflow.jobs, parse(guide.take(FINISH)));
  home.write('.github/workflows/release.yml', stringify(workflow));
  const logKeys = [home, standby].map((site) =>
    eventually(() => site.as('operator').run('audit verifier-key')),
  );
  home.write('log.vkey', (await Promise.all(logKeys)).join(''));
  await writeTrust();
});
afterAll(() => opened.disposeAsync());

it('accepts a signed JAR that two teams approved at different brokers, but not as another release', async () => {
  first = await release('v1.4.0');
  expect(await gate()).toContain(hash('sha256', home.read(JAR)));
  expect(home.read(JAR).includes('.RSA')).toBe(true);
  expect(openProof(home.read(PROOF)).votes.map(({ operation }) => operation)).toContain('Approvals.CopyVote');
  await expectRefusal('ref = refs/tags/v1.4.0, not refs/tags/v1.5.0', 'v1.5.0');
  expect(team.guide.only(FINISH).left()).toEqual([]);
});

it('accepts the proof of a job that is retried at the other broker, without new votes', async () => {
  await (await first.start('finished', { ...at(team.standby), approvals: 0 })).succeeds();
  await deliver(first);
  expect(await gate()).toContain('@prod.example/lastmile/2');
});

it('gets a lost proof later, from the broker that has the entry', async () => {
  const proof = home.read(PROOF);
  await home.run(`rm ${PROOF}`);
  await expectRefusal('cannot read `proofs/app.jar.proof`', 'v1.4.0', 2);
  const receipt = `lastmile receipt ${openProof(proof).use.leaf}@${originOf(proof)} --proof ${home.path(PROOF)}`;
  const edit = (script) => script.replace(/^exec .*/s, receipt).replace(/^tar -cf .*/, 'true');
  await (await first.start('finished', { edit, approvals: 0 })).succeeds();
  await gate();
});

it('refuses a file that was signed directly with the PIN', async () => {
  await replaceJar();
  await expectRefusal('the votes are for other content');
});

it('refuses it with a receipt that was forged with the log key', async () => {
  const signature = await replaceJar();
  await forgeWithLogKey((proof) => {
    describeUse(proof, UNAPPROVED, signature);
    proof.use.inputs.approval = undefined;
    proof.votes = [];
  });
  await expectRefusal('the proof has no votes');
});

it("refuses it with a forged receipt and another file's votes", async () => {
  const signature = await replaceJar();
  await forgeWithLogKey((proof) => describeUse(proof, UNAPPROVED, signature));
  await expectRefusal('the votes are for other content');
});

it('refuses two votes of one team', async () => {
  await deliver(first);
  await forgeWithLogKey(async (proof) => {
    const { detail } = proof.votes.find((vote) => vote.detail.approver === 'bob');
    home.write('request.json', approvalDocument(detail.act));
    detail.approver = 'erin';
    detail.key.publicKey = String(home.read('erin.key.pub')).split(' ', 2).join(' ');
    detail.signature.signature = await home.run(
      'ssh-keygen -Y sign -n lastmile-approval@v1 -f erin.key < request.json',
    );
    citeVotes(proof);
  });
  await expectRefusal('1 of 2 approvals received; still needs 1 approval of release');
});

it("accepts the next release after the signing key and an approver's key are rotated", async () => {
  const tutorial = openTutorial(home);
  const names = { 'release/files': KEY, 'files-2': 'finished-2', '--overlap 1d': '--overlap 1s' };
  await tutorial.next('The files key', names);
  await eventually(async () =>
    expect((await home.as('operator').attempt('status')).out).toContain('keys confirm'),
  );
  await tutorial.next('The files key', names);
  await untilDefault(team, KEY, 2);
  const both = 'ci/finished.pem --public-key ci/finished-2.pem';
  await writeTrust(both);
  await deliver(first);
  await gate();

  const publicKey = await newSshKey('dave');
  await changePolicy(({ approvers }) =>
    Object.assign(approvers.find(({ id }) => id === 'dave').keys[0], { publicKey }),
  );
  await release('v1.5.0');
  expect(openProof(home.read(PROOF)).use.version).toBe(2);
  await Promise.all([home.stop(), team.standby.stop()]);
  await expectRefusal('`dave` signs with a key that is not enrolled', 'v1.5.0');
  await writeTrust(both);
  await gate('v1.5.0');
  await deliver(first);
  await expectRefusal('`dave` signs with a key that is not enrolled');
});
