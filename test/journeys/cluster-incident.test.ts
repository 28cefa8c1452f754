// @module-tag slow
// @module-tag starts-first

/** A security team investigates a stolen identity in a cluster of three production brokers, through one client profile. */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { openConsole } from '../with-tools/console/console-fixture.ts';
import { createCluster } from './harness/cluster.ts';
import { installedCommands, scriptOf } from './harness/packages.ts';
import { eventually, type Site, spiffeId } from './harness/site.ts';

const WEB = spiffeId('web');
const ORIGINS = [1, 2, 3].map((n) => `prod.example/lastmile/${n}`);
const READS = [
  'findings list',
  'audit query --kind key-use --limit 1',
  'audit find --file loot-1',
  'audit report --since 1h',
  'audit access-review',
  'audit relint --since 1h',
  'audit reconcile',
  'policy suggest',
  'audit posture',
  `audit impact --workload ${WEB}`,
  `audit bundle --workload ${WEB} --from 1h`,
  'incident report INC-7',
  'keys dossier web/jwt',
  'keys uses web/jwt@1',
  'keys unused',
  'inventory',
];
const opened = new AsyncDisposableStack();
let sites: Site[];
let home: Site;
let operator: ReturnType<Site['as']>;
let browser: Awaited<ReturnType<typeof openConsole>>;
let stolenAt: string;

const profileOf = (site, name = 'operator') => JSON.parse(site.read(`.lastmile/client/${name}.json`));
const addProfile = (name, from, more) =>
  home.write(`.lastmile/client/${name}.json`, JSON.stringify({ ...profileOf(home, from), ...more }));
const pageText = () => browser.page.locator('body').textContent();

function sign(as, key, content, at?) {
  home.write(content, content);
  return home
    .as(as)
    .attempt(`sign ${key} --algorithm ES256 < ${content} ${at ? `--target ${profileOf(at).target}` : ''}`);
}

beforeAll(async () => {
  sites = await createCluster(opened, ORIGINS);
  home = sites[0];
  await home.addWorkload('web', ['sign']);
  await home.addWorkload('release', ['sign'], { quorum: { approvals: 1, of: 'leads', within: '1h' } });
  const publicKey = (await home.run("ssh-keygen -q -t ed25519 -N '' -C lead -f lead && cat lead.pub")).trim();
  home.editPolicy((policy) => {
    policy.groups = { leads: ['lead'] };
    policy.approvers = [{ id: 'lead', spiffeId: spiffeId('lead'), keys: [{ method: 'sshsig', publicKey }] }];
    policy.keys = [{ id: 'decoys', keys: ['root/master'], canary: true }];
  });
  for (const site of sites) {
    site.write('.lastmile/policy.yaml', home.read('.lastmile/policy.yaml'));
    site.editConfig((config) => {
      config.anomaly_detection = { signals: { 'first-use': 'freeze' } };
    });
  }
  operator = home.as('operator');
  await home.start();
  await operator.run(home.printedStep('keys create lastmile/log').replace('lastmile ', ''));
  for (const key of ['web/jwt', 'web/release', 'release/app'])
    await operator.run(`keys create ${key} --purpose sign --algorithm ES256`);
  for (const site of sites.slice(1)) await site.start();
  addProfile('operator', 'operator', { controls: sites.map((site) => profileOf(site).control) });
  addProfile('web', 'web', { target: sites.map((site) => profileOf(site).target).join() });
  await eventually(() => operator.run('status --all'));
});
afterAll(() => opened.disposeAsync());

it('does not freeze a workload that fails over to brokers that have never seen it', async () => {
  expect(await sign('web', 'web/jwt', 'honest', home)).toMatchObject({ code: 0 });
  await eventually(async () =>
    expect(await operator.json('findings list')).toMatchObject({ state: 'learning' }),
  );
  for (const site of sites) {
    site.editConfig((config) => {
      config.anomaly_detection.learning_period = '1s';
    });
    await site.as('operator').run('config reload');
  }
  await eventually(async () =>
    expect(await operator.json('findings list')).toMatchObject({ state: 'running' }),
  );
  await home.stop();
  expect(await sign('web', 'web/jwt', 'honest')).toMatchObject({ code: 0 });
  await home.start();
  await eventually(() => operator.run('status --all'));
  expect((await eventually(() => operator.json('findings list'))).findings).toEqual([]);
  expect(await operator.run('freezes')).not.toContain(WEB);
});

it('two brokers raise findings for a stolen identity, and `status` on the third reports them and the freeze', async () => {
  addProfile('thief', 'web', {});
  stolenAt = new Date().toISOString();
  for (const [i, at] of [1, 1, 2].entries())
    expect(await sign('thief', 'web/jwt', `loot-${i}`, sites[at])).toMatchObject({ code: 0 });
  expect((await sign('thief', 'root/master', 'loot', sites[1])).err).toContain('POLICY_DENIED');
  expect(await sign('thief', 'web/release', 'malware', sites[2])).toMatchObject({ code: 0 });
  await eventually(async () =>
    expect((await operator.json('findings list')).findings).toMatchObject([
      { id: expect.stringContaining(`@${ORIGINS[2]}`), signal: 'first-use', frozen: true },
      { id: expect.stringContaining(`@${ORIGINS[1]}`), signal: 'canary' },
    ]),
  );
  await eventually(async () => {
    const { warnings, freezes } = await operator.json('status');
    expect(freezes).toMatchObject([{ subject: WEB }]);
    for (const origin of ORIGINS.slice(1))
      expect(warnings.filter((text) => text.includes('finding')).join()).toContain(origin);
  });
});

it('the web console shows the findings, entries and impact from all three brokers', async () => {
  const packaged = {
    program: scriptOf(await installedCommands(), 'lastmile'),
    bundle: 'svid/svid_bundle.pem',
  };
  browser = opened.adopt(
    await openConsole({ directory: home.path('.lastmile') }, ['--timeout', '100'], packaged),
    (one) => one.close(),
  );
  const { page, go, follow, checkLayouts } = browser;
  const expectPage = async (name, text) => {
    await checkLayouts(`cluster-${name}`);
    expect(await pageText()).toMatch(text);
    expect(await pageText()).not.toContain('incomplete');
  };
  await expectPage(
    'overview',
    /3 brokers.*Not contained: an affected key is not withdrawn.*Key uses\s*6\D/is,
  );
  await follow(() =>
    page
      .getByRole('table')
      .getByRole('link', { name: /^first-use-/ })
      .click(),
  );
  await expectPage('finding', 'web/release');
  await follow(() => page.getByRole('table').getByRole('link', { name: /#\d+$/ }).first().click());
  await expectPage('entry', new RegExp(`of ${ORIGINS[2]}.*web/release.*--control`, 's'));
  await go(`/impact?workload=${WEB}&since=${stolenAt}`);
  await expectPage('impact', '4 key uses are affected');
  expect(await page.getByRole('row', { name: /web\/jwt.*rotate it/ }).count()).toBe(1);
  const { entries } = await operator.json('audit query --kind software-generation');
  for (const { origin, entry } of entries) expect([origin, ...entry.detail.peers].sort()).toEqual(ORIGINS);
  await go('/search');
  await expectPage('search', '7 matching entries');
  for (const path of [`/workload?id=${WEB}`, '/key?name=web/jwt', '/findings'])
    expect((await go(path)).status()).toBe(200);
  expect(browser.complaints).toEqual([]);
});

it("one command acknowledges findings from several brokers, and `incident report` counts exactly the attacker's key uses", async () => {
  const ids = (await eventually(() => operator.json('findings list'))).findings.map(({ id }) => id);
  expect(await operator.run(`findings show ${ids[0]}`)).toContain('web/release');
  expect(await operator.json(`findings acknowledge ${ids.join(' ')} --misuse --reason INC-7`)).toMatchObject({
    ids,
  });
  const { impact, findings } = await operator.json(`incident report INC-7 --since ${stolenAt}`);
  expect(impact.map(({ uses }) => uses)).toEqual([0, 2, 2]);
  expect(findings).toMatchObject(
    ORIGINS.slice(1).map((origin) => ({ origin, misuse: true, asRaised: false })),
  );
  await operator.run(`incident report INC-7 --since ${stolenAt} --out report.html`);
  await browser.page.goto(`file://${home.path('report.html')}`);
  await browser.checkLayouts('cluster-report');
});

it('every audit and reporting command succeeds across the cluster, and the `keys dossier` output verifies offline', async () => {
  // The list of findings is incomplete while a detector is catching up.
  await eventually(() => operator.run(READS[0]));
  for (const line of READS.slice(1)) await operator.run(line);
  expect(await operator.run('audit find --file malware')).toContain(ORIGINS[2]);
  const { objects } = await operator.json('inventory');
  expect(objects.filter(({ key, kind }) => key === 'web/release' && kind === 'private-key')).toMatchObject([
    { users: [WEB] },
  ]);
  await operator.run('keys dossier web/jwt --out dossier.json');
  expect(JSON.parse(home.read('dossier.json')).users.map(({ origin }) => origin)).toEqual(ORIGINS);
  for (const site of sites) await site.as('operator').run('audit verifier-key --out log.vkey');
  await home.run(
    `lastmile audit verify --dossier dossier.json ${sites.map((site) => `--verifier-key @${site.path('log.vkey')}`).join(' ')}`,
  );
});

it('explains a denial by another broker, as the guide shows', async () => {
  addProfile('release', 'release', { target: profileOf(sites[1]).target });
  home.write('app.tar', Buffer.alloc(2_000_000));
  const guide = home.guide('docs/guides/why-was-i-denied.md');
  const example = `4711@${ORIGINS[0]}`;
  const [, entry] = /--entry (\S+)/.exec(await guide.next('', { [example]: `…@${ORIGINS[1]}` }));
  await guide.follow('', { [example]: entry });
  expect(guide.left()).toEqual([]);
});

it('`audit find` reads the cluster members that the client profile does not list', async () => {
  expect(await sites[1].as('operator').run('keys uses web/jwt@1')).toContain(ORIGINS[2]);
  addProfile('partial', 'operator', { controls: profileOf(home).controls.slice(0, 1) });
  const { code } = await operator.attempt('audit find --file malware');
  expect(code).not.toBe(5);
  expect(await home.as('partial').attempt('audit find --file malware')).toMatchObject({ code });
});

it("every audit and reporting command exits 5 (incomplete) and names the missing log when the client's first broker is down", async () => {
  await home.stop();
  await Promise.all(
    READS.map(async (line) => {
      const { code, out, err } = await operator.attempt(line);
      expect([code, `${out}${err}`.replace(/\s+/g, ' ')], line).toEqual([
        5,
        expect.stringContaining(`${ORIGINS[0]} is missing`),
      ]);
    }),
  );
  await browser.go('/');
  expect(await pageText()).toMatch(new RegExp(`incomplete.*${ORIGINS[0]} is missing`, 's'));
  await browser.checkLayouts('cluster-stopped');
});
