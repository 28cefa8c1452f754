/** Plays a seeded history of a shop, and records what it did. It imports none of the code that answers questions. */

import { readFileSync, writeFileSync } from 'node:fs';
import { expect } from 'vitest';
import { type At, workload as connect, fingerprint } from '../../../fakes/instance/instance-clients.ts';
import { signedData, signerInfo, zip } from '../../../fakes/releases/signed-files.ts';
import { randomFrom } from '../../../fakes/runner/seed.ts';
import { APPROVERS, Deployment, eventually, human, workload } from './deployment.ts';

export const JWT = 'shop/jwt';
export const CARDS = 'shop/cards';
export const EXPORTS = 'shop/exports';
export const INVOICES = 'shop/invoices';
export const CODE = 'release/code';
export const IDLE = 'shop/idle';
const CANARY = 'shop/master';
const QUORUM = { approvals: 2, of: 'security', within: '1h' };
export const LEAVER = 'dee';

/** A request that the broker served. */
interface Use {
  /** The client profile: a workload's short name, or `thief`. */
  readonly by: string;
  readonly key: string;
  readonly operation: string;
}

export class History {
  readonly deployment = new Deployment();
  readonly uses: Use[] = [];
  /** The approvers are empty for the release from before the quorum. */
  readonly releases: { file: string; approvers: string[] }[] = [];
  readonly rows: { file: string; openedBy: string[] }[] = [];
  readonly limits: { perDay: number; perYear: number };
  destroyers: string[] = [];
  stolenCredential = '';
  readonly #random: () => number;

  constructor(seed: number) {
    this.#random = randomFrom(seed);
    this.limits = { perDay: this.#between(2, 4), perYear: this.#between(2, 4) };
  }

  async play(brokers: number): Promise<void> {
    await this.deployment.start(brokers, (policy) => this.#firstPolicy(policy));
    await this.#createKeys();
    await this.#work();
    await this.#useUpLimits();
    await this.#release();
    await this.#destroy();
    await this.#sealRows();
    await this.#steal();
    await this.#changeAccess();
  }

  count(isWanted: (use: Use) => boolean): number {
    return this.uses.filter(isWanted).length;
  }

  #firstPolicy(policy): void {
    const rule = (id: string, name: string, key: string, operations: string[], more = {}) => ({
      ...{ id, workloads: [workload(name)], keys: [key], operations },
      ...more,
    });
    const perDay = { max: this.limits.perDay, per: '1d', by: 'key' };
    const perYear = { max: this.limits.perYear, per: 'year', zone: 'UTC', by: 'key' };
    policy.rules = [
      rule('checkout-signs', 'checkout', JWT, ['sign']),
      rule('checkout-invoices', 'checkout', INVOICES, ['sign']),
      rule('checkout-cards', 'checkout', CARDS, ['generate-data-key', 'encrypt', 'decrypt']),
      rule('support-cards', 'support', CARDS, ['decrypt']),
      rule('legacy-signs', 'legacy', JWT, ['sign']),
      rule('batch-exports', 'batch', EXPORTS, ['sign'], { limits: [perDay] }),
      rule('batch-invoices', 'batch', INVOICES, ['sign'], { limits: [perYear] }),
      rule('release', 'release', CODE, ['sign']),
    ];
    policy.keys = [
      { id: 'decoys', keys: [CANARY], canary: true },
      { id: 'short-lived', keys: ['shop/old'], destroyAfter: '1s' },
    ];
    policy.lifecycle = [
      { id: 'keep-keys', methods: ['Admin.DestroyKeyVersion'], keys: [CODE, 'shop/old'], quorum: QUORUM },
    ];
    policy.roles.push(
      { id: 'operators', members: [human('olga')], allow: { methods: ['Admin.*', 'Audit.*'] } },
      { id: 'helpdesk', members: [human('gus')], allow: { methods: ['Admin.GetStatus'] } },
    );
  }

  async #createKeys(): Promise<void> {
    const create = (options: string) => (key: string) =>
      this.deployment.run('olga', `keys create ${key} ${options}`);
    await Promise.all([
      ...[JWT, EXPORTS, INVOICES, CODE, IDLE].map(create('--purpose sign --algorithm ES256')),
      ...[CARDS, 'shop/old'].map(create('--purpose encrypt --algorithm A256GCM')),
    ]);
    writeFileSync(this.deployment.path('message'), 'a message');
  }

  async #work(): Promise<void> {
    await this.#repeat(5, 9, () => this.#sign('checkout', JWT));
    await this.#repeat(2, 4, () => this.#sign('checkout', INVOICES));
    await this.#repeat(1, 3, () => this.#sign('legacy', JWT));
  }

  async #useUpLimits(): Promise<void> {
    const at = this.#member();
    for (const [key, max] of [
      [EXPORTS, this.limits.perDay],
      [INVOICES, this.limits.perYear],
    ] as const) {
      await this.#repeat(max, max, () => this.#sign('batch', key, at));
      const { err } = await this.deployment.attempt('batch', `sign ${key} message`, { at });
      expect(err).toContain('RATE_LIMITED');
    }
  }

  async #release(): Promise<void> {
    const { deployment } = this;
    writeFileSync(deployment.path('early.bin'), this.#bytes(300));
    await this.#sign('release', CODE, this.#member(), 'early.bin');
    this.releases.push({ file: 'early.bin', approvers: [] });
    await deployment.changePolicy('olga', 'CHG-1', ({ rules }) => {
      rules.find(({ id }) => id === 'release').quorum = { ...QUORUM, blind: true };
    });
    const signApproved = async (file: string, size: number, approvers: string[]) => {
      writeFileSync(deployment.path(file), this.#bytes(size));
      await this.#approved('release', `sign ${CODE} ${file} --der --out ${file}.sig`, approvers);
      this.uses.push({ by: 'release', key: CODE, operation: 'sign' });
      this.releases.push({ file, approvers });
    };
    const jarApprovers = this.#twoApprovers();
    await signApproved('small.bin', 200, [this.#pick(APPROVERS.slice(0, -1)), LEAVER]);
    await signApproved('large.bin', 6_000_000, jarApprovers);
    const block = signedData([signerInfo(readFileSync(deployment.path('large.bin.sig')))]);
    const members = {
      'META-INF/A.SF': Buffer.of(0),
      'META-INF/A.EC': block,
      'app.bin': this.#bytes(5_500_000),
    };
    writeFileSync(deployment.path('large.jar'), zip(members, 'store'));
    writeFileSync(deployment.path('unsigned.bin'), this.#bytes(5_500_000));
    this.releases.push({ file: 'large.jar', approvers: jarApprovers });
  }

  async #destroy(): Promise<void> {
    await this.deployment.run('olga', 'keys deactivate shop/old@1 --reason unused');
    this.destroyers = this.#twoApprovers();
    await this.#approved('olga', 'keys destroy shop/old@1 --reason CHG-77', this.destroyers);
  }

  async #sealRows(): Promise<void> {
    for (const [i, readers] of [['support'], ['support', 'thief'], []].entries()) {
      const file = `row-${i}.sealed`;
      const client = await connect(this.#member(), 'checkout' as 'payments', { deadlineMs: 60_000 });
      const { ciphertext } = await client
        .seal({ key: CARDS, plaintext: `card ${i}` })
        .finally(() => client.close());
      this.uses.push({ by: 'checkout', key: CARDS, operation: 'generate-data-key' });
      writeFileSync(this.deployment.path(file), ciphertext);
      for (const by of readers) {
        await this.deployment.run(by, `decrypt ${CARDS} ${file}`, this.#member());
        this.uses.push({ by, key: CARDS, operation: 'decrypt' });
      }
      this.rows.push({ file, openedBy: readers });
    }
  }

  /** The thief never uses the invoices' key, and the workload goes on working. */
  async #steal(): Promise<void> {
    const { deployment } = this;
    await this.#repeat(2, 4, () => this.#sign('thief', JWT));
    const at = this.#member();
    await deployment.attempt('thief', `sign ${CANARY} message --algorithm ES256`, { at });
    await this.#sign('checkout', JWT);
    const id = await eventually(async () => {
      const { findings } = JSON.parse((await deployment.attempt('olga', 'findings list --json', { at })).out);
      return findings.find(({ signal }) => signal === 'canary').id;
    });
    await deployment.run('olga', `findings acknowledge ${id} --misuse --reason INC-12`, at);
    this.stolenCredential = fingerprint(at, 'thief');
  }

  async #changeAccess(): Promise<void> {
    const { deployment } = this;
    await deployment.run('olga', `freeze workload ${workload('legacy')} --reason 'retired, CHG-3'`);
    await deployment.changePolicy('olga', 'CHG-2', ({ roles, rules }) => {
      roles.find(({ id }) => id === 'helpdesk').allow.methods = ['Admin.*'];
      rules.find(({ id }) => id === 'support-cards').operations.push('encrypt');
    });
    const removal = await deployment.run(
      'operator',
      `client remove ${LEAVER} --reason 'left the company' --json`,
    );
    if (deployment.members.length === 1) return;
    const { policyHash } = JSON.parse(removal).proposal;
    await deployment.run(
      'operator',
      `policy activate --hash ${policyHash} --reason 'left the company' --at-once`,
    );
    await deployment.untilPolicy((text) => expect(text).not.toContain(human(LEAVER)));
  }

  async #sign(by: string, key: string, at = this.#member(), file = 'message'): Promise<void> {
    await this.deployment.run(by, `sign ${key} ${file} --encoding hex`, at);
    this.uses.push({ by, key, operation: 'sign' });
  }

  async #approved(as: string, line: string, approvers: readonly string[]): Promise<void> {
    const at = this.#member();
    const { printed } = await this.deployment.attempt(as, line, { at });
    const [id] = /\b[0-9a-f]{32}\b/.exec(printed) ?? [];
    if (id === undefined) throw new Error(`lastmile ${line} opened no approval request:\n${printed}`);
    for (const name of approvers) {
      await this.deployment.run(name, `approvals approve ${id} --jws-key approvers/${name}.pem --yes`, at);
    }
    await this.deployment.run(as, line, at);
  }

  async #repeat(least: number, most: number, act: () => Promise<void>): Promise<void> {
    for (let left = this.#between(least, most); left > 0; left--) await act();
  }

  #twoApprovers(): string[] {
    const staying = APPROVERS.filter((name) => name !== LEAVER);
    const absent = this.#pick(staying);
    return staying.filter((name) => name !== absent);
  }

  #member(): At {
    return this.#pick(this.deployment.members);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#between(0, choices.length - 1)];
  }

  #between(least: number, most: number): number {
    return least + Math.floor(this.#random() * (most - least + 1));
  }

  #bytes(size: number): Buffer {
    return Buffer.alloc(size, `${this.#random()}\n`);
  }
}
