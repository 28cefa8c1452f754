// @module-tag starts-first

/** A team follows "Sign a release in CI" on two production brokers, with GitHub Actions and with GitLab. */

import { createPublicKey, hash, verify } from 'node:crypto';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { detachedForgeries, expectRefusals } from '../fakes/commands/forgeries.ts';
import { runsOf } from '../fakes/runner/property-runs.ts';
import { overflowing } from '../with-tools/console/request-page.ts';
import { eventually } from './harness/site.ts';
import { type Job, Run } from './release/ci.ts';
import { CREDENTIAL_SECONDS, openTutorial, setUp, type Team } from './release/set-up.ts';
import {
  approve,
  approveOnPhone,
  attachmentOption,
  certify,
  openOnPhone,
  startRotation,
  untilDefault,
} from './release/steps.ts';

/** One forgery for each tool's check. */
const FORGED_PACKAGES = [
  'jar --create --no-manifest --file packages/app.jar ci/release.asc',
  'echo {} > packages/app.sigstore.json',
  'rm packages/app.tar.sig',
  'rm packages/apt/InRelease',
  'printf X | dd of=packages/apt/app.deb bs=1 seek=200 conv=notrunc',
  'rpmsign --delsign packages/app.rpm',
];

const opened = new AsyncDisposableStack();
let team: Team;
/** The approvals that the auditor must find for GitHub's runs. */
const approved = [];
let first: Run;
let expiring: { run: Run; job: Job; request: { id: string; link: string } };

const before = (command) => ({ edit: (script) => script.replace(/^exec /, `${command}; exec `) });
const show = (id) => team.home.as('bob').json(`approvals show ${id}`);

async function build(service, tag, files = 2) {
  const run = opened.use(new Run(team.home, service, tag, { FILES: String(files) }));
  await (await run.start('build')).succeeds();
  return run;
}

async function expectFirstScreen(page, name, run, content) {
  const pictures = process.env['LASTMILE_TEST_PICTURES'];
  if (pictures) await page.screenshot({ path: `${pictures}/release-${name}.png`, scale: 'css' });
  const button = await page.getByRole('button', { name: 'Approve with your passkey' }).boundingBox();
  expect(button.y + button.height).toBeLessThanOrEqual(page.viewportSize().height);
  for (const text of ['acme/payments', run.tag, run.commit, content]) {
    const { y, height } = await page.getByText(text).filter({ visible: true }).first().boundingBox();
    expect(y + height, String(text)).toBeLessThanOrEqual(button.y);
  }
  expect(await overflowing(page)).toEqual([]);
}

async function expectSignedFiles(run, count, key = 'files.pem') {
  await run.download('files');
  const printed = await openTutorial(team.home).next('Files', { 'files.pem': key });
  expect(printed.match(/^Verified OK$/gm)).toHaveLength(count);
}

async function expectRefusal(run, options, message) {
  const job = await run.start('files', options);
  await expect(job.waiting()).rejects.toThrow(message);
  expect(await job.ended).toBeGreaterThan(0);
}

beforeAll(async () => {
  team = await setUp(opened);
  await certify(team, '4.');

  // This job's token expires while the first tests run.
  const run = await build('gitlab', 'v1.3.0');
  const job = await run.start('files', { tokenSeconds: 45 });
  expiring = { run, job, request: await job.waiting() };
});
afterAll(() => opened.disposeAsync());

it('signs twenty release files after two approvals, and rejects a vote by the person who started the CI run', async () => {
  first = await build('github', 'v1.4.0', 20);
  const job = await first.start('files');
  const request = await job.waiting();
  await eventually(() =>
    expect(team.notices.find((body) => body.includes(request.link))).toContain('release/files'),
  );
  const list = await attachmentOption(team.home, 'carol', request.id);
  expect(
    await team.home.as('carol').attempt(`approvals approve ${request.id} --ssh-key carol.key --yes ${list}`),
  ).toMatchObject({ code: 1, err: expect.stringMatching(/^error: .*actor_id/m) });
  const approveOwnBuild = (tag) =>
    openTutorial(team.home)
      .next('Check the list', {
        ID: `${request.id} --yes`,
        './build.sh': `TAG=${tag} FILES=20 REPOSITORY=. ./build.sh`,
      })
      .finally(() => team.home.run('rm -r dist packages'));
  await expect(approveOwnBuild('v1.3.0')).rejects.toThrow('`my.sums` is not the attachment');
  await approveOwnBuild('v1.4.0');
  await approveOnPhone(team, request.link, async (page) => {
    await expectFirstScreen(page, 'files', first, '20 files');
    expect(await page.textContent('main')).toContain(hash('sha256', 'v1.4.0 part 20\n'));
  });
  await job.succeeds();
  await expectSignedFiles(first, 20);
  await expectRefusals(openTutorial(team.home), 'ls dist/', 'dist', [
    ...detachedForgeries('dist/app-1.bin', 'dist/app-1.bin.sig'),
    'echo malware > dist/.extra',
    'rm dist/*',
  ]);
  expect(team.phone.complaints).toEqual([]);
  approved.push({ id: request.id, run: first, uses: 20 });
});

it('refuses to sign a file that is missing from the checksum list or has no build provenance, before requesting approval', async () => {
  const extra = before('echo malware > dist/extra').edit;
  await expectRefusal(
    first,
    { edit: (script) => extra(script).replace('--list', 'dist/extra --list') },
    '`dist/extra` is not in the list',
  );
  await expectRefusal(
    first,
    before('echo malware > dist/extra; sha256sum dist/* > SHA256SUMS'),
    /dist\/extra.*POLICY_DENIED/s,
  );
  await expectRefusal(
    first,
    { edit: (script) => script.replace('--statement provenance.json', '') },
    /POLICY_DENIED.*statement/s,
  );
});

it("refuses another commit's cached files, although they have provenance", async () => {
  const cached = before(`tar -xf ../../${first.id}/build.tar`);
  await expectRefusal(expiring.run, cached, /POLICY_DENIED/);
});

it.each(['github', 'gitlab'])(
  'a CI job on %s signs a JAR, a plain file, an apt repository and an RPM after two approvers vote',
  async (service) => {
    const run = service === 'github' ? first : expiring.run;
    const job = await run.start('packages');
    const request = await job.waiting();
    await approve(team, request, (page) => expectFirstScreen(page, `packages-${service}`, run, /not shown/));
    await job.succeeds();
    await run.download('packages');
    const tutorial = openTutorial(team.home);
    const fill = { 'mktemp -d': 'mktemp -d -p "$PWD"' };
    await tutorial.next('Packages', fill);
    if (service === 'github') await expectRefusals(tutorial, 'CHECK=', 'packages', FORGED_PACKAGES, fill);
    expect(await show(request.id)).toMatchObject({ state: 'approved', used: 5 });
    if (service === 'github') approved.push({ id: request.id, run, uses: 5 });
  },
);

it("a second CI run cannot use the first run's approval, and cancelled jobs withdraw their approval requests", async () => {
  const second = await build('github', 'v1.4.0-<i>x</i>');
  const jobs = [await second.start('packages'), await second.start('files')];
  const requests = await Promise.all(jobs.map((job) => job.waiting()));
  expect(await (await openOnPhone(team, requests[0].link)).textContent('main')).toContain(second.tag);
  await Promise.all([jobs[0].cancel('SIGTERM'), jobs[1].cancel('SIGINT')]);
  for (const { id } of requests)
    await eventually(async () => expect(await show(id)).toMatchObject({ state: 'withdrawn', used: 0 }));
  expect(await show(approved.at(-1).id)).toMatchObject({ state: 'approved', used: 5 });
});

it('a CI job fails if its OIDC token expires while awaiting approval, and only a retry in the same pipeline can use the approval', async () => {
  const { run, job, request } = expiring;
  expect(await job.ended).toBe(1);
  expect(job.log).toMatch(/EVIDENCE_EXPIRED.*token/s);
  await approve(team, request);

  const sameCommit = await (await build('gitlab', run.tag)).start('files');
  expect((await sameCommit.waiting()).id).not.toBe(request.id);
  await sameCommit.cancel('SIGTERM');
  await expectRefusal(run, before('echo changed >> dist/app-2.bin'), '`dist/app-2.bin` has changed');

  await (await run.start('files')).succeeds();
  await expectSignedFiles(run, 2);
});

it('needs no new votes for a job that is retried after it has signed', async () => {
  const job = await expiring.run.start('files', {
    edit: (script) => script.replace('--wait-for-approval 50m', ''),
  });
  await job.succeeds();
  await expectSignedFiles(expiring.run, 2);
});

const MANY = runsOf(1000);

it(`a CI job keeps waiting for approval through a broker failover and credential expiry, and then signs ${MANY} files`, async () => {
  const { home, standby } = team;
  const run = await build('github', 'v2.0.0', MANY);
  await home.stop();
  const job = await run.start('files');
  const request = await job.waiting();
  const credentialEnds = Date.now() + CREDENTIAL_SECONDS * 1000;
  await home.start();
  await eventually(() => expect(Date.now()).toBeGreaterThan(credentialEnds));
  await standby.stop('SIGKILL');
  await approve(team, request, (page) =>
    expectFirstScreen(page, 'thousand', run, MANY === 1000 ? /1,?000 files/ : /100 files/),
  );
  await job.succeeds();
  await Promise.all([run.download('files'), standby.start()]);
  const key = createPublicKey(home.read('ci/files.pem'));
  for (let n = 1; n <= MANY; n++)
    expect(verify('sha256', home.read(`dist/app-${n}.bin`), key, home.read(`dist/app-${n}.bin.sig`))).toBe(
      true,
    );
  expect(await show(request.id)).toMatchObject({ state: 'used', used: MANY });
  approved.push({ id: request.id, run, uses: MANY });
});

it('signs each release with one key version through a rotation and a roll-back', async () => {
  const switchTo = async (version) => {
    await team.guide.next('The files key');
    await untilDefault(team, 'release/files', version);
  };
  const release = async (tag, key, whileWaiting?) => {
    const run = await build('github', tag);
    const job = await run.start('files');
    const request = await job.waiting();
    await whileWaiting?.();
    await approve(team, request);
    await job.succeeds();
    await expectSignedFiles(run, 2, key);
    approved.push({ id: request.id, run, uses: 2 });
  };
  await startRotation(team, 'The files key');
  await release('v2.0.1', 'files.pem', () => switchTo(2));
  await release('v2.1.0', 'files-2.pem');
  await switchTo(1);
  await release('v2.1.1', 'files.pem');
});

it('proves offline who approved each signature, and for which commit', async () => {
  const { home, standby, guide } = team;
  await guide.next('Approvals');
  await standby.as('operator').run('audit verifier-key --out log.vkey');
  await Promise.all([home.stop(), standby.stop()]);
  const keys = `@log.vkey --verifier-key @${standby.path('log.vkey')}`;
  const printed = await guide.next('Approvals', { '@log.vkey': keys });
  expect(new Set(printed.match(/^approval: .*/gm)).size).toBe(approved.length);
  for (const { id, run, uses } of approved) {
    // An approval has a section for each broker that used it.
    const sections = printed.split(/^approval: +/m).filter((section) => section.startsWith(id));
    for (const section of sections)
      expect(section).toMatch(
        new RegExp(`approved by: bob, alice\n.*run_id = ${run.id}\\s+sha = ${run.commit}`, 's'),
      );
    expect(sections.join('').match(/^\d+ /gm)).toHaveLength(uses);
  }
  expect(printed).toContain(`${hash('sha256', `v2.0.0 part ${MANY}\n`)}  dist/app-${MANY}.bin`);

  // gate.test.ts follows this section.
  guide.without('8.');
  // later-releases.test.ts follows these sections.
  guide.without('Add a user ID').without('The packages key');
  expect(guide.without('6.').without('Files').without('Packages').left()).toEqual([]);
});
