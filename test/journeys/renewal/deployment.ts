/** A broker and a service's host, whose clocks the renewal journeys move together. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, vi } from 'vitest';
import { REPOSITORY } from '../../with-tools/deploy/releases.ts';
import { softHsmToken } from '../harness/tokens.ts';
import { firingAlerts } from '../years/alerts.ts';
import { Member } from '../years/member.ts';

const UNIT = readFileSync(join(REPOSITORY, 'deploy/systemd/lastmile-renew@.service'), 'utf8');

/** Returns the arguments with which the packaged timer renews a profile. */
export function timerCommand(profile: string): string {
  return /^ExecStart=\S+ (.*)/m.exec(UNIT)[1].replace('%i', profile);
}

export class Deployment {
  readonly broker: Member;
  readonly host: Member;

  private constructor(broker: Member, host: Member) {
    this.broker = broker;
    this.host = host;
  }

  static async create(opened: AsyncDisposableStack): Promise<Deployment> {
    const broker = await Member.create(opened, 'main');
    const host = await Member.create(opened, 'service');
    // As the timer's unit does.
    host.site.env['LASTMILE_INSTANCE'] = '/etc/lastmile';
    await Promise.all([broker.init(softHsmToken(broker.site, 'hsm', 0), broker.site), host.serveCommands()]);
    const deployment = new Deployment(broker, host);
    await deployment.start();
    return deployment;
  }

  async start(): Promise<void> {
    await this.broker.site.start();
    await this.until(async () => expect(await this.broker.states('lastmile/log')).toContain('active'));
    await this.ready();
  }

  pass(seconds: number): void {
    this.broker.clock.pass(seconds);
    this.host.clock.pass(seconds);
  }

  /** Waits until the broker has caught up with a stride of its clock. */
  ready(): Promise<void> {
    return this.until(async () => {
      expect(await this.broker.json('tokens list')).toMatchObject([{ state: 'ready' }]);
    });
  }

  until<T>(check: () => Promise<T>): Promise<T> {
    return vi.waitFor(check, { timeout: 120_000, interval: 100 });
  }

  /** Copies a workload's files from the broker's host, as an operator does with `scp`. */
  async deliver(name: string, instance = '/etc/lastmile'): Promise<void> {
    await this.host.site.run(`mkdir -p ${instance}
      instance=$(realpath ${instance})
      cd ${this.broker.site.path('/etc/lastmile')}
      cp --parents client/${name}{.json,.pem,_key.pem} svid/svid_bundle.pem "$instance"`);
  }

  async firingAlerts(): Promise<string[]> {
    const { broker } = this;
    const { clock } = await broker.json('status');
    return firingAlerts({
      east: broker,
      now: () => new Date(clock.now),
      atEach: async (ask) => [await ask(broker)],
    });
  }

  async findings(): Promise<{ id: string; signal: string }[]> {
    return JSON.parse((await this.broker.attempt('findings list --json')).out).findings;
  }
}
