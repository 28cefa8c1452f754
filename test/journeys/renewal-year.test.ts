// @module-tag slow

/**
 * A service on another host renews its certificate every day for a year, and nobody touches that host. Then thieves
 * copy its files. The service is one `lastmile-agent` process, through which OpenSSH signs. The tests build on each other.
 */

import { createPublicKey, X509Certificate } from 'node:crypto';
import { statSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { spiffeId } from './harness/site.ts';
import { DOMAIN, SELF_RENEWAL, TUTORIAL } from './production/tutorial.ts';
import { commandsIn, wordsOf } from './quiet-year/commands.ts';
import { Deployment, timerCommand } from './renewal/deployment.ts';
import { DAY } from './years/host-clock.ts';
import { DATA, type Member } from './years/member.ts';

const CERTIFICATE = '/etc/lastmile/client/invoices.pem';
const KEY = '/etc/lastmile/client/invoices_key.pem';
const SERVICE_USER = 4711;
const TIMER = timerCommand('invoices');
const SIGN = 'sign invoices/pdf /etc/os-release --algorithm ES256 --encoding base64 --as invoices';

const opened = new AsyncDisposableStack();
let deployment: Deployment;
let broker: Member;
let host: Member;
let day = 0;
const keys = new Set<string>();

const certificate = () => new X509Certificate(host.site.read(CERTIFICATE));
const serviceSigns = () => host.site.run('ssh-add -T service.pub');
const follow = (heading: string) =>
  broker.site.guide('docs/guides/renew-automatically.md', { fill: DOMAIN }).next(heading);

async function nextDay(): Promise<void> {
  day += 1;
  deployment.pass(DAY);
  await deployment.ready();
  // The broker's and the administrator's certificates are still renewed by hand.
  if (day % 60 === 0) expect(await broker.run('ca renew')).toMatch(/invoices\.pem .*renews itself/);
}

async function runUntil(lastDay: number): Promise<void> {
  while (day < lastDay) {
    await nextDay();
    await host.run(TIMER);
    keys.add(certificate().publicKey.export({ format: 'jwk' }).x);
    await serviceSigns();
  }
  expect(await deployment.findings()).toEqual([]);
}

async function startAgain(): Promise<void> {
  await follow('Start again');
  await deployment.deliver('invoices');
  await runUntil(day + 2);
}

/** The restore has left a gap that may hide one of the workload's keys, so the operator must accept it first. */
async function endAllCertificates(): Promise<void> {
  const workload = `workload ${spiffeId('workload/invoices')}`;
  await broker.run(`freeze ${workload} --reason INC-12`);
  const { err } = await broker.attempt(`unfreeze ${workload} --new-credentials --reason INC-12`);
  const acceptance = commandsIn(err).find((line) => line.startsWith('audit accept-gap'));
  expect(await broker.attempt(wordsOf(acceptance))).toMatchObject({ code: 0 });
  await follow('If the files were copied');
}

beforeAll(async () => {
  deployment = await Deployment.create(opened);
  ({ broker, host } = deployment);
});
afterAll(() => opened.disposeAsync());

it('turns renewal on as the tutorial says', async () => {
  const fill = {
    ...DOMAIN,
    '10.0.8.0/24': '127.0.0.0/8',
    'lastmile.example.org:7443': `127.0.0.1:${broker.site.broker.workloadsPort}`,
  };
  await broker.site.guide(TUTORIAL, { fill }).next(SELF_RENEWAL);
  await deployment.deliver('invoices');
  await host.site.run(`chown -R ${SERVICE_USER}:${SERVICE_USER} /etc/lastmile; chmod 0400 ${KEY}`);
  const agent = 'lastmile-agent ssh --as invoices --ssh-key invoices/pdf --socket-dir sockets';
  await host.site.spawn(agent).says(/SSH_AUTH_SOCK/);
  host.site.env['SSH_AUTH_SOCK'] = host.site.path('sockets/ssh.sock');
  await host.site.run('ssh-add -L >service.pub');

  const onHost = host.site.guide(TUTORIAL, { fill, instead: { 'systemctl enable': () => undefined } });
  onHost.take(SELF_RENEWAL);
  await onHost.next(SELF_RENEWAL);
  await serviceSigns();
  const { validFromDate, validToDate } = certificate();
  expect((validToDate.getTime() - validFromDate.getTime()) / (DAY * 1000)).toBeCloseTo(7, 1);
});

it('renews a second host from its own certificate', async () => {
  await follow('Give each host');
  await deployment.deliver('invoices', 'second');
  await host.site.run(`cp ${broker.site.path('second/client')}/* second/client`);
  await host.run(`${TIMER} --instance second`);
  await host.run(`${SIGN} --instance second`);
  expect(await deployment.findings()).toEqual([]);
});

it('outlives the first certificate, with no finding and no drift', async () => {
  await runUntil(10);
  await broker.run('audit posture --out posture.json');
  await runUntil(20);
  await broker.run('audit posture --baseline posture.json');
  await runUntil(100);
});

it('moves to a new version of the renewal CA', async () => {
  await follow('Rotate the renewal CA');
  await runUntil(170);
  const versions = (await broker.json('keys list')).filter(({ key }) => key === 'lastmile/renewal-ca');
  const issuers = versions.filter(({ publicKeyPem }) => certificate().verify(createPublicKey(publicKeyPem)));
  expect(issuers).toMatchObject([{ version: 2 }]);
});

it('goes on after a restore that loses three days of renewals', async () => {
  await broker.run('audit verifier-key --out log.vkey');
  await broker.run('backup create backup');
  await runUntil(173);
  await broker.site.stop('SIGKILL');
  await broker.site.run(`rm -r ${DATA}/state ${DATA}/audit`);
  const restored = await broker.site.run('lastmile restore backup --verifier-key @log.vkey --reason INC-7');
  broker.site.editConfig(({ audit }) => {
    audit.origin = /^origin: +(\S+)/m.exec(restored)[1];
  });
  await deployment.start();
  await broker.run('unfreeze rule all-after-restore --reason journey');
  await serviceSigns();
  await runUntil(200);
});

it('follows a planned replacement of the bootstrap CA', async () => {
  const bundle = '/etc/lastmile/svid/svid_bundle.pem';
  const oldRoot = host.site.read(bundle).toString();
  const replacing = (step: string) => `ca replace next-ca --until ${step} --move-renewals --yes`;

  // A host that cannot store the new root still renews, and holds the replacement up.
  await broker.run(replacing('trust'));
  await host.site.run(
    'chown root /etc/lastmile/svid /etc/lastmile/svid/*; chmod go+rX /etc/lastmile/svid /etc/lastmile/svid/*',
  );
  expect(await host.attempt(TIMER)).toMatchObject({ code: 5 });
  await host.run(SIGN);
  expect((await broker.attempt(replacing('move'))).err).toContain('still depend on the old CA');
  await host.site.run(`chown -R ${SERVICE_USER} /etc/lastmile/svid`);
  await runUntil(day + 1);
  await host.run(SIGN);

  for (const step of ['move', 'retire']) {
    await broker.run(replacing(step));
    await runUntil(day + 2);
  }
  await broker.site.run('mv next-ca/ca.key lastmile-ca/');
  expect(host.site.read(bundle).toString()).not.toContain(oldRoot.trim());
  await runUntil(250);
});

it("goes on after a weekend's outage, until the year ends", async () => {
  await broker.site.stop();
  for (; day < 253; day += 1) {
    deployment.pass(DAY);
    expect(await host.attempt(`${TIMER} --timeout 2`)).toMatchObject({ code: 3 });
  }
  await deployment.start();
  await serviceSigns();
  await runUntil(365);
  expect(keys.size).toBe(365 - 3);
  expect(statSync(host.site.path(KEY))).toMatchObject({
    uid: SERVICE_USER,
    gid: SERVICE_USER,
    mode: 0o100400,
  });
});

it.each(['first', 'second', 'never'])(
  'reports a thief who renews %s within two days, and recovers',
  async (turn) => {
    const loot = `thief-${turn}`;
    const thief = (command: string) => host.attempt(`${command} --instance ${loot}`);
    await host.site.run(`cp -r /etc/lastmile ${loot}`);
    expect(await thief(SIGN)).toMatchObject({ code: 0 });

    await nextDay();
    if (turn === 'first') {
      expect(await thief(TIMER)).toMatchObject({ code: 0 });
      expect((await host.attempt(TIMER)).err).toMatch(/EVIDENCE_REPLAYED.*a copy of these files/s);
    } else {
      await host.run(TIMER);
      await host.run(SIGN);
    }
    if (turn === 'second') expect((await thief(TIMER)).err).toContain('EVIDENCE_REPLAYED');
    deployment.pass(DAY / 2);
    await deployment.ready();
    await thief(SIGN);
    await deployment.until(async () => {
      expect(await deployment.findings()).toContainEqual(
        expect.objectContaining({ signal: 'copied-credential' }),
      );
    });

    const findings = await deployment.findings();
    const printed = commandsIn(JSON.stringify(findings)).find((line) => line.startsWith('freeze credential'));
    if (turn === 'second') await endAllCertificates();
    else expect(await broker.attempt(wordsOf(printed))).toMatchObject({ code: 0 });
    for (const { id } of findings) {
      await broker.run(`findings acknowledge ${id} --reason INC-12`);
    }
    await startAgain();
    expect([await thief(SIGN), await thief(TIMER)]).toMatchObject([{ code: 1 }, { code: 1 }]);
  },
);

it('tells a host that was off for too long how to start again', async () => {
  for (let off = 0; off < 8; off += 1) await nextDay();
  expect((await host.attempt(TIMER)).err).toMatch(/SVID_EXPIRED.*#start-again/s);
  await startAgain();
});

it('ends the renewals when the workload is removed', async () => {
  await broker.run('workload remove invoices');
  expect(broker.site.read('/etc/lastmile/lastmile.yaml').toString()).not.toContain(
    spiffeId('workload/invoices'),
  );
  await broker.run('workload add invoices --key invoices/pdf --allow sign');
  expect([await host.attempt(SIGN), await host.attempt(TIMER)]).toMatchObject([{ code: 1 }, { code: 1 }]);
});
