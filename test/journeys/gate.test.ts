// @module-tag slow

/** Two teams release files and images on a cluster, and a gate without a broker refuses what the holder of the PIN signs. */

import { hash, verify } from 'node:crypto';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { parse, stringify } from 'yaml';
import { approvalDocument } from '../../broker/approvals/request/approval-request.ts';
import { isP256Spki, parseVerifierKey } from '../../broker/audit/tlog/note.ts';
import { ecdsaToDer } from '../../broker/keys/algorithms.ts';
import { citeVotes, describeUse, forgeProof, openProof } from '../fakes/forged-proof.ts';
import { MODULE } from '../fakes/instance/instance-tokens.ts';
import { eventually, type Site } from './harness/site.ts';
import { Run } from './release/ci.ts';
import { type Images, setUpImages } from './release/images.ts';
import { openTutorial, setUp, type Team } from './release/set-up.ts';
import { approve, attachmentOption, certify, untilDefault } from './release/steps.ts';

const KEY = 'release/finished';
const IMAGE_KEY = 'release/images';
const FINISH = 'Approve the finished files';
const JAR = 'gate/finished/packages/app.jar';
const SIGNATURE = 'gate/finished/proofs/app.jar.sig';
const PROOF = 'gate/finished/proofs/app.jar.proof';
const UNAPPROVED = 'a JAR that nobody approved';

const opened = new AsyncDisposableStack();
let team: Team;
let home: Site;
let first: Run;
let images: Images;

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
  await tutorial.next('3.', { '--at-once': '--at-once --override' });
}

const installTrust = () => home.run('mkdir -p gate; cp *trust.yaml gate');

async function writeTrust() {
  await openTutorial(home).next('Write the trust file');
  await installTrust();
}

/** Saves the current keys and writes the trust file again, as the gate's guide does after a rotation. */
async function updateTrust(name, out) {
  const fill = {
    'release/files': `release/${name}`,
    'files.pem': `ci/${name}.pem`,
    'trust.yaml': out,
    '--as payments': '--as publisher',
  };
  const printed = await home.guide('docs/guides/deploy-gate.md').follow('Write the trust file', fill);
  await installTrust();
  return printed;
}

async function rotateSigningKey(name) {
  const key = `release/${name}`;
  const tutorial = openTutorial(home);
  const names = { 'release/files': key, 'files-2': `${name}-2`, '--overlap 1d': '--overlap 1s' };
  await tutorial.next('The files key', names);
  await eventually(async () =>
    expect((await home.as('operator').attempt('status')).out).toContain(`keys confirm ${key}`),
  );
  await tutorial.next('The files key', names);
  await untilDefault(team, key, 2);
}

const deliver = (run) =>
  home.run(`rm -rf gate/finished; mkdir gate/finished; tar -xf runs/${run.id}/finished.tar -C gate/finished`);

async function vote(id, name) {
  const options = `--control ${profileOf(home).control} ${await attachmentOption(home, name, id)}`;
  return await home.as(name).run(`approvals approve ${id} --ssh-key ${name}.key --yes ${options}`);
}

/** The teams vote at different brokers. */
async function release(tag) {
  const run = opened.use(new Run(home, 'github', tag, { FILES: '1' }));
  await (await run.start('build')).succeeds();
  const packages = await run.start('packages');
  await approve(team, await packages.waiting());
  await packages.succeeds();
  const job = await run.start('finished', at(home));
  const { id } = await job.waiting();
  await vote(id, 'bob');
  await run.download('build');
  await home.run(`tar -xf runs/${run.id}/packages.tar`);
  await openTutorial(home).next('Check the finished list', {
    ID: `${id} --yes --control ${profileOf(team.standby).control}`,
  });
  await job.succeeds();
  await deliver(run);
  return run;
}

/** Starts the image's job, which signs at the first broker. */
function startImageJob(tag, change = (script) => script) {
  const edit = (script) => images.route(at(home).edit(change(script)));
  return opened.use(new Run(home, 'github', tag, {})).start('image', { edit });
}

async function releaseImage(tag) {
  const job = await startImageJob(tag);
  const { id } = await job.waiting();
  await vote(id, 'bob');
  const ID = `${id} --yes --control ${profileOf(home).control}`;
  expect(await images.inCheckout().paste('IMAGE_TAG=', { ID, 'v1.4.0': 'other' })).toEqual({
    code: 4,
    printed: expect.stringContaining('is not the attachment of this request'),
  });
  await images.inCheckout().next('Approve the digest', { ID, 'v1.4.0': tag });
  await job.succeeds();
}

async function expectDeployed(tag, edits = {}, imageTag = tag) {
  expect(await images.deploy(tag, edits)).toEqual({
    code: 0,
    printed: expect.stringContaining(`running ${imageTag}`),
  });
}

/** Tries the deploy step as a script, and pasted into an interactive shell. */
async function expectNotDeployed(tag, why) {
  const pasted = await images.atGate().paste('REPO=', { 'v1.4.0': tag });
  for (const { code, printed } of [pasted, await images.deploy(tag)]) {
    expect(code, printed).toBe(1);
    expect(printed).toContain(why);
    expect(printed).toContain('FAILED');
    expect(printed).not.toContain('running ');
  }
}

/** Moves the tags of an image and of its proof. */
const copyTags = (from, to) =>
  images.run(
    `oras tag ${images.repository}:${from} ${to}; oras tag ${images.repository}:${from}.proof ${to}.proof`,
  );

async function restoreTags() {
  await copyTags('genuine', 'v1.4.0');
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

async function forgeWithLogKey(change, file = PROOF) {
  const original = home.read(file);
  const keys = String(home.read('log.vkey')).trim().split('\n').map(parseVerifierKey);
  const key = keys.find(({ name }) => name === originOf(original));
  const sign = async (text) =>
    isP256Spki(key.publicKey)
      ? ecdsaToDer(await signWithPin('lastmile/log#1', 'ECDSA', text))
      : await signWithPin('lastmile/log#1', 'EDDSA', text);
  const proof = openProof(original);
  await change(proof);
  home.write(file, JSON.stringify(await forgeProof(proof, { key, sign })));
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
  for (const { keys } of [...added.keys, ...added.rules]) keys.push(IMAGE_KEY);
  await changePolicy((policy) => {
    for (const list of ['approvers', 'keys', 'rules']) policy[list].push(...added[list]);
    Object.assign(policy.groups, added.groups);
  });
  await guide.next(FINISH);
  const workflow = parse(String(home.read('.github/workflows/release.yml')));
  images = await setUpImages(opened, home);
  Object.assign(workflow.jobs, parse(guide.take(FINISH)), parse(images.inCheckout().take('Sign and push')));
  home.write('.github/workflows/release.yml', stringify(workflow));
  const logKeys = [home, standby].map((site) =>
    eventually(() => site.as('operator').run('audit verifier-key')),
  );
  home.write('log.vkey', (await Promise.all(logKeys)).join(''));
  await images.inCheckout().next('Create the key');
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
  await expectRefusal('cannot read `finished/proofs/app.jar.proof`', 'v1.4.0', 2);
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

it('deploys an approved image by its digest', async () => {
  await releaseImage('v1.4.0');
  await copyTags('v1.4.0', 'genuine');
  const printed = await images.atGate().next('Deploy');
  expect(printed).toContain(`${images.repository}@sha256:${hash('sha256', home.read('app.manifest'))}`);
  expect(printed).toContain('running v1.4.0');
});

it('refuses an image that was signed with the PIN, without a proof and with a forged one', async () => {
  onTestFinished(restoreTags);
  await images.run(`ci/build-image.sh forged
    oras manifest fetch --oci-layout image:forged --output app.manifest
    oras cp --from-oci-layout image:forged ${images.repository}:forged
    oras pull ${images.repository}:genuine.proof`);
  await expectNotDeployed('forged', 'not found');

  const manifest = home.read('app.manifest');
  const signature = await signWithPin(`${IMAGE_KEY}#1`, 'ECDSA', manifest);
  const key = { key: home.read('ci/images.pem'), dsaEncoding: 'ieee-p1363' } as const;
  expect(verify('sha256', manifest, key, signature)).toBe(true);
  home.write('app.manifest.sig', signature);
  await forgeWithLogKey((proof) => describeUse(proof, String(manifest), signature), 'app.manifest.proof');
  await images.run(`oras push ${images.repository}:forged.proof app.manifest.sig app.manifest.proof`);
  await copyTags('forged', 'v1.4.0');
  await expectNotDeployed('v1.4.0', 'the votes are for other content');
});

it('ignores a tag that moves to that image after the check, and refuses it at the next deployment', async () => {
  onTestFinished(restoreTags);
  await expectDeployed('v1.4.0', {
    'docker run': `oras tag ${images.repository}:forged v1.4.0 && docker run`,
  });
  await expectNotDeployed('v1.4.0', 'is not a valid ES256 signature of this digest');
});

it('refuses an approved image under the tag of another release', async () => {
  await copyTags('genuine', 'v1.4.1');
  await expectNotDeployed('v1.4.1', 'ref = refs/tags/v1.4.0, not refs/tags/v1.4.1');
});

it("refuses the release's approved debug image", async () => {
  onTestFinished(restoreTags);
  const job = await startImageJob('v1.4.0', (script) =>
    script.replaceAll('$GITHUB_REF_NAME', 'debug').replaceAll('app.manifest', 'debug.manifest'),
  );
  const { id } = await job.waiting();
  for (const name of ['bob', 'dave']) await vote(id, name);
  await job.succeeds();
  await copyTags('debug', 'v1.4.0');
  await expectNotDeployed('v1.4.0', 'debug.manifest');
});

it("keeps its trust file if an image's proof holds a file of that name", async () => {
  onTestFinished(restoreTags);
  home.write('planted/image-trust.yaml', 'planted');
  await images.run(`cd planted; oras push ${images.repository}:v1.4.0.proof image-trust.yaml`);
  await expectNotDeployed('v1.4.0', 'invalid');
  expect(home.read('gate/image-trust.yaml')).toEqual(home.read('image-trust.yaml'));
});

it("releases an image from a git tag with characters that an image's tag cannot have", async () => {
  await releaseImage('v1/1.4.0+1');
  await expectDeployed('v1/1.4.0+1', {}, 'v1_1.4.0_1');
});

it('rolls an image and files back after the signing key and the log key have rotated', async () => {
  await Promise.all(['finished', 'images'].map(rotateSigningKey));
  const operator = home.as('operator');
  await operator.run("audit rotate-key --overlap 0 --no-wait --reason 'a year old'");
  await eventually(async () => {
    const current = await operator.run('audit verifier-key');
    for (const line of current.trim().split('\n')) expect(String(home.read('log.vkey'))).not.toContain(line);
    home.write('current.vkey', current);
  });
  expect(await updateTrust('finished', 'trust.yaml')).not.toContain('dropped');
  expect(await updateTrust('images', 'image-trust.yaml')).not.toContain('dropped');
  await releaseImage('v1.5.0');
  await expectDeployed('v1.5.0');
  await expectDeployed('v1.4.0');
  await deliver(first);
  await gate();
});

it.each([
  ['signing key', { 'ci/images.pem': 'ci/images-2.pem' }],
  ['log key', { 'log.vkey': 'current.vkey' }],
])(
  'names an earlier %s that the trust file loses, and then refuses only the earlier image',
  async (kind, files) => {
    const { printed } = await images.inCheckout().paste('policy trust', files);
    expect(printed).toContain(`dropped from image-trust.yaml: ${kind}`);
    await installTrust();
    await expectDeployed('v1.5.0');
    await expectNotDeployed('v1.4.0', 'is refused');
  },
);

it("accepts the next release after an approver's key is rotated too", async () => {
  const publicKey = await newSshKey('dave');
  await changePolicy(({ approvers }) =>
    Object.assign(approvers.find(({ id }) => id === 'dave').keys[0], { publicKey }),
  );
  await release('v1.5.0');
  expect(openProof(home.read(PROOF)).use.version).toBe(2);
  await Promise.all([home.stop(), team.standby.stop()]);
  await expectRefusal('`dave` signs with a key that is not enrolled', 'v1.5.0');
  await writeTrust();
  await gate('v1.5.0');
  await deliver(first);
  await expectRefusal('`dave` signs with a key that is not enrolled');
});
