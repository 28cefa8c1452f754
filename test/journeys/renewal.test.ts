// @module-tag slow

/**
 * The commands of automatic renewal, and running clients in four languages while their files change.
 * LASTMILE_TEST_CLIENTS=go,python selects languages. The simulated year is renewal-year.test.ts.
 */

import { hash, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, statSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { commandsOf, expectAlarm, expectRemedy } from '../fakes/monitoring/alarms.ts';
import { Driver } from './clients/driver.ts';
import { keepSigning } from './clients/load.ts';
import { INSTALLERS, inEach, LANGUAGES, SIGN } from './clients/set-up.ts';
import { eventually, spiffeId } from './harness/site.ts';
import { Deployment, timerCommand } from './renewal/deployment.ts';
import { DAY, HOUR } from './years/host-clock.ts';
import type { Member } from './years/member.ts';

const opened = new AsyncDisposableStack();
let deployment: Deployment;
let broker: Member;
let host: Member;

const renewal = (name: string) => `${timerCommand(name)} --instance ${name}`;
const signing = (name: string) => `sign ${SIGN.key} /etc/os-release --encoding base64 --as ${name}`;

/** Adds a workload, whose instance on the service's host is the directory `name`. */
async function add(name: string): Promise<void> {
  await broker.run(`workload add ${name} --key ${SIGN.key} --allow sign`);
  await deployment.deliver(name, name);
}

async function addRenewing(name: string): Promise<void> {
  await add(name);
  await broker.run(`ca auto-renew ${name}`);
}

beforeAll(async () => {
  deployment = await Deployment.create(opened);
  ({ broker, host } = deployment);
});
afterAll(() => opened.disposeAsync());

it('renews only between turning it on and off, and each command can be repeated', async () => {
  await add('shop');
  expect(await broker.json('ca auto-renew shop --dry-run')).toMatchObject({ isNewKey: true });
  expect((await host.attempt(renewal('shop'))).err).toMatch(/POLICY_DENIED.*ca auto-renew/s);
  expect(await broker.json('ca auto-renew shop')).toMatchObject({
    isNewKey: true,
    changed: true,
    nextSteps: [],
  });
  expect(await broker.json(`ca auto-renew ${spiffeId('workload/shop')}`)).toMatchObject({ changed: false });
  expect(await host.json(renewal('shop'))).toMatchObject({ changed: true });
  await host.run(`${signing('shop')} --instance shop`);

  expect(await broker.json('ca auto-renew shop --off')).toMatchObject({ changed: true });
  expect(await broker.json('ca auto-renew shop --off')).toMatchObject({ changed: false });
  expect(await host.attempt(`${signing('shop')} --instance shop`)).toMatchObject({ code: 1 });
});

it.each([
  ['operator', 'uses the control listener'],
  ['nobody', 'no workload is named'],
  [spiffeId('workload/*'), 'without a wildcard'],
])('does not turn renewal on for %s', async (name, why) => {
  expect(await broker.attempt(`ca auto-renew ${name}`)).toMatchObject({
    code: 2,
    err: expect.stringContaining(why),
  });
});

it('refuses a key that is PEM text, without printing it', async () => {
  await add('inline');
  const key = host.site.read('inline/client/inline_key.pem').toString();
  const file = 'inline/client/inline.json';
  host.site.write(file, JSON.stringify({ ...JSON.parse(host.site.read(file).toString()), key }));
  const { code, err } = await host.attempt(renewal('inline'));
  expect([code, err]).toEqual([2, expect.stringContaining('do not reload PEM text')]);
  expect(err).not.toContain(key.split('\n')[1]);
});

it('raises no finding if two processes renew at once, and keeps the owner', async () => {
  await addRenewing('twice');
  await host.site.run('chown 4711:4712 twice/client/twice_key.pem');
  await Promise.all([1, 2].map(() => host.site.run(`lastmile ${renewal('twice')}`)));
  await host.run(`${signing('twice')} --instance twice`);
  expect(statSync(host.site.path('twice/client/twice_key.pem'))).toMatchObject({ uid: 4711, gid: 4712 });
  expect(await deployment.findings()).toEqual([]);
});

it("does not lend root's access to the user who owns a profile", async () => {
  await addRenewing('owned');
  await host.site.run('chmod -R go+rX owned; chown 4711 owned/client/owned.json');
  expect((await host.attempt(renewal('owned'))).err).toContain('belongs to neither root nor the owner');
  await host.site.run('chown 4711 owned/client/owned_key.pem');
  expect((await host.attempt(renewal('owned'))).err).toContain('EACCES');
  expect(existsSync(host.site.path('owned/client/owned_key.pem.d'))).toBe(false);
  await host.site.run('chown -R 4711:4711 owned');
  await host.run(renewal('owned'));
});

it("gives a new key to a service that renews on the broker's own host", async () => {
  await addRenewing('local');
  await broker.run(timerCommand('local'));
  expect((await broker.attempt('ca renew local')).out).toContain('renews itself');
  await broker.run(`freeze workload ${spiffeId('workload/local')} --reason leaked`);
  await broker.run(`unfreeze workload ${spiffeId('workload/local')} --new-credentials --reason leaked`);
  await broker.run('ca renew local --new-key');
  await broker.run(timerCommand('local'));
  await broker.run(signing('local'));
  expect(await deployment.findings()).toEqual([]);
});

it('fails no call of a running client in any language, and moves each to its new certificate', async () => {
  for (const language of LANGUAGES) await addRenewing(language);
  // Go, Java and Python reread their files when the broker ends the connection, which it does within this period.
  broker.site.editConfig((config) => {
    config.renewal.grace = '1m';
  });
  await broker.run('config reload');
  await inEach(async (language) => {
    const directory = host.site.path(`${language}-service`);
    mkdirSync(directory);
    const { install } = await INSTALLERS[language]();
    const driver = opened.adopt(new Driver(await install(directory)), (one) => one.kill());
    const client = await driver.connect({ instance: host.site.path(language), profile: language });
    // A JVM loads its classes during the first call, which can miss its deadline on a busy machine.
    await eventually(() => client.call('sign', SIGN));
    const load = keepSigning(client);
    // The first renewal also turns the files into links.
    for (let round = 0; round < 2; round += 1) {
      await host.run(renewal(language));
      await load.more();
    }
    const { raw } = new X509Certificate(host.site.read(`${language}/client/${language}.pem`));
    await eventually(async () => {
      await load.more();
      const uses = await broker.json(`audit query --credential ${hash('sha256', raw)} --operation sign`);
      expect(uses.entries, language).not.toEqual([]);
    });
    expect(await load.stop(), language).toEqual([]);
    expect(await driver.end()).toBe(0);
  });
  expect(await deployment.findings()).toEqual([]);
});

it('renews on a host whose clock is hours slow', async () => {
  await addRenewing('slow');
  // The broker's own certificate must have begun on the slow clock too.
  broker.clock.pass(3 * HOUR);
  await deployment.ready();
  await host.run(renewal('slow'));
  await host.run(`${signing('slow')} --instance slow`);
  host.clock.pass(3 * HOUR);
  expect(await deployment.findings()).toEqual([]);
});

it('raises no alert for a host that missed its response and retries after a long outage', async () => {
  await addRenewing('late');
  broker.site.editConfig((config) => {
    config.renewal.grace = '6h';
  });
  // As after a crash, the host keeps the old pair and the pending key, which are also in this copy.
  await host.site.run('cp -a late before');
  await host.run(renewal('late'));
  const { publicKey } = new X509Certificate(host.site.read('before/client/late.pem'));
  const pending = `after-${hash('sha256', publicKey.export({ type: 'spki', format: 'der' }))}.key`;
  await host.site.run(`mkdir before/client/late_key.pem.d
    cp late/client/late_key.pem before/client/late_key.pem.d/${pending}
    rm -r late; mv before late`);
  await broker.site.stop('SIGKILL');
  deployment.pass(12 * HOUR);
  await deployment.start();

  await host.run(`${signing('late')} --instance late`);
  await host.run(renewal('late'));
  deployment.pass(2 * HOUR);
  await deployment.ready();
  await host.run(`${signing('late')} --instance late`);
  expect(await deployment.findings()).toEqual([]);
});

it("lists that host with the expiry of the retry's certificate", async () => {
  const { validToDate } = new X509Certificate(host.site.read('late/client/late.pem'));
  const { renewals } = await broker.json('status --certificates');
  const { expires } = renewals.find(({ workload }) => workload === spiffeId('workload/late'));
  expect(Math.abs(Date.parse(expires) - validToDate.getTime())).toBeLessThan(60_000);
});

it("prints the command that ends the line of a replaced key on the broker's own host", async () => {
  await addRenewing('near');
  for (let round = 0; round < 2; round += 1) await broker.run(timerCommand('near'));
  await deployment.deliver('near', 'stolen');
  const { renewals } = await broker.json('status --certificates');
  const { firstKey } = renewals.find(({ workload }) => workload === spiffeId('workload/near'));
  const [{ endLine }] = (await broker.json('ca renew near --new-key')).certificates;
  expect(endLine).toContain(firstKey);
  await broker.site.run(endLine);
  expect((await host.attempt(`${signing('near')} --instance stolen`)).err).toContain('CREDENTIAL_FROZEN');
  await broker.run(timerCommand('near'));
});

describe('two hosts of one workload', () => {
  const ID = spiffeId('workload/pair');
  const renewAt = (instance: string) => host.run(`${timerCommand('pair')} --instance ${instance}`);
  const alarms = async () => (await broker.json('status')).alarms.filter(({ about }) => about?.includes(ID));
  let east: string;

  async function expectLines(...states: string[]) {
    const { code, out } = await broker.attempt('status --certificates --json --timeout 60');
    const { renewals } = JSON.parse(out);
    expect(renewals.map(({ state }) => state)).toEqual(states);
    const failing = states.filter((state) => ['stopped', 'expired'].includes(state));
    expect((await alarms()).map(({ id }) => id)).toEqual(failing.map((state) => `renewal-${state}`));
    expect(code).toBe(failing.length > 0 ? 1 : 0);
    return renewals;
  }

  async function addHost(name: string): Promise<void> {
    await broker.local(`ca issue ${ID} --out ${name}/pair.pem`);
    await deployment.deliver('pair', name);
    await host.site.run(`cp ${broker.site.path(name)}/* ${name}/client`);
    await renewAt(name);
  }

  async function passDays(days: number, ...renewing: string[]): Promise<void> {
    deployment.pass(days * DAY);
    await deployment.ready();
    for (const name of renewing) await renewAt(name);
  }

  async function runAdvised(alarm, word: string): Promise<string> {
    const { code, err } = await broker.attempt(commandsOf(alarm).find((words) => words.includes(word)));
    expect(code, err).toBe(0);
    return err;
  }

  it('are listed with their last renewal and expiry', async () => {
    broker.site.editConfig((config) => {
      config.renewal = { workloads: [] };
    });
    await broker.run('config reload');
    await addRenewing('pair');
    await deployment.deliver('pair', 'east');
    await renewAt('east');
    await addHost('west');
    const [line] = await expectLines('renewing', 'renewing');
    east = line.firstKey;
    const { validToDate } = new X509Certificate(host.site.read('east/client/pair.pem'));
    expect(Math.abs(Date.parse(line.expires) - validToDate.getTime())).toBeLessThan(60_000);
    expect(await broker.run('status --certificates')).toMatch(
      new RegExp(
        `${ID} +renewing +${line.lastRenewal.slice(0, 16)}Z +${line.expires.slice(0, 16)}Z +${east}`,
      ),
    );
    expect((await broker.attempt(`ca dismiss ${east} --reason early`)).err).toContain('REQUEST_INVALID');
  });

  it('fire a shipped alert for only the one that stops', async () => {
    await passDays(6, 'west');
    await expectLines('stopped', 'renewing');
    expect(await expectAlarm('renewal-stopped', await alarms())).toMatchObject({ about: [ID, east] });
    await deployment.until(async () => {
      expect(await deployment.firingAlerts()).toContain('renewal-stopped at main');
    });
  });

  it('can be dismissed only by an operator, which is audited and hides no later stop', async () => {
    const control = `--control 127.0.0.1:${broker.site.broker.controlPort}`;
    const denied = await broker.attempt(`ca dismiss ${east} --reason mine --as orders ${control}`);
    expect(denied.err).toContain('POLICY_DENIED');
    await expectRemedy('renewal-stopped', alarms, (alarm) => runAdvised(alarm, 'dismiss'));
    const audited = await broker.run('audit query --operation Admin.DismissCertificates --json');
    for (const fact of [spiffeId('operator'), 'advised', east]) expect(audited).toContain(fact);
    await broker.run(`ca dismiss ${east} --undo --reason mistake`);
    await expectLines('stopped', 'renewing');
    await broker.run(`ca dismiss ${east} --reason off`);
    await expectLines('renewing', 'dismissed');
    await renewAt('east');
    await passDays(5, 'west');
    await expectLines('stopped', 'renewing');
  });

  it('stay red after the expiry, through a longer lifetime, a restart and a new host', async () => {
    await passDays(3, 'west');
    broker.site.editConfig((config) => {
      config.renewal.lifetime = '30d';
    });
    await broker.run('config reload');
    await addHost('north');
    await broker.site.stop('SIGKILL');
    await deployment.start();
    await expectLines('expired', 'renewing', 'renewing');
    await deployment.until(async () => {
      expect(await deployment.firingAlerts()).toContain('renewal-expired at main');
    });
  });

  it('turn green once the expired one has started again, and neither is accused', async () => {
    await expectRemedy('renewal-expired', alarms, async (alarm) => {
      expect(await runAdvised(alarm, '--new-key')).toContain(`lastmile freeze credential ${east}`);
      // The first files never reach the host.
      expect(await runAdvised(alarm, '--new-key')).toContain(`lastmile freeze credential ${east}`);
      await expectLines('expired', 'renewing', 'renewing');
      await deployment.deliver('pair', 'east');
      await renewAt('east');
    });
    await expectLines('renewing', 'renewing', 'renewing', 'replaced');
    await passDays(8, 'east', 'north');
    await expectRemedy('renewal-expired', alarms, (alarm) => runAdvised(alarm, 'freeze'));
    for (const name of ['east', 'north']) await host.run(`${signing('pair')} --instance ${name}`);
    expect((await deployment.findings()).map(({ signal }) => signal)).not.toContain('copied-credential');
    await deployment.until(async () => {
      expect((await broker.probe('/metrics'))[1]).not.toContain('source="renewals"');
    });
  });
});

it("needs one restart under governance, and ends a removed workload's renewals before the votes", async () => {
  await add('first');
  await add('second');
  await broker.site.run("ssh-keygen -q -t ed25519 -N '' -f lead");
  const keys = [{ method: 'sshsig', publicKey: broker.site.read('lead.pub').toString().trim() }];
  broker.site.editPolicy((policy) => {
    policy.approvers = [{ id: 'lead', spiffeId: spiffeId('lead'), keys }];
    policy.groups = { leads: ['lead'] };
    policy.governance = { approvals: 1, of: 'leads', within: '1h' };
  });
  await broker.run('policy reload');
  for (const name of ['first', 'first', 'second']) {
    expect(await broker.run(`ca auto-renew ${name}`)).toContain('systemctl restart lastmile');
  }
  expect((await host.attempt(renewal('first'))).err).toContain('POLICY_DENIED');
  await broker.site.stop();
  await deployment.start();
  expect(await broker.json('ca auto-renew first second')).toMatchObject({ changed: false, nextSteps: [] });

  expect(await broker.run('workload remove first')).toContain('rules to remove');
  expect(await host.attempt(renewal('first'))).toMatchObject({ code: 1 });
  expect(await broker.json('ca auto-renew first --off')).toMatchObject({ changed: false });
  await host.run(renewal('second'));
});
