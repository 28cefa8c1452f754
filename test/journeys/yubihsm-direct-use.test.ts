// @module-tag slow

/**
 * An operator follows "Detect direct use" in docs/hsm/yubihsm.md, on one broker and on two members. Yubico's real module
 * and yubihsm-shell talk to a mock device. The collector runs without systemd. Each test builds on those before it.
 */

import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import type { Started } from '../with-tools/deploy/own-root.ts';
import { YubiHsm } from './devices/yubihsm.ts';
import { createCluster } from './harness/cluster.ts';
import { eventually, Site } from './harness/site.ts';
import { vendorToken } from './harness/tokens.ts';

const KEY = 'payments/jwt';
const RECONCILIATION = /^(usage-count|reconciliation|broker-bypassed|token-without-usage-log)/;

/** One broker with its collector. */
class Member {
  readonly site: Site;
  readonly #connector: string;
  readonly #options: string;
  #collector: Started | undefined;

  constructor(site: Site, device: YubiHsm, options: string) {
    this.site = site;
    this.#connector = `--connector http://${device.placeholders['127.0.0.1:12345']}`;
    this.#options = options;
  }

  get operator() {
    return this.site.as('operator');
  }

  shell(words: string): Promise<string> {
    return this.site.run(`yubihsm-shell ${this.#connector} ${words}`);
  }

  async startCollector(): Promise<void> {
    this.#collector = this.site.spawn(
      `lastmile audit collect-yubihsm ${this.#connector} --auth-key 3 --password-file collector.password --log uses.log ${this.#options}`,
    );
    await this.collectorSays(/collecting: YubiHSM 12345678/);
  }

  async collectorSays(what: RegExp): Promise<void> {
    await this.#collector?.says(what);
  }

  async killCollector(): Promise<void> {
    this.#collector?.child.kill('SIGKILL');
    await this.#collector?.ended;
  }

  /** Resolves once the usage log has every use so far. */
  async collected(): Promise<void> {
    const now = new Date().toISOString();
    const latest = () =>
      [
        ...this.site
          .read('uses.log')
          .toString()
          .matchAll(/heartbeat time=(\S+)/g),
      ].at(-1)?.[1];
    await eventually(() => expect(String(latest()) > now).toBe(true));
  }

  async sign(): Promise<void> {
    await eventually(() => this.site.as('payments').run(`sign ${KEY} message >signature`));
  }

  async rotate(): Promise<void> {
    await this.operator.run(`keys rotate ${KEY} --overlap 0 --no-wait --reason journey`);
    await eventually(() => this.site.as('payments').run(`sign ${KEY} message --key-version 2 >signature`));
  }

  async objectId(version: number): Promise<string> {
    const { objects } = JSON.parse((await this.operator.attempt('inventory --json')).out);
    return objects.find((one) => one.key === KEY && one.version === version).ckaId;
  }

  async signDirectly(login: string, id: string): Promise<void> {
    await this.shell(
      `${login} --action sign-ecdsa --object-id 0x${id} --algorithm ecdsa-sha256 --in message`,
    );
  }

  /** Reconciles this broker, and returns its findings, its problems, and its alarms about them. */
  async reconcile() {
    const control = `--control 127.0.0.1:${this.site.broker?.controlPort}`;
    const { findings, problems } = JSON.parse(
      (await this.operator.attempt(`audit reconcile ${control} --json`)).out,
    );
    const { alarms } = JSON.parse((await this.operator.attempt(`status ${control} --json`)).out);
    return {
      findings: findings.map(({ kind, key, count }) => `${kind} ${key} ${count}`),
      problems,
      alarms: alarms
        .filter(({ id }) => RECONCILIATION.test(id))
        .map(({ id, severity }) => `${severity} ${id}`),
    };
  }

  async expectNothing(): Promise<void> {
    await this.collected();
    expect(await this.reconcile()).toEqual({ findings: [], problems: [], alarms: [] });
  }

  async expectBypass(version: number): Promise<void> {
    await this.collected();
    expect(await this.reconcile()).toMatchObject({
      findings: [`around-the-broker ${KEY}#${version} 1`],
      alarms: expect.arrayContaining(['critical broker-bypassed']),
    });
  }
}

/** Follows the page. The tool would ask for the administrator's password on a terminal. */
async function prepare(device: YubiHsm, members: readonly Member[], settings = {}): Promise<void> {
  const home = members[0].site;
  const fill = { ...device.placeholders, '--authkey 1': '--authkey 1 --password password' };
  const page = home.guide('docs/hsm/yubihsm.md', { fill });
  await page.follow('Prepare the device');
  expect(page.take('Run the collector')).toContain('systemctl');
  const [count] = parse(page.take('Run the collector')).reconciliation.tokens;
  for (const member of members) {
    const { site } = member;
    site.write('collector.password', home.read('collector.password'));
    site.write('message', 'a message');
    await site.addWorkload('payments', ['sign']);
    site.editConfig((config) => {
      config.reconciliation = { tokens: [{ ...count, log: site.path('uses.log'), ...settings }] };
    });
    await member.startCollector();
  }
  for (const { site } of members.slice(1))
    site.write('.lastmile/policy.yaml', home.read('.lastmile/policy.yaml'));
  await home.start();
  await eventually(() => home.run(home.printedStep('keys create lastmile/log')));
  await members[0].expectNothing();
  await members[0].operator.run(`keys create ${KEY} --purpose sign --algorithm ES256`);
}

async function reboot(device: YubiHsm, members: readonly Member[]): Promise<void> {
  await device.beginOutage('rebooting');
  for (const member of members) await member.collectorSays(/failing/);
  await device.recover();
}

describe('on one broker', () => {
  const opened = new AsyncDisposableStack();
  const device = opened.adopt(new YubiHsm(), (started) => started.stop());
  let broker: Member;

  const dossier = async (key = KEY) =>
    JSON.parse((await broker.operator.attempt(`keys dossier ${key} --json`)).out);
  const doubtsAboutBypass = async (key = KEY) =>
    (await dossier(key)).unproven.filter((doubt: string) => doubt.includes('bypassing the broker'));

  beforeAll(async () => {
    await device.start();
    const site = opened.adopt(await Site.create(), (created) => created.remove());
    await site.init(vendorToken(site, device));
    broker = new Member(site, device, '--max-silence 20s');
    await prepare(device, [broker]);
  });
  afterAll(() => opened.disposeAsync());

  it('raises nothing for each kind of key use, or for a rotation', async () => {
    const { site, operator } = broker;
    site.editPolicy((policy) => policy.rules[0].operations.push('mac', 'verify-mac', 'encrypt', 'decrypt'));
    for (const algorithm of ['Ed25519', 'RS256', 'PS256']) {
      await operator.run(
        `keys create payments/${algorithm.toLowerCase()} --purpose sign --algorithm ${algorithm}`,
      );
      await site.as('payments').run(`sign payments/${algorithm.toLowerCase()} message >signature`);
    }
    await operator.run('keys create payments/mac --purpose mac --algorithm HS256');
    await operator.run('keys create payments/rsa --purpose encrypt --algorithm RSA-OAEP-256');
    await eventually(() => site.as('payments').run('mac payments/mac message >mac'));
    for (const command of [
      'mac payments/mac message --verify mac',
      'encrypt payments/rsa message >sealed',
      'decrypt payments/rsa sealed',
    ])
      await site.as('payments').run(command);
    await broker.sign();
    await broker.rotate();
    await broker.expectNothing();
  });

  it('raises nothing when the collector, the device and the broker restart, and leaves no doubt about a bypass', async () => {
    await broker.killCollector();
    await broker.sign();
    await broker.startCollector();
    await reboot(device, [broker]);
    await broker.sign();
    await broker.collected();
    await broker.site.restart();
    await broker.sign();
    await broker.expectNothing();
    expect(await dossier()).toMatchObject({ verdict: 'protected', unproven: [] });
  });

  it('warns of a silent collector and then of the gap, and leaves only the keys of that time unproven', async () => {
    const target = Number.parseInt(await broker.objectId(2), 16) ^ 1;
    await broker.killCollector();
    await broker.sign();
    for (let i = 0; i < 62; i++) device.log.record({ command: 0x56, authKey: 1, target });
    const silent = { findings: [], problems: [expect.stringContaining('silent')] };
    await eventually(async () =>
      expect(await broker.reconcile()).toEqual({ ...silent, alarms: ['warning usage-count-unreadable'] }),
    );
    await broker.startCollector();
    const gap = {
      findings: [],
      problems: [expect.stringMatching(/has a gap.*no longer holds the entries[^;]*$/)],
    };
    expect(await broker.reconcile()).toEqual({ ...gap, alarms: ['warning usage-count-gap'] });
    expect((await broker.operator.attempt('audit reconcile')).code).toBe(5);

    await broker.operator.run('audit acknowledge a --reason journey');
    await broker.operator.run('keys create payments/later --purpose sign --algorithm ES256');
    await broker.expectNothing();
    expect(await dossier()).toMatchObject({ verdict: 'unproven', concerns: [] });
    expect(await doubtsAboutBypass()).toHaveLength(1);
    expect(await doubtsAboutBypass('payments/later')).toEqual([]);
  });

  it.each([2, 1])('raises around-the-broker for one direct signature by version %i', async (version) => {
    await broker.signDirectly('--authkey 1 --password password', await broker.objectId(version));
    await broker.expectBypass(version);
    await broker.operator.run('audit acknowledge a --reason journey');
  });
});

describe('on two members', () => {
  const opened = new AsyncDisposableStack();
  const device = opened.adopt(new YubiHsm(), (started) => started.stop());
  const AUTH_KEYS = ['0011', '0012'];
  let members: Member[];

  beforeAll(async () => {
    await device.start();
    for (const [i, id] of AUTH_KEYS.entries()) device.addLogin(Number.parseInt(id, 16), `password-${i}`);
    const origins = ['prod.example/lastmile/1', 'prod.example/lastmile/2'];
    const sites = await createCluster(opened, origins, undefined, (site, i) => ({
      ...vendorToken(site, device),
      pin: { file: site.write('member.pin', `${AUTH_KEYS[i]}password-${i}`) },
    }));
    members = sites.map((site, i) => new Member(site, device, `--other-member-key 0x${AUTH_KEYS[1 - i]}`));
    await prepare(device, members, { without_other_brokers: true });
    await sites[1].start();
  });
  afterAll(() => opened.disposeAsync());

  it('raises nothing for a rotation, or when a collector, the device and a member restart', async () => {
    for (const member of members) await member.sign();
    await members[0].rotate();
    await members[1].killCollector();
    await members[1].sign();
    await members[1].startCollector();
    await reboot(device, members);
    for (const member of members) await member.sign();
    await members[0].site.restart();
    for (const member of members) await member.sign();
    for (const member of members) await member.expectNothing();
  });

  it("raises around-the-broker at the member whose key made one direct signature, and at both for another key's", async () => {
    const id = await members[0].objectId(2);
    await members[0].signDirectly('--authkey 0x12 --password password-1', id);
    await members[1].expectBypass(2);
    await members[0].expectNothing();
    await members[1].operator.run('audit acknowledge a --reason journey');

    await members[0].signDirectly('--authkey 1 --password password', id);
    for (const member of members) await member.expectBypass(2);
  });
});
