// @module-tag slow

/** The team of "Sign a release in CI" releases before, during and after a rotation of its packages key. */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { eventually } from './harness/site.ts';
import { Run } from './release/ci.ts';
import { openTutorial, setUp, type Team } from './release/set-up.ts';
import { approve, certify, startRotation, untilDefault } from './release/steps.ts';

const KEY = 'release/packages';
const ROTATION = 'The packages key';
/** The files of a user who trusts only one version. */
const ONLY = {
  1: { cosign: 'ci/packages.pem', java: 'ci/certs/packages.pem', openpgp: 'first.asc' },
  2: { cosign: 'ci/packages-2.pem', java: 'ci/certs/packages-2.pem', openpgp: 'next.asc' },
};

const opened = new AsyncDisposableStack();
let team: Team;
const releases: { run: Run; version: number }[] = [];

const naming = (version) => async (page) =>
  expect(await page.textContent('main')).toContain(`${KEY}, version ${version}`);

/** Signs a tag's packages with one approval for each of `grants`, in their order. The first is for the default version. */
async function release(service, tag, ...grants: { version: number; used: number }[]) {
  const run = opened.use(new Run(team.home, service, tag, { FILES: '1' }));
  await (await run.start('build')).succeeds();
  const job = await run.start('packages', { approvals: grants.length });
  for (const [index, { version }] of grants.entries())
    await approve(team, await job.waiting(index), naming(version));
  await job.succeeds();
  for (const [index, { used }] of grants.entries()) {
    const { id } = await job.waiting(index);
    expect(await team.home.as('bob').json(`approvals show ${id}`)).toMatchObject({ used });
  }
  releases.push({ run, version: grants[0].version });
}

/** Runs the tutorial's jarsigner, cosign, sqv, apt and rpm commands. */
async function verify({ run, version }, certificates = 'ci/release.asc') {
  await run.download('packages');
  await openTutorial(team.home).next('Packages', {
    'ci/packages.pem': ONLY[version].cosign,
    'ci/certs/packages.pem': ONLY[version].java,
    'ci/release.asc': certificates,
    'mktemp -d': 'mkdir check && realpath check',
  });
}

async function verifyEveryRelease() {
  for (const each of releases) await verify(each);
}

/** Lists the versions whose certificate alone satisfies apt, for the release that was verified last. */
async function versionsForApt() {
  const { home } = team;
  const accepted = [];
  for (const version of [1, 2]) {
    const source = `deb [signed-by=${home.path(ONLY[version].openpgp)}] file:${home.path('packages/apt')} ./\n`;
    home.write('check/etc/apt/sources.list', source);
    const { code, err } = await home.attempt(
      'rm -f check/var/lib/apt/lists/*_*; APT_CONFIG=check/apt.conf apt-get update --error-on=any',
    );
    if (code === 0) accepted.push(version);
    else expect(err).toContain('NO_PUBKEY');
  }
  return accepted;
}

beforeAll(async () => {
  team = await setUp(opened);
  await certify(team, '4.');
  await team.home.run(`cp ci/release.asc ${ONLY[1].openpgp}`);
});
afterAll(() => opened.disposeAsync());

it('publishes the next version for every tool, while a release still needs only the old one', async () => {
  await startRotation(team, ROTATION);
  await certify(team, ROTATION, naming(2));
  await release('github', 'v1.5.0', { version: 1, used: 5 });
  await verify(releases[0], ONLY[1].openpgp);
  expect(await versionsForApt()).toEqual([1]);
});

it('adds a user ID and keeps both certificates', async () => {
  await certify(team, 'Add a user ID', naming(1));
  const listed = await team.home.run('gpg --no-autostart --show-keys --with-colons ci/release.asc');
  expect(listed.match(/Example \w+/g).sort()).toEqual([
    'Example releases',
    'Example releases',
    'Example security',
  ]);
});

it('takes one approval for each version during the overlap, and apt accepts either key alone', async () => {
  await team.guide.next(ROTATION);
  await untilDefault(team, KEY, 2);
  await release('github', 'v1.6.0', { version: 2, used: 5 }, { version: 1, used: 1 });
  await verifyEveryRelease();
  expect(await versionsForApt()).toEqual([1, 2]);
});

it('signs with only the old version after a roll-back and a restart, under the approval that it has', async () => {
  const { home, standby, guide } = team;
  await guide.next(ROTATION);
  await Promise.all([home.restart(), standby.restart()]);
  await untilDefault(team, KEY, 1);
  const { run } = releases.at(-1);
  const artifact = `runs/${run.id}/packages.tar`;
  const published = home.read(artifact);
  // The run's approval also serves an `exec` step with another command.
  const edit = (script) => script.replace('-- sh ', '-- bash ');
  await (await run.start('packages', { approvals: 0, edit })).succeeds();
  await verify({ run, version: 1 }, ONLY[1].openpgp);
  expect(await versionsForApt()).toEqual([1]);
  home.write(artifact, published);
});

it('signs with only the new version after the rotation, and every release still verifies', async () => {
  await team.guide.next(ROTATION);
  await untilDefault(team, KEY, 2);
  await team.guide.follow(ROTATION);
  for (const site of [team.home, team.standby])
    await eventually(async () =>
      expect(await site.as('operator').json(`keys show ${KEY}`)).toMatchObject([
        { state: 'deactivated' },
        { state: 'active' },
      ]),
    );
  await release('gitlab', 'v1.7.0', { version: 2, used: 5 });
  await verifyEveryRelease();
  expect(await versionsForApt()).toEqual([2]);
});

it("proves who approved the signatures of GitHub's runs, and each certificate", async () => {
  const { home, standby } = team;
  await standby.as('operator').run('audit verifier-key --out log.vkey');
  const audit = async (workload) => {
    await home.run('rm -f release.bundle log.vkey');
    await openTutorial(home).next('Approvals', { 'github/65/74': workload });
    const printed = await home.run(
      `lastmile audit verify release.bundle --verifier-key @log.vkey --verifier-key @${standby.path('log.vkey')} --approvals`,
    );
    return {
      approvals: new Set(printed.match(/^approval: .*/gm)).size,
      signatures: printed.slice(printed.search(/^approval: /m)).match(/^\d+ /gm).length,
    };
  };
  expect(await audit('github/65/74')).toEqual({ approvals: 3, signatures: 16 });
  expect(await audit('publisher')).toEqual({ approvals: 3, signatures: 3 });
});
