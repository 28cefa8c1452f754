// @module-tag slow
// @module-tag starts-first

/**
 * A production cluster of two runs for three years, with an accident of the clock or the disk at one broker at a time.
 * Only the brokers' clocks shift, and no alert about rates is exercised.
 */

import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { eventually, spiffeId } from './harness/site.ts';
import { firingAlerts } from './years/alerts.ts';
import { Cluster } from './years/cluster.ts';
import { DAY, HOUR, MINUTE } from './years/host-clock.ts';
import { DATA, type Member } from './years/member.ts';
import { Workload, wasValidWhenIssued } from './years/workload.ts';

const QUARTER_DAYS = 92;
const LEAVER = spiffeId('leaver');
const LEAD_FILES = ['/etc/lastmile/client/lead.pem', '/etc/lastmile/client/lead_key.pem'];

const opened = new AsyncDisposableStack();
let cluster: Cluster;
let east: Member;
let west: Member;
let orders: Workload;
let quarters = 0;
let backups = 0;
let keysAfterFirstYear: number;

beforeAll(async () => {
  cluster = await Cluster.create(opened);
  ({ east, west } = cluster);
  orders = new Workload(cluster);
  await cluster.atEach(pinVerifierKey);
  for (const file of LEAD_FILES) west.site.write(file, east.site.read(file));
  await renewCertificates();
});
afterAll(() => opened.disposeAsync());

beforeEach(({ onTestFailed }) =>
  onTestFailed(async () => {
    for (const member of cluster.members) {
      const { out, err } = await member.attempt('status');
      const rotations = await member.attempt('keys rotation list');
      process.stderr.write([out, err, rotations.out, member.site.broker?.output().slice(-4000)].join('\n'));
    }
  }),
);

/** The idle approver shows its new certificate to one broker, and the other learns of it. */
async function renewCertificates() {
  await cluster.atEach((member) => member.run('ca renew --days 200'));
  await east.run('identity show --as lead');
}

const pinVerifierKey = (member: Member) =>
  eventually(() => member.run('audit verifier-key --out pinned.vkey'));
const verifyLog = async (member: Member) =>
  expect(await member.run('audit verify --verifier-key @pinned.vkey')).toMatch(/result: +valid/);
const acceptClock = (member: Member) => member.run('clock accept --reason compared');

/** Returns a function that waits for the states of the version that is now in use, and of all later ones. */
async function followVersions(key: string) {
  const inUse = (await west.states(key)).lastIndexOf('active');
  return (...states: string[]) =>
    cluster.until(async () => expect((await west.states(key)).slice(inUse), key).toEqual(states));
}

/** The keys rotate on schedule, and the old signing version retires. The operator only renews the certificates. */
async function passQuarter() {
  const start = ++quarters * QUARTER_DAYS;
  const expectSigning = await followVersions('orders/jwt');
  const expectEncrypting = await followVersions('orders/data');
  await cluster.passUntilDay(start);
  await renewCertificates();
  await expectSigning('active', 'pre-activation');
  await expectEncrypting('active', 'active');
  await cluster.passUntilDay(start + 2);
  await expectSigning('deactivated', 'active');
  await expectEncrypting('deactivated', 'active');
  await cluster.passUntilDay(start + 33);
  await expectSigning('destroy-scheduled', 'active');
  await orders.work();
}

const expectAlerts = (...alerts: string[]) =>
  cluster.until(async () => expect(await firingAlerts(cluster)).toEqual(expect.arrayContaining(alerts)));

/** The workload runs for moments in each quarter, so the detector rightly reports new keys and hours. Other findings stay open. */
async function acknowledgeRareUse(member: Member) {
  // Exits 5, because the client profile names only this broker.
  const { findings } = JSON.parse((await member.attempt('findings list --json --timeout 60')).out);
  for (const { id, signal } of findings)
    if (['first-use', 'unusual-hour'].includes(signal))
      await member.run(`findings acknowledge ${id} --reason expected`);
}

/** Takes the day's backups, after which no alert may fire, except about the test machine's disk. */
async function expectNoAlerts() {
  await cluster.atEach((member) => member.run(`backup create backup-${++backups}`));
  // In real time, because a faster clock makes heartbeats look late.
  await eventually(async () => {
    const alerts = (await firingAlerts(cluster)).filter((alert) => !/^disk/i.test(alert));
    if (alerts.some((alert) => alert.startsWith('anomaly-notice'))) await cluster.atEach(acknowledgeRareUse);
    expect(alerts).toEqual([]);
  });
}

/** Both brokers warn of the PIN's age, and the operator changes it as docs/guides/cluster.md describes. */
async function changeOldPin() {
  const expectWarning = (isRaised: boolean) =>
    cluster.until(async () => {
      for (const member of cluster.members) {
        const { alarms } = await member.json('status');
        expect(
          alarms.some(({ id }) => id === 'pin-old'),
          member.name,
        ).toBe(isRaised);
      }
    });
  await expectWarning(true);
  const file = `/etc/lastmile/pin-${quarters}`;
  const [{ name }] = await east.json('tokens list');
  await cluster.atEach(async (member) => {
    await member.site.run(`umask 077; echo pin-of-quarter-${quarters} > ${file}`);
    member.site.editConfig(({ tokens: [token] }) => {
      token.next_pin = { file };
    });
    await member.run('config reload');
  });
  await west.run(`tokens change-pin ${name} --reason yearly`);
  await cluster.atEach(async (member) => {
    member.site.editConfig(({ tokens: [token] }) => {
      token.pin = token.next_pin;
      delete token.next_pin;
    });
    await member.run('config reload');
  });
  await expectWarning(false);
}

async function restartWithStep({ site, clock }: Member, seconds: number) {
  await site.stop();
  clock.step(seconds);
  await site.start();
}

describe('the first year', () => {
  it('serves at both brokers', () => orders.work());

  it('lets an unused approval expire', async () => {
    const { id, command } = await orders.requestRelease(east);
    await orders.approve(west, id);
    await passQuarter();
    const { err } = await west.attempt(`${command} --timeout 60`);
    expect(err).toContain('APPROVAL_REQUIRED');
    expect(err).not.toContain(id);
  });

  it('rotates and retires keys on schedule', async () => {
    while (quarters < 4) await passQuarter();
    keysAfterFirstYear = (await orders.keySet(east)).keys.length;
  });

  it('asks for a new PIN, and then raises no alert', async () => {
    await changeOldPin();
    await expectNoAlerts();
  });
});

describe('the second year', () => {
  it('reports old backups after a quarter without one', async () => {
    await passQuarter();
    await expectAlerts('backup-old at east', 'backup-old at west');
  });

  it('a paused VM dates nothing until it has adopted the time, and uses approvals only after `clock accept`', async () => {
    const { id, command } = await orders.requestRelease(east);
    await orders.approve(west, id);
    cluster.pass(2 * HOUR, east);
    try {
      await orders.expectNoDatedSignature(east, /clock/);
      await orders.encrypt(east);
      await orders.signJwt(west);
      cluster.pass(MINUTE + 1);
      await orders.work();
      await expectAlerts('clock-uncertain at east');
      expect((await east.attempt(`${command} --timeout 5`)).out).toBe('');
    } finally {
      await acceptClock(east);
    }
    await east.run(command);
    await expectNoAlerts();
  });

  it('rotates the log key', async () => {
    await west.run('audit rotate-key --overlap 7d --reason planned');
    await cluster.until(async () => expect(await east.states('lastmile/log')).toHaveLength(2));
    await passQuarter();
    await cluster.until(async () =>
      expect(await east.states('lastmile/log')).toEqual(['deactivated', 'active']),
    );
  });

  it('a broker whose fast clock was corrected dates nothing until `clock accept`', async () => {
    const { id, command } = await orders.requestRelease(east);
    await restartWithStep(west, 10 * DAY);
    try {
      await expectAlerts('cluster-clocks-differ at east').finally(() => west.clock.step(-10 * DAY));
      await orders.encrypt(west);
      cluster.pass(HOUR);
      await cluster.ready();
      await orders.expectNoDatedSignature(west, /clock accept/);
      await expectAlerts('clock-stepped at west');
      await orders.work([east]);
    } finally {
      await acceptClock(west);
    }
    await orders.work();
    await orders.approve(west, id);
    await west.run(command);
    await expectNoAlerts();
  });

  it('keeps its schedule after the fast clock', passQuarter);

  it('a start a year ahead destroys no key in its waiting period, and forgets no certificate', async () => {
    await orders.encrypt(east, 'orders/archive');
    await east.run('keys prepare orders/archive --reason planned');
    await east.run('keys activate orders/archive@2 --reason planned');
    await east.run('keys deactivate orders/archive@1 --reason planned');
    await east.run('keys destroy orders/archive@1 --abandon 1 --reason mistake');
    const revoked = await orders.issue(east);
    await east.run(`certificates revoke ${revoked} --reason stolen`);
    const live = await orders.issue(east);
    const expectSigning = await followVersions('orders/jwt');
    const expectEncrypting = await followVersions('orders/data');

    await restartWithStep(east, 365 * DAY);
    try {
      await expectSigning('active', 'pre-activation');
      await expectEncrypting('active', 'active');
      // A minute covers a poll of each of the leader's other schedules.
      const end = cluster.now().getTime() + MINUTE * 1000;
      await cluster.until(async () => expect(cluster.now().getTime()).toBeGreaterThan(end));
      // By its clock, its own certificate has expired.
      expect.soft(await east.probe('/readyz')).toEqual([503, expect.stringContaining('certificate')]);
      await expectAlerts(
        'tls-certificate-expired at east',
        'cluster-clocks-differ at west',
        'schedule-future-dated at west',
      );
      await orders.signJwt(west);
    } finally {
      await restartWithStep(east, -365 * DAY);
      await acceptClock(east);
    }
    await cluster.ready();
    await east.run('keys resume orders/archive@1 --reason needed');
    await orders.expectVerdict(west, revoked, 'certificate revoked');
    await orders.expectVerdict(west, live, ': OK');
    await east.run(`certificates revoke --workload ${spiffeId('orders')} --since 2h --reason stolen --yes`);
    await orders.expectVerdict(west, live, 'certificate revoked');
    await orders.work();

    // The schedule replaces the versions that are dated next year, and needs no operator for that.
    await cluster.until(async () => {
      const tooLate = cluster.now().getTime() + 2 * DAY * 1000;
      const dates = (await east.run('keys rotation list')).match(/\d{4}-\S+Z/g) ?? [];
      expect(dates.filter((date) => Date.parse(date) > tooLate)).toEqual([]);
    });
    await cluster.passUntilDay(quarters * QUARTER_DAYS + 35);
    await expectSigning('deactivated', 'active', 'pre-activation');
    await expectEncrypting('deactivated', 'active', 'active');
    await orders.work();
    await cluster.passUntilDay(quarters * QUARTER_DAYS + 37);
    await expectSigning('deactivated', 'deactivated', 'active');
    await expectEncrypting('deactivated', 'deactivated', 'active');
    await orders.work();
    await expectNoAlerts();
  });

  it('keeps its schedule after the wrong year', passQuarter);

  it('asks for a new PIN again', changeOldPin);
});

describe('the third year', () => {
  it('a broker that is reverted to a snapshot regains the newer versions, freezes and approvals', async () => {
    const { site } = east;
    await site.stop();
    await site.run(`cp -a ${DATA} snapshot`);
    await site.start();
    await cluster.ready();
    await east.run(`freeze workload ${LEAVER} --reason left`);
    await passQuarter();
    const used = await orders.requestRelease(east);
    const open = await orders.requestRelease(west);
    await orders.approve(east, used.id);
    await east.run(used.command);
    const versions = await east.states('orders/data');

    await verifyLog(east);
    await site.stop('SIGKILL');
    await site.run(`rm -r ${DATA}; cp -a snapshot ${DATA}`);
    await expect(site.start()).rejects.toThrow(/data was reverted.*audit accept/s);
    await site.stop();
    await site.run('lastmile audit accept --reason reverted');
    await site.start();
    await cluster.ready();
    // To the reverted broker, the quarter looks like downtime.
    await acceptClock(east);
    expect.soft(await east.states('orders/data')).toEqual(versions);
    expect.soft(await east.run('freezes')).toContain(LEAVER);
    expect.soft((await east.attempt(`${used.command} --timeout 60`)).err).toContain('APPROVAL_REQUIRED');
    await orders.approve(east, open.id);
    await east.run(open.command);
    await orders.work();
    expect(await east.run('keys unknown')).not.toContain('orders/');
  });

  it('the reverted broker, whose log has forked, is replaced under a new origin', async () => {
    await cluster.replaceEast();
    await east.site.run('mv pinned.vkey replaced.vkey');
    await pinVerifierKey(east);
    await orders.work();
    await expectNoAlerts();
  });

  it('keeps its schedule after the snapshot', passQuarter);

  it('a broker without its data volume refuses to start until it is mounted', async () => {
    const { site } = west;
    const { id, command } = await orders.requestRelease(west);
    await site.stop();
    await site.run(`mv ${DATA} /var/lib/volume; mkdir -m 700 ${DATA}`);
    try {
      await expect(site.start()).rejects.toThrow(/mount.*replace this member.*broker-lost/is);
      await expectAlerts('Down at west');
      await orders.work([east]);
    } finally {
      await site.stop();
      await site.run(`mount --bind /var/lib/volume ${DATA}`);
      await site.start();
    }
    await cluster.ready();
    expect(await west.run('freezes')).toContain(LEAVER);
    await orders.approve(east, id);
    await west.run(command);
  });

  it('keeps its schedule to the end', async () => {
    while (quarters < 12) await passQuarter();
  });
});

describe('after three years', () => {
  it('both brokers ask for a new PIN, although one has not served for a year', changeOldPin);

  // Early, because decrypting every record is an anomaly.
  it('no alert fires', expectNoAlerts);

  it('every ciphertext decrypts at both brokers', async () => {
    expect(orders.records.length).toBeGreaterThan(2 * quarters);
    await cluster.atEach((member) => orders.decryptAll(member));
  });

  it('every dated result was valid when it was issued', () => {
    expect(orders.dated.length).toBeGreaterThan(4 * quarters);
    expect(orders.dated.filter((result) => !wasValidWhenIssued(result))).toEqual([]);
  });

  it('both logs verify with their first verifier keys', async () => {
    await cluster.atEach(verifyLog);
  });

  it('the key set is no larger than after the first year, and old signing versions are destroyed', async () => {
    for (const member of cluster.members)
      expect((await orders.keySet(member)).keys.length).toBeLessThanOrEqual(keysAfterFirstYear);
    const states = await east.states('orders/jwt');
    expect(states.length).toBeGreaterThan(quarters);
    expect(new Set(states.slice(0, -2))).toEqual(new Set(['destroyed']));
  });
});
