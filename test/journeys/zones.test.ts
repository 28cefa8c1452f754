// @module-tag slow

/**
 * One production broker grows to three, each in a zone with a PostgreSQL server. Under load, the zone of the first broker
 * and the primary is lost, its member is replaced, the old host boots again, and an auditor reviews the quarter.
 * The broker is killed only between requests. The tests build on each other, so run the whole file.
 */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { PASSWORD, Postgres } from '../fakes/cluster/postgres.ts';
import { eventually, Site, spiffeId } from './harness/site.ts';
import { softHsmToken } from './harness/tokens.ts';
import { Traffic } from './zones/traffic.ts';

const ORIGINS = [1, 2, 3, 4].map((n) => `prod.example/lastmile/${n}`);
const [LOST] = ORIGINS;
const BUDGET = 5;
const AUDIT_METHODS = [
  'Audit.*',
  'Admin.GetKey',
  'Admin.ListKeyVersions',
  'Admin.ListRotations',
  'Admin.ListTokens',
];
const DESTROY = 'keys destroy orders/cards@1 --reason yearly';

const opened = new AsyncDisposableStack();
const sites: Site[] = [];
/** The signatures that commands obtained under the rules with limits. */
const limitedUses = { 'orders/releases': 0, 'orders/refunds': 0 };
let postgres: Postgres;
/** The operator, the auditor and the service work from the second broker's zone. */
let office: Site;
let operator: ReturnType<Site['as']>;
let traffic: Traffic;

const profileOf = (site: Site, name = 'operator') => JSON.parse(site.read(`.lastmile/client/${name}.json`));
const editProfile = (name: string, more: object) =>
  office.write(`.lastmile/client/${name}.json`, JSON.stringify({ ...profileOf(office, name), ...more }));
const printed = ({ out, err }) => `${out}${err}`.replace(/\s+/g, ' ');

/** Creates a host's cluster key, and returns its entry for `cluster.members`. */
async function createKey(i: number) {
  const [entry] = parse(
    await sites[i].run(`lastmile cluster key .lastmile/cluster.key --origin ${ORIGINS[i]}`),
  );
  return entry;
}

function configureCluster(site: Site, membership: object): void {
  const database = {
    hosts: postgres.servers.map(({ port }) => `127.0.0.1:${port}`),
    password: { file: site.write('database.password', PASSWORD) },
    tls: 'none',
    timeout: '10s',
  };
  site.editConfig((config) => {
    config.cluster = { name: 'production', key: 'cluster.key', database, ...membership };
  });
}

/** Pastes what `cluster add` prints into the new host's file, which is the only one to edit. */
async function addBroker(i: number, administrator: ReturnType<Site['as']>): Promise<void> {
  const { origin, public_key: key } = await createKey(i);
  const lines = await administrator.run(`cluster add --origin ${origin} --public-key ${key} --reason CHG-1`);
  configureCluster(sites[i], parse(lines));
  await sites[i].start();
}

async function expectServing(...places: number[]): Promise<void> {
  await eventually(async () => {
    const { brokers } = await operator.json('status --all');
    expect(brokers.map(({ origin }) => origin).sort()).toEqual(places.map((i) => ORIGINS[i]));
  });
}

/** Returns `signed`, or the error. */
async function sign(key: keyof typeof limitedUses, at: Site): Promise<string> {
  const line = `sign ${key} --algorithm ES256 --target ${profileOf(at).target} < /etc/os-release`;
  const { code, err } = await office.as('orders').attempt(line);
  if (code !== 0) return err;
  limitedUses[key]++;
  return 'signed';
}

function usesOf(key: string) {
  return traffic.uses.filter((use) => use.key === key);
}

beforeAll(async () => {
  postgres = opened.use(await Postgres.start('quorum'));
  while (sites.length < ORIGINS.length) {
    sites.push(opened.adopt(await Site.create(sites[0]), (site) => site.remove()));
  }
  // Brokers stop before the first site is removed, because it has their token.
  const token = softHsmToken(sites[0], 'hsm', 0);
  for (const [i, site] of sites.entries()) {
    await site.init(token);
    site.editConfig((config) => {
      config.audit.origin = ORIGINS[i];
    });
  }
  office = sites[1];
  operator = office.as('operator');
  for (const name of ['orders', 'auditor']) await office.addIdentity(name);
  editProfile('orders', { target: sites.map((site) => profileOf(site).target).join() });
  editProfile('auditor', { controls: sites.slice(0, 3).map((site) => profileOf(site).control) });

  const [first] = sites;
  first.editPolicy((policy) => {
    const rule = (id, operation, more = {}) => ({
      id,
      workloads: [spiffeId('orders')],
      keys: [`orders/${id}`],
      operations: [operation],
      ...more,
    });
    policy.rules = [
      rule('receipts', 'sign'),
      rule('cards', 'encrypt'),
      rule('refunds', 'sign', { limits: [{ max: 20, per: '2s', by: 'key' }] }),
      rule('releases', 'sign', { limits: [{ max: BUDGET, per: 'life', by: 'key' }] }),
    ];
    policy.roles = [{ id: 'auditors', members: [spiffeId('auditor')], allow: { methods: AUDIT_METHODS } }];
  });
  await first.start();
  const founder = first.as('operator');
  await founder.run(first.printedStep('keys create lastmile/log').replace('lastmile ', ''));
  await founder.run('keys create orders/cards --purpose encrypt --algorithm A256GCM');
  for (const name of ['receipts', 'refunds', 'releases']) {
    await founder.run(`keys create orders/${name} --purpose sign --algorithm ES256`);
  }
  traffic = opened.adopt(new Traffic(office), (running) => running.stop());
});
afterAll(() => opened.disposeAsync());

it('grows from one broker to three with `cluster add`, and keeps its budget', async () => {
  const [first] = sites;
  expect(await sign('orders/releases', first)).toBe('signed');
  configureCluster(first, { members: [await createKey(0)] });
  await first.restart();
  await traffic.addClientAt(LOST);

  const file = first.read('.lastmile/lastmile.yaml');
  for (const i of [1, 2]) await addBroker(i, first.as('operator'));
  await expectServing(0, 1, 2);
  expect(first.read('.lastmile/lastmile.yaml')).toEqual(file);
  for (const i of [1, 2]) await traffic.addClientAt(ORIGINS[i]);
  for (const site of sites.slice(0, 2)) expect(await sign('orders/releases', site)).toBe('signed');
  expect(await traffic.failuresAfterMore()).toEqual([]);
});

it('goes on by itself after losing a broker and the primary, and `status` names what waits', async () => {
  const [, follower] = postgres.standbys;
  // A failover manager promotes the standby that is furthest ahead.
  await postgres.replicated();
  await traffic.betweenRequests(() => Promise.all([sites[0].stop('SIGKILL'), postgres.primary.stop()]));
  await postgres.promote();
  await postgres.rebuild(follower);

  for (const site of sites.slice(1, 3)) {
    await eventually(async () => expect(await sign('orders/refunds', site)).toBe('signed'));
    expect(await sign('orders/releases', site)).toContain('STATE_UNAVAILABLE');
  }
  const status = printed(await operator.attempt('status'));
  expect(status).toContain(`cluster go-on --without ${LOST}`);
  expect(status).toMatch(/budgets/);
  expect(await traffic.failuresAfterMore()).toEqual([]);
});

it('accepts a freeze at one survivor and enforces it at the other, while the member is absent', async () => {
  const freeze = await operator.attempt('freeze key orders/refunds --reason INC-81');
  expect([freeze.code, printed(freeze)]).toEqual([5, expect.stringContaining(`not confirmed by ${LOST}`)]);
  await eventually(async () => expect(await sign('orders/refunds', sites[2])).toContain('KEY_UNUSABLE'));
});

it('replaces the member with three commands and one edited file, and spends exactly the rest of the budget', async () => {
  const files = () => sites.slice(1, 3).map((site) => site.read('.lastmile/lastmile.yaml'));
  const before = files();
  await operator.run(`cluster go-on --without ${LOST} --nothing-lost --reason INC-81`);
  const removal = await operator.run(`cluster remove ${LOST} --reason INC-81`);
  for (const advice of [ORIGINS[1], ORIGINS[2], 'PIN', 'password']) expect(removal).toContain(advice);
  await addBroker(3, operator);
  await expectServing(1, 2, 3);
  expect(files()).toEqual(before);

  await traffic.addClientAt(ORIGINS[3]);
  for (const site of sites.slice(2)) expect(await sign('orders/releases', site)).toBe('signed');
  expect(limitedUses['orders/releases']).toBe(BUDGET);
  expect(await sign('orders/releases', office)).toContain('RATE_LIMITED');
  expect(await traffic.failuresAfterMore()).toEqual([]);
});

it('the old host stops when it boots again, says why, and disturbs no member', async () => {
  const [old] = sites;
  // The operator recovers its log from the disk first.
  const { audit } = parse(old.read('.lastmile/lastmile.yaml').toString());
  await old.run(`cd .lastmile && cp -a ${audit.directory} ${office.path('lost-log')}`);
  const served = () => traffic.uses.filter(({ origin }) => origin === LOST).length;
  const before = served();

  await expect(old.start()).rejects.toThrow(`${LOST} was removed from the cluster`);
  await expectServing(1, 2, 3);
  expect(await traffic.failuresAfterMore()).toEqual([]);
  expect(served()).toBe(before);
});

it("refuses to destroy a key that the lost member encrypted with, until that member's log is final", async () => {
  await operator.run('keys rotate orders/cards --reason yearly');
  await operator.run('keys deactivate orders/cards@1 --reason yearly');
  expect(await traffic.failuresAfterMore()).toEqual([]);
  const ciphertexts = usesOf('orders/cards').filter(({ version }) => version === 1);
  const ofMembers = ciphertexts.filter(({ origin }) => origin !== LOST).length;
  expect(ofMembers).toBeLessThan(ciphertexts.length);

  const partial = await operator.attempt('keys outstanding orders/cards@1');
  expect([partial.code, printed(partial)]).toEqual([5, expect.stringContaining(LOST)]);
  const unknown = await operator.attempt(`${DESTROY} --abandon ${ofMembers}`);
  expect([unknown.code, printed(unknown)]).toEqual([1, expect.stringContaining(LOST)]);

  await operator.run('cluster final-log ./lost-log --reason INC-81');
  expect(await operator.json('keys outstanding orders/cards@1')).toMatchObject({
    total: String(ciphertexts.length),
  });
  expect(await operator.attempt(`${DESTROY} --abandon ${ofMembers}`)).toMatchObject({ code: 1 });
  await operator.run(`${DESTROY} --abandon ${ciphertexts.length}`);
});

it("audits the quarter with the auditor's unchanged profile, and the totals are exact", async () => {
  await traffic.stop();
  expect(traffic.failures).toEqual([]);
  const auditor = office.as('auditor');
  const partial = await auditor.attempt('audit report --since 90d');
  expect([partial.code, printed(partial)]).toEqual([5, expect.stringContaining(LOST)]);

  const counts = { ...limitedUses };
  for (const key of ['orders/receipts', 'orders/cards']) counts[key] = usesOf(key).length;
  const report = await eventually(() => auditor.json('audit report --since 90d --also ./lost-log'));
  expect(report.gaps).toEqual([]);
  for (const [name, count] of Object.entries(counts)) expect(report.keys).toContainEqual({ name, count });
  const total = Object.values(counts).reduce((sum, count) => sum + count);
  expect(report.workloads).toContainEqual({ name: spiffeId('orders'), count: total });

  expect(await auditor.json('audit access-review --since 90d --also ./lost-log')).toMatchObject({ gaps: [] });
  await auditor.run('keys dossier orders/receipts --also ./lost-log --out dossier.json');
  const { users } = JSON.parse(office.read('dossier.json'));
  expect(users.map(({ origin }) => origin).sort()).toEqual(ORIGINS);
});
