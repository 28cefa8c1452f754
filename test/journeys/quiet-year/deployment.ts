/** The quiet year's broker: its governed policy, its workloads and its calendar. */

import { expect, vi } from 'vitest';
import { parse, stringify } from 'yaml';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { eventually, type Site, spiffeId } from '../harness/site.ts';
import { softHsmToken } from '../harness/tokens.ts';
import { DAY } from '../years/host-clock.ts';
import { Member, type Result } from '../years/member.ts';
import { wordsOf } from './commands.ts';

export type Edit = Parameters<Site['editPolicy']>[0];

export const ARCHIVE = '/var/lib/archive';
export const EXPORTS = '/var/lib/exports';
export const POLICY = '/etc/lastmile/policy.yaml';
export const CONFIG = '/etc/lastmile/lastmile.yaml';
const ROTATION_DAYS = 90;
const SCHEDULED_KEYS = ['orders/jwt', 'orders/data'];
/** Longer than a signing key's overlap and its wait for workloads. */
const HANDOVER_DAYS = 3;

export class Deployment {
  readonly broker: Member;
  readonly site: Site;
  /** What the workloads run each month. */
  readonly uses = new Set([
    'sign-jwt orders/jwt claims.json --lifetime 15m --as orders',
    'encrypt orders/data claims.json --out claims.enc --as orders',
  ]);
  #passedSeconds = 0;

  private constructor(broker: Member) {
    this.broker = broker;
    this.site = broker.site;
  }

  static async create(opened: AsyncDisposableStack): Promise<Deployment> {
    const deployment = new Deployment(await Member.create(opened, 'main'));
    const { broker, site } = deployment;
    await broker.init(softHsmToken(site, 'hsm', 0), site);
    await site.run(`mkdir -m 700 ${ARCHIVE} backups
      install -d -m 700 -o ${roleUsers().courier?.uid} ${EXPORTS}
      for name in lead deputy; do ssh-keygen -q -t ed25519 -N '' -C $name -f $name; done`);
    site.write('claims.json', '{"sub":"order"}');
    site.editConfig(({ audit }) => {
      audit.retention = { keep: '45d', archive: ARCHIVE };
      audit.sinks = [{ name: 'siem', format: 'jsonl', file: `${EXPORTS}/siem.jsonl` }];
    });
    await deployment.start();
    await deployment.run('client add auditor --role auditors');
    for (const name of ['operator', 'auditor']) {
      const file = `/etc/lastmile/client/${name}.json`;
      site.write(file, JSON.stringify({ ...JSON.parse(site.read(file).toString()), archive: ARCHIVE }));
    }
    for (const name of ['jwt', 'release'])
      await deployment.run(`keys create orders/${name} --purpose sign --algorithm ES256`);
    await deployment.run('keys create orders/data --purpose encrypt --algorithm A256GCM');
    await deployment.changePolicy((policy) => Object.assign(policy, deployment.#firstPolicy()));
    return deployment;
  }

  async start(): Promise<void> {
    await this.site.start();
    await eventually(async () => expect(await this.broker.states('lastmile/log')).toContain('active'));
    await this.#ready();
  }

  /** Runs a command that may fail. */
  attempt(command: string): Promise<Result> {
    return this.broker.attempt(wordsOf(command));
  }

  /** Runs a command that must succeed, and repeats it after the approval that it asks for. */
  async run(command: string): Promise<string> {
    let result = await this.attempt(command);
    const approval = /approval.*?\b([0-9a-f]{32})\b/is.exec(result.out + result.err)?.[1];
    if (result.code !== 0 && approval !== undefined) {
      await this.#approve(approval);
      result = await this.attempt(command);
    }
    const { code, out, err } = result;
    if (code !== 0) throw new Error(`lastmile ${command}\nexited with ${code}:\n${out}${err}`);
    return out;
  }

  /** Runs a command that proposes a policy, and then the activation that it prints. */
  async propose(command: string): Promise<void> {
    const printed = await this.run(command);
    const approval = /^approval: +(\S+)/m.exec(printed)?.[1];
    if (approval !== undefined && printed.includes('when it is approved')) await this.#approve(approval);
    const activation = /lastmile (policy activate .*)/.exec(printed)?.[1];
    await this.run(activation ?? expect.unreachable(`no activation in:\n${printed}`));
  }

  async changePolicy(edit: Edit): Promise<void> {
    const policy = parse(this.site.read(POLICY).toString());
    edit(policy);
    await this.setPolicy(stringify(policy, { aliasDuplicateObjects: false }));
  }

  async setPolicy(text: string | Buffer): Promise<void> {
    if (parse(this.site.read(POLICY).toString()).governance === undefined) {
      this.site.write(POLICY, text);
      await this.run('policy reload');
      return;
    }
    this.site.write('next.yaml', text);
    await this.propose('policy propose next.yaml --reason CHG-7');
  }

  async changeConfig(edit: Edit): Promise<void> {
    this.site.editConfig(edit);
    await this.run('config reload');
  }

  approver(id: string): object {
    const publicKey = this.site.read(`${id}.pub`).toString().trim();
    return { id, spiffeId: spiffeId(id), keys: [{ method: 'sshsig', publicKey }] };
  }

  async work(): Promise<void> {
    for (const use of this.uses) await this.run(use);
  }

  /** Returns the time on the broker's host. */
  now(): Date {
    return new Date(Date.now() + this.#passedSeconds * 1000);
  }

  /** Moves to a day of the year in one stride, and waits until the broker has caught up. */
  async passUntilDay(day: number): Promise<void> {
    const seconds = Math.round(day * DAY) - this.#passedSeconds;
    expect(seconds, `day ${day} is still ahead`).toBeGreaterThan(0);
    this.#pass(seconds);
    await this.#ready();
    await this.until(() => this.#expectRotationsOnTime());
  }

  /** Waits until `check` stops throwing. Time runs faster meanwhile, to shorten the broker's polls. */
  until<T>(check: () => Promise<T>): Promise<T> {
    const attempt = (): Promise<T> =>
      check().catch((error) => {
        this.#pass(2);
        throw error;
      });
    return vi.waitFor(attempt, { timeout: 240_000, interval: 200 });
  }

  #pass(seconds: number): void {
    this.#passedSeconds += seconds;
    this.broker.clock.pass(seconds);
  }

  #ready(): Promise<void> {
    return eventually(async () => {
      expect(await this.broker.probe('/readyz')).toEqual([200, expect.any(String)]);
      expect(await this.broker.json('tokens list')).toMatchObject([{ state: 'ready' }]);
    });
  }

  async #expectRotationsOnTime(): Promise<void> {
    const versions: { key: string; state: string; createdAt: string }[] = await this.broker.json('keys list');
    const daysSince = (time: string): number => (this.now().getTime() - Date.parse(time)) / (DAY * 1000);
    const isOnTime = ({ state, createdAt }: (typeof versions)[number]): boolean =>
      daysSince(createdAt) < (state === 'active' ? ROTATION_DAYS : HANDOVER_DAYS);
    expect(versions.filter(isOnTime).map(({ key }) => key)).toEqual(expect.arrayContaining(SCHEDULED_KEYS));
  }

  async #approve(id: string): Promise<void> {
    const { code, err } = await this.attempt(`approvals approve ${id} --ssh-key lead --yes --as lead`);
    expect(code, err).toBe(0);
  }

  #firstPolicy(): object {
    const quorum = { approvals: 1, of: 'leads', within: '1h' };
    const rule = (name: string, operations: string[], terms: object): object => ({
      id: `uses-${name}`,
      workloads: [spiffeId('orders')],
      keys: [`orders/${name}`],
      operations,
      ...terms,
    });
    const limits = [{ max: 600, per: '1m', by: 'workload' }];
    const windows = [{ days: 'mon-fri', from: '08:00', to: '18:00', zone: 'UTC', except: ['holidays'] }];
    return {
      approvers: [this.approver('lead')],
      groups: { leads: ['lead'] },
      governance: quorum,
      calendars: { holidays: ['12-25'] },
      keys: [{ id: 'scheduled', keys: SCHEDULED_KEYS, rotation: { every: `${ROTATION_DAYS}d` } }],
      rules: [
        rule('jwt', ['sign-jwt'], { limits }),
        // The baseline thus accepts a rule without limits, as `workload add` writes them.
        rule('data', ['encrypt', 'decrypt'], {}),
        // Nobody uses this rule all year.
        rule('release', ['sign'], { quorum, windows }),
      ],
    };
  }
}
