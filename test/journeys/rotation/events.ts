/** The operator's actions during the rotation journey. Each event checks that it took effect. */

import { hash, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { expect } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { acceptedPins } from '../../fakes/modules/accepted-pins.ts';
import { eventually, type Site } from '../harness/site.ts';
import type { Load } from './load.ts';

export class Events {
  /** The version of every key that must serve. */
  version = 1;
  #previous = 1;
  #newest = 1;
  readonly #site: Site;
  readonly #loads: readonly Load[];
  readonly #keys: readonly string[];
  readonly #operator: ReturnType<Site['as']>;
  readonly #control: ControlClient;

  /** @param control only observes: polling with the CLI would load the machine more than all consumers do */
  constructor(site: Site, loads: readonly Load[], control: ControlClient) {
    this.#site = site;
    this.#loads = loads;
    this.#keys = loads.flatMap(({ consumer }) => consumer.keys);
    this.#operator = site.as('operator');
    this.#control = control;
  }

  async rotate() {
    await this.#each(({ consumer }) => consumer.beginRotation());
    await this.#awaitState(++this.#newest, /^(pre-activation|active)$/);
    await this.#rollOut();
  }

  /** The policy triggers this rotation, which deactivates the previous version during later events. */
  async rotateOnSchedule() {
    await this.#deactivateEarlier();
    await this.#setRotation({ afterUses: 1, keep: '1s' });
    await this.#awaitState(++this.#newest, /^(pre-activation|active)$/);
    await this.#setRotation({ afterUses: undefined });
    await this.#rollOut();
  }

  async rollBack() {
    await this.#operator.run(`keys rotation roll-back ${this.#keys.join(' ')} --reason journey`);
    await this.#awaitState(this.version, /^deactivated$/);
    this.version = this.#previous;
  }

  async awaitDeactivation() {
    await this.#awaitState(this.#previous, /^deactivated$/);
  }

  async suspendAndResume() {
    await this.#deactivateEarlier();
    const versions = this.#keys.map((key) => `${key}@${this.version}`).join(' ');
    expect(this.#loads.flatMap(({ failures }) => failures)).toEqual([]);
    await this.#operator.run(`keys suspend ${versions} --reason journey`);
    await this.#each(async (load) => {
      // Enough requests for each agent to notice, and for Apache to fork.
      const refusals = load.failures.length + Math.ceil(6000 / load.consumer.pauseMs);
      expect(await load.request(), load.consumer.name).toBeUndefined();
      await eventually(() => expect(load.failures.length).toBeGreaterThanOrEqual(refusals));
    });
    await this.#operator.run(`keys resume ${versions} --reason journey`);
    await this.#each(async (load) => {
      await load.reaches(this.version);
      load.failures.length = 0;
    });
  }

  async renewIdentities() {
    // The CLI reads its identity at each start, so it has none to renew.
    const running = this.#loads.filter(({ consumer }) => consumer.name !== 'cli');
    const files = await Promise.all(running.map(({ consumer }) => this.#site.renewIdentity(consumer.name)));
    await eventually(async () => {
      const used = await this.#operator.run('audit query --users --count-by credential --json');
      for (const file of files)
        expect(used, file).toContain(hash('sha256', new X509Certificate(readFileSync(file)).raw));
    });
  }

  /** Changes both PINs with the guide's one command, from files as a Windows editor saves them. */
  async changePinFiles() {
    const site = this.#site;
    const config = site.read('.lastmile/lastmile.yaml');
    for (const token of ['a', 'b']) {
      const pin = `Grüße ${token} 2`;
      site.write('new.pin', Buffer.from(`\ufeff${pin}\r\n`, 'utf16le'));
      const guide = site.guide('docs/guides/rotate-credentials.md');
      await guide.next('Change a PIN', { 'change-pin a': `change-pin ${token}`, 'a: the': `${token}: the` });
      expect(acceptedPins(site.path(`token-${token}/objects`), ['123456', '654321', pin])).toEqual([pin]);
    }
    expect(site.read('.lastmile/lastmile.yaml')).toEqual(config);
    expect(await this.#operator.run('status')).not.toMatch(/next_pin|its PIN/);
    await this.#awaitTokens();
  }

  /** Fails the requests that arrive meanwhile, so stop the loads first. */
  async restart() {
    await this.#site.restart();
    await this.#awaitTokens();
  }

  async changePins() {
    const pinOf = (token: string) => ({ file: this.#site.write(`${token}.next-pin`, '654321') });
    const pins: Record<string, object> = { a: pinOf('a'), b: pinOf('b') };
    await this.#setTokens((name) => ({ next_pin: pins[name] }));
    await this.#operator.run('tokens change-pin a b --others-hold --reason journey');
    await this.#setTokens((name) => ({ pin: pins[name], next_pin: undefined }));
    await this.#awaitTokens();
  }

  async drainTokens() {
    for (const token of ['a', 'b']) {
      await this.#operator.run(`tokens drain ${token} --wait --reason journey`);
      await this.#each((load) => load.request());
      await this.#operator.run(`tokens undrain ${token} --reason journey`);
      await this.#awaitTokens();
    }
  }

  async upgrade() {
    const worker = async () => (await this.#operator.json('tokens list'))[0].workerPid;
    const before = await worker();
    await this.#operator.run('upgrade --reason journey');
    expect(await worker()).not.toBe(before);
  }

  async #rollOut() {
    await this.#each(async (load) => {
      const { consumer } = load;
      if (!consumer.needsRollout) return;
      await load.restart(false);
      expect((await load.request())?.versions, consumer.name).toEqual([this.version]);
      await this.#awaitState(this.#newest, /^pre-activation$/, consumer.keys);
      await consumer.rollOut(this.#newest);
    });
    await this.#awaitState(this.#newest, /^active$/);
    [this.#previous, this.version] = [this.version, this.#newest];
  }

  async #deactivateEarlier() {
    const earlier = (await this.#versions())
      .filter(({ version, state }) => version < this.version && state === 'active')
      .map(({ key, version }) => `${key}@${version}`);
    if (earlier.length > 0) await this.#operator.run(`keys deactivate ${earlier.join(' ')} --reason journey`);
  }

  async #versions() {
    const { keys } = await this.#control.admin('ListKeyVersions', {});
    return keys.filter(({ key }) => this.#keys.includes(key));
  }

  #awaitState(version: number, state: RegExp, keys = this.#keys) {
    return eventually(async () => {
      const there = (await this.#versions()).filter(
        (one) => one.version === version && state.test(one.state),
      );
      const late = keys.filter((key) => !there.some((one) => one.key === key));
      expect(late, `version ${version} is not ${state}`).toEqual([]);
    });
  }

  #awaitTokens() {
    return eventually(async () =>
      expect(await this.#operator.json('tokens list')).toMatchObject([
        { state: 'ready' },
        { state: 'ready' },
      ]),
    );
  }

  async #setRotation(settings: object) {
    this.#site.editPolicy(({ keys }) => {
      for (const { rotation } of keys) Object.assign(rotation, settings);
    });
    await this.#operator.run('policy reload');
  }

  async #setTokens(settingsOf: (token: string) => object) {
    this.#site.editConfig(({ tokens }) => {
      for (const token of tokens) Object.assign(token, settingsOf(token.name));
    });
    await this.#operator.run('config reload');
  }

  #each(work: (load: Load) => Promise<unknown>) {
    return Promise.all(this.#loads.map(work));
  }
}
