// @module-tag starts-first

/** From the npm package to a production signature, and the operator's first weeks. Each test builds on those before it. */

import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { connect } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connect as connectClient, type LastmileClient } from '../../broker/client/client.ts';
import { startPrometheus } from '../fakes/monitoring/prometheus.ts';
import { YubiHsm } from './devices/yubihsm.ts';
import { eventually, type Site, spiffeId } from './harness/site.ts';
import { softHsmToken, vendorToken } from './harness/tokens.ts';
import { singleSignOn } from './production/login.ts';
import { installGlobally } from './production/package.ts';
import { addReadmeRule, WORKLOAD_ADD } from './production/readme.ts';
import { createHost, DOMAIN, followTutorial, openTutorial } from './production/tutorial.ts';

const BROKER = '/etc/lastmile/svid/svid.pem';
const BUNDLE = '/etc/lastmile/svid/svid_bundle.pem';
const OPERATOR = '/etc/lastmile/client/operator.pem';
const ORDERS = '/etc/lastmile/client/orders.pem';
const ORDERS_KEY = '/etc/lastmile/client/orders_key.pem';
const SIGN = 'sign orders/jwt /etc/os-release --algorithm ES256';

let bin: string;
beforeAll(async () => {
  bin = await installGlobally('npm install -g ./lastmile-*.tgz');
});

it("follows the tutorial on Yubico's module, after trying a wrong PIN once", async () => {
  const [site, device] = [await createHost(bin), new YubiHsm()];
  onTestFinished(() => site.remove().finally(() => device.stop()));
  await device.start();
  const token = vendorToken(site, device);
  const mistyped = await openTutorial(site, {
    ...token,
    pin: { file: site.write('wrong.pin', `${device.pin}x`) },
  });
  await expect(mistyped.next('2.')).rejects.toThrow(/error: .*PIN/);
  expect(existsSync(site.path('/etc/lastmile/lastmile.yaml'))).toBe(false);

  await followTutorial(site, token);
  expect(device.failedLogins).toBe(1);
});

it("refuses the README's rule beside that of its `workload add`, and then signs only with both votes", async () => {
  const site = await createHost(bin);
  onTestFinished(() => site.remove());
  const tutorial = await openTutorial(site, softHsmToken(site, 'payments', 0));
  await tutorial.next('2.');
  await tutorial.next('3.');
  await site.run(WORKLOAD_ADD);
  await addReadmeRule(site);

  const refused = await site.attempt('lastmile policy reload');
  expect(refused.code).toBe(1);
  for (const words of ['release-signing', 'workload.orders.orders.jwt', 'alternatives', 'remove'])
    expect(refused.err).toContain(words);

  site.editPolicy((policy) => {
    policy.rules = policy.rules.filter(({ id }) => id !== 'workload.orders.orders.jwt');
  });
  await site.run('lastmile policy reload');
  const sign = async () => {
    const { code, err } = await site.as('orders').attempt(`${SIGN} --json`);
    return code === 0 ? 'signed' : JSON.parse(err).error;
  };
  // Which of the two depends on the hour at which the test runs.
  expect(await sign()).toMatchObject({
    reason: expect.stringMatching(/^(APPROVAL_REQUIRED|POLICY_DENIED)$/),
  });

  site.editPolicy(({ rules }) => delete rules[0].windows);
  await site.run('lastmile policy reload');
  for (const approver of ['sam', 'eve']) {
    const { reason, metadata } = await sign();
    expect(reason).toBe('APPROVAL_REQUIRED');
    await site.as(approver).run(`approvals approve ${metadata.approval} --ssh-key ${approver}.key --yes`);
  }
  expect(await sign()).toBe('signed');
  expect(await sign()).toMatchObject({ reason: 'APPROVAL_REQUIRED' });
});

describe('on SoftHSM2', () => {
  let site: Site;
  let person: Awaited<ReturnType<typeof singleSignOn>>;
  const serialOf = (file: string) => new X509Certificate(site.read(file)).serialNumber;
  const guide = (page: string) => site.guide(`docs/guides/${page}.md`, { fill: DOMAIN });

  function connectOrders(): Promise<LastmileClient> {
    return connectClient({
      target: `127.0.0.1:${site.broker!.workloadsPort}`,
      brokerId: spiffeId('lastmile/broker'),
      svid: {
        certificateFile: site.path(ORDERS),
        keyFile: site.path(ORDERS_KEY),
        trustBundleFile: site.path(BUNDLE),
      },
      deadlineMs: 100_000,
    });
  }

  /** Fails if any request fails during `change`, on a lasting connection or a new one. */
  async function underLoad(change: () => Promise<void>) {
    const steady = await connectOrders();
    const sign = (client: LastmileClient) => client.sign({ key: 'orders/jwt', message: 'an order' });
    const signOnNewConnection = async () => {
      const client = await connectOrders();
      await sign(client).finally(() => client.close());
    };
    const round = () => Promise.all([sign(steady), sign(steady), sign(steady), signOnNewConnection()]);
    let isChanging = true;
    const load = async () => {
      while (isChanging) await round().then(() => delay(20));
      await round();
    };
    onTestFinished(() => steady.close());
    await Promise.all([load(), change().finally(() => (isChanging = false))]);
  }

  async function servedSerial() {
    const socket = connect(site.broker!.workloadsPort, '127.0.0.1', {
      servername: 'lastmile.internal',
      ALPNProtocols: ['h2'],
      ca: site.read(BUNDLE),
      cert: site.read(ORDERS),
      key: site.read(ORDERS_KEY),
    });
    await once(socket, 'secureConnect');
    const { serialNumber } = socket.getPeerX509Certificate()!;
    socket.destroy();
    return serialNumber;
  }

  beforeAll(async () => {
    site = await createHost(bin);
  });
  afterAll(async () => {
    await person?.close();
    await site?.remove();
  });

  // Later guides append rules to the policy, so `rules` must stay its last section. The first test enrols the approvers.
  it('the "Go to production" tutorial works as written and produces a valid signature', () =>
    followTutorial(site, softHsmToken(site, 'payments', 0), ['Require approvals']));

  it('the tutorial leaves no alert pending in Prometheus, and only because it accepted the standing risks', async () => {
    const prometheus = await startPrometheus(site.path('root'), site.broker!.metricsPort!);
    onTestFinished(() => prometheus.stop());
    // The test machine's own disk may be filling.
    const active = () => prometheus.query('ALERTS{alertname!="LastmileDiskFilling"}');
    const config = '/etc/lastmile/lastmile.yaml';
    await site.run(
      `cp ${config} accepted.yaml; sed -i /log-not-witnessed:/d ${config}; lastmile config reload`,
    );
    for (const flags of ['--check', '--check --certificates']) {
      expect(await site.attempt(`lastmile status ${flags}`)).toMatchObject({
        code: 1,
        err: expect.stringContaining('1 alarm needs a person: log-not-witnessed'),
      });
    }
    const pending = { alertname: 'LastmileWarning', id: 'log-not-witnessed' };
    await eventually(async () => expect(await active()).toMatchObject([{ metric: pending }]));

    await site.run(`cp accepted.yaml ${config}; lastmile config reload; lastmile status --check`);
    await eventually(async () => expect(await active()).toEqual([]));
    expect(await prometheus.query('up == 1')).toHaveLength(1);
    expect(await site.run('lastmile audit posture')).toContain('witnesses follow after the pilot');
  });

  it('renews every certificate under load with no failed request, while the CA is off the host', async () => {
    expect((await site.attempt('lastmile ca renew')).err).toContain('there is no CA');
    const before = [BROKER, OPERATOR, ORDERS].map(serialOf);
    await underLoad(async () => {
      await site.run(`lastmile ca renew --export old.pem
        lastmile ca sign old.pem --out new.pem --ca-dir offline/lastmile-ca
        lastmile ca renew --import new.pem`);
      await eventually(async () => expect(await servedSerial()).toBe(serialOf(BROKER)));
    });

    for (const file of [BROKER, OPERATOR, ORDERS]) expect(before).not.toContain(serialOf(file));
  });

  it('replaces a lost CA under load with no failed request, and then refuses its certificates', async () => {
    await site.run(`rm -r offline/lastmile-ca && cp ${ORDERS} old-orders.pem`);
    await underLoad(async () => {
      const replace = 'lastmile ca replace offline/lastmile-ca --yes';
      expect(await site.run(`${replace} --until trust`)).toMatch(/orders\.pem +move/);
      expect(await site.run(replace)).toContain('no longer trusts the old CA');
    });

    expect(await servedSerial()).toBe(serialOf(BROKER));
    const refused = await site.attempt(`lastmile ${SIGN} --as orders --certificate old-orders.pem`);
    expect(refused.err).toContain('SVID_UNTRUSTED');
  });

  it("the example identities page creates workloads with the bootstrap CA, and the SSH guide's first step works with them", async () => {
    site.env['LASTMILE_CA_DIR'] = site.path('offline/lastmile-ca');
    await guide('example-identities').follow('Example identities');
    await guide('issue-ssh-certificates').follow('1.');
    expect(await site.run('ssh-keygen -lf ca.pub')).toContain('(ECDSA)');
  });

  it('a person logs in through single sign-on in Chromium, and can then query the audit log', async () => {
    person = await singleSignOn(site);
    expect(await site.as(person.profile).run('audit query --key orders/jwt')).toContain(
      spiffeId('workload/orders'),
    );
  });

  it('after a restart, the audit log key is unchanged, and the workload and the single sign-on session still work', async () => {
    await site.restart();
    await site.as('orders').run(SIGN);
    expect(await site.as(person.profile).run('audit verify --verifier-key @root/log.vkey')).toMatch(
      /result: +valid/,
    );
    expect(site.broker!.output()).not.toContain('created the log key');
  });

  it("keeps the CA's key and passphrase out of a backup and of the broker's directories", async () => {
    await site.run(
      'lastmile backup create backup && lastmile backup verify backup --verifier-key @root/log.vkey',
    );
    const file = 'offline/lastmile-ca/ca.key';
    const plain = await site.run(`openssl pkey -in ${file} -passin file:root/passphrase`);
    // Each of these lines of base64 holds secret or random bytes.
    const lines = [plain, site.read(file).toString()].map((pem) => pem.split('\n')[2]);
    site.write('secrets', [...lines, site.read('root/passphrase')].join('\n'));
    expect(await site.run('grep -rlFf secrets offline backup /etc/lastmile /var/lib/lastmile')).toBe(
      `${file}\n`,
    );
    expect(await site.run("grep -rl 'PRIVATE KEY' offline backup")).toBe(`${file}\n`);
  });

  it('removes a workload, keeps its key, and stops renewing its certificate', async () => {
    await guide('remove-access').follow('A workload');
    expect((await site.as('orders').attempt(SIGN)).err).toContain('CREDENTIAL_FROZEN');
    expect(await site.run('lastmile keys show orders/jwt')).toContain('active');
    expect(await site.run('lastmile ca renew')).toMatch(/orders\.pem .*skipped/);
    await site.as('payments').run('sign payments/jwt /etc/os-release');
  });

  it("removing a key's last JWT signer does not let a wildcard rule sign raw bytes with it", async () => {
    const add = 'lastmile workload add --ca-dir offline/lastmile-ca';
    const addMinter = `${add} minter --key shop/tokens --allow sign-jwt`;
    const signRaw = () => site.as('shop').attempt('sign shop/tokens /etc/os-release --out raw.sig');
    const refused = { code: 1, err: expect.stringContaining('POLICY_DENIED') };
    await site.run(`${add} shop --key shop/receipts --allow sign
      sed -i 's|keys: .shop/receipts.|keys: [shop/*]|' /etc/lastmile/policy.yaml
      lastmile policy reload`);
    const added = await site.run(addMinter);
    expect(await signRaw()).toMatchObject(refused);
    site.write('claims.json', '{"sub":"user-1"}');
    await site.as('minter').run('sign-jwt shop/tokens claims.json --lifetime 5m');

    const removed = await site.run('lastmile workload remove minter');
    expect(await signRaw()).toMatchObject(refused);
    expect(added).toMatch(/gains: .*minter gains sign-jwt with shop\/tokens/);
    expect(removed).toMatch(/gains: +none/);
    await site.as('shop').run('sign shop/receipts /etc/os-release --out raw.sig');
    expect(await site.run('lastmile keys show shop/tokens')).toMatch(/raw signing: +never/);
    expect((await site.attempt(`${add} forger --key shop/tokens --allow sign`)).err).toContain(
      'shop/tokens has made a typed signature',
    );

    await site.run(addMinter);
    await site.as('minter').run('sign-jwt shop/tokens claims.json --lifetime 5m');
    await site.run('lastmile workload remove minter');
    expect(await signRaw()).toMatchObject(refused);
  });

  it("terminates a removed person's session, and refuses another login", async () => {
    await guide('single-sign-on').follow('Remove a person');
    const refused = { code: 1, err: expect.stringContaining('FROZEN') };
    expect(await site.as(person.profile).attempt('audit query')).toMatchObject(refused);
    expect(await person.logIn()).toMatchObject(refused);
  });
});
