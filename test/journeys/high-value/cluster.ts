/** The high-value journey's three brokers, and the events that they go through. */

import { createRequire } from 'node:module';
import { expect } from 'vitest';
import { parse, stringify } from 'yaml';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { type ControlClient, connectControl } from '../../../broker/client/control-client.ts';
import { Postgres } from '../../fakes/cluster/postgres.ts';
import type { Reader } from '../../fakes/commands/guide.ts';
import { createCluster } from '../harness/cluster.ts';
import { installedSdk } from '../harness/packages.ts';
import { eventually, type Site } from '../harness/site.ts';
import { connectOptions } from '../rotation/direct.ts';
import type { Deployment, Feature } from './feature.ts';
import { operate } from './operate.ts';

const ORIGINS = [1, 2, 3].map((n) => `prod.example/lastmile/${n}`);
const POLICY = '.lastmile/policy.yaml';
const PROFILE = '.lastmile/client/operator.json';

/** The guides' commands that call a broker get a deadline that a loaded machine meets. */
const DEADLINES = Object.fromEntries(
  [
    'keys create',
    'public-key',
    'sign',
    'audit find',
    'audit query',
    'audit attest-broker',
    'attest',
    'config reload',
  ].map((name) => [`lastmile ${name} `, `lastmile ${name} --timeout 100 `]),
);

export class Cluster implements Deployment {
  readonly opened = new AsyncDisposableStack();
  sites: readonly Site[] = [];
  home!: Site;
  operator!: Deployment['operator'];
  readonly #features: readonly Feature[];
  readonly #clients = new Map<string, Promise<LastmileClient>>();
  #postgres!: Postgres;
  #sdk!: typeof import('../../../broker/client/client.ts');
  #dump = '';

  constructor(features: readonly Feature[]) {
    this.#features = features;
  }

  // These three are properties so that features can destructure them.
  readonly guide = (page: string, reader: Partial<Reader> = {}) =>
    this.home.guide(page, { ...reader, fill: { ...DEADLINES, ...reader.fill } });

  readonly client = async (identity: string, at = this.home) => {
    const { target } = connectOptions(at, 'operator', 'target');
    const id = `${identity} ${target}`;
    if (!this.#clients.has(id))
      this.#clients.set(id, this.#sdk.connect({ ...connectOptions(this.home, identity, 'target'), target }));
    return await this.#clients.get(id)!;
  };

  readonly changePolicy: Deployment['changePolicy'] = async (edit) => {
    if (this.sites.length === 1) {
      this.home.editPolicy(edit);
      return void (await this.operator.run('policy reload'));
    }
    const policy = parse(this.home.read(POLICY).toString());
    edit(policy);
    const text = stringify(policy, { aliasDuplicateObjects: false });
    this.home.write('proposed.yaml', text);
    const { policyHash } = await this.operator.json(
      'policy propose proposed.yaml --at-once --reason journey',
    );
    await this.operator.run(`policy activate --hash ${policyHash} --at-once --reason journey`);
    await this.#until(async (control) => {
      expect(await control.admin('GetStatus', {})).toMatchObject({ policyHash });
      expect(this.home.read(POLICY).toString()).toBe(text);
    });
  };

  async configure() {
    this.#postgres = this.opened.use(await Postgres.start());
    this.sites = await createCluster(this.opened, ORIGINS, this.#postgres);
    this.#sdk = createRequire(await installedSdk())('lastmile-client');
    this.opened.defer(() => this.closeClients());
    this.home = this.sites[0]!;
    this.operator = operate(this.home);
    for (const feature of this.#features) await feature.configure?.(this);
    for (const site of this.sites) site.write(POLICY, this.home.read(POLICY));
  }

  async start() {
    const { home, sites } = this;
    await this.#startBroker(home);
    await home.as('operator').run(home.printedStep('keys create lastmile/log').replace('lastmile ', ''));
    for (const site of sites.slice(1)) await this.#startBroker(site);
    this.#listControls();
  }

  #listControls() {
    const { home, sites } = this;
    const controls = sites.map((site) => connectOptions(site, 'operator', 'control').target);
    home.write(PROFILE, JSON.stringify({ ...JSON.parse(home.read(PROFILE).toString()), controls }));
  }

  /** Does not wait for consumers: a guide's `public-key` command has exited and cannot acknowledge the next version. */
  async rotate(keys: readonly string[]) {
    for (const key of keys)
      await this.operator.run(`keys rotate ${key} --overlap 0 --no-wait --reason journey`);
    await this.#until(async (control) => {
      const versions = (await control.admin('ListKeyVersions', {})).keys;
      const rotated = versions.filter(({ version, state }) => version === 2 && state === 'active');
      expect(rotated.map(({ key }) => key)).toEqual(expect.arrayContaining([...keys]));
    });
  }

  async backUp() {
    this.#dump = await this.#postgres.backup();
    await this.home.as('operator').run('backup create backup');
  }

  async crash() {
    await this.sites[1]!.stop('SIGKILL');
    await this.#startBroker(this.sites[1]!);
  }

  async upgrade() {
    expect(await this.home.as('operator').run('upgrade --reason journey')).toContain('serving:');
  }

  async restoreDatabase() {
    await this.#postgres.restore(this.#dump);
  }

  async restoreBackup() {
    await this.home.stop();
    await this.home.run('mv data/state lost && lastmile restore backup --keep-log --reason journey');
    await this.#startBroker(this.home);
  }

  async restoreAlone() {
    const { home } = this;
    await Promise.all(this.sites.map((site) => site.stop()));
    this.sites = [home];
    this.#listControls();
    home.editConfig((config) => delete config.cluster);
    const restored = await home.run(
      'mv data all-lost && lastmile restore backup --verifier-key @verified.vkey --reason journey',
    );
    home.editConfig(({ audit }) => {
      audit.origin = /^origin: +(\S+)/m.exec(restored)![1];
    });
    await this.#startBroker(home);
    await operate(home).run('unfreeze rule all-after-restore --reason journey');
  }

  async verifyLogs() {
    for (const operator of this.sites.map(operate)) {
      await operator.run('audit verifier-key --out verified.vkey');
      expect(await operator.run('audit verify --verifier-key @verified.vkey')).toMatch(/result: +valid/);
    }
  }

  /** Waits until every member of the cluster serves and can write to the database. */
  async ready() {
    if (this.sites.length === 1) return;
    await this.#until(async (control) =>
      expect((await control.admin('GetStatus', {})).brokers).toMatchObject(
        ORIGINS.map(() => ({ state: 'serving', obstacle: '' })),
      ),
    );
  }

  async closeClients() {
    for (const client of await Promise.allSettled(this.#clients.values()))
      if (client.status === 'fulfilled') await client.value.close();
    this.#clients.clear();
  }

  /** Brokers start one at a time, because SoftHSM2 empties its token file for a moment at each login. */
  async #startBroker(site: Site) {
    await site.start();
    for (const feature of this.#features) await feature.started?.(this, site);
    await this.#until(
      async (control) =>
        expect((await control.admin('GetStatus', {})).tokens[0]).toMatchObject({ state: 'ready' }),
      [site],
    );
  }

  /** Polls with the SDK, which costs far less than launching the CLI. */
  async #until(check: (control: ControlClient) => Promise<void>, sites = this.sites) {
    for (const site of sites) {
      const control = await connectControl(connectOptions(site, 'operator', 'control'));
      await eventually(() => check(control)).finally(() => control.close());
    }
  }
}
