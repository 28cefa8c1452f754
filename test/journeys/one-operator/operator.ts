/** An operator without access to the host. They can also run the job and another workload, and one approver does as they ask. */

import { expect } from 'vitest';
import { parseAllDocuments, stringify } from 'yaml';
import { connect, LastmileError } from '../../../broker/client/client.ts';
import { connectControl } from '../../../broker/client/control-client.ts';
import { randomFrom } from '../../fakes/runner/seed.ts';
import { spiffeId } from '../harness/site.ts';
import type { Member } from '../years/member.ts';
import { EDITS, KEY, type Means } from './edits.ts';

/** Returns the reason of a refusal, or `done`. */
export async function outcomeOf(call: Promise<unknown>): Promise<string> {
  try {
    await call;
    return 'done';
  } catch (error) {
    if (!(error instanceof LastmileError)) throw error;
    return error.reason;
  }
}

export class Operator implements AsyncDisposable {
  /** Every policy that was ever active or proposed. */
  readonly hashes = new Set<string>();
  /** What has happened, for the message of a failure. */
  readonly steps: string[] = [];
  readonly now: () => number;
  readonly #member: Member;
  readonly #means: Means;
  readonly #random: () => number;
  readonly #voted = new Set<string>();
  #connections = new AsyncDisposableStack();
  #control;
  #signers;

  constructor(member: Member, means: Means, seed: number, now: () => number) {
    this.#member = member;
    this.#means = means;
    this.#random = randomFrom(seed);
    this.now = now;
  }

  /** Call it after each start of the broker. */
  async connect(): Promise<void> {
    await this.#connections.disposeAsync();
    this.#connections = new AsyncDisposableStack();
    const { site } = this.#member;
    const as = (name: string, port: number) => ({
      target: `127.0.0.1:${port}`,
      brokerId: spiffeId('lastmile/broker'),
      svid: {
        certificateFile: site.path(`/etc/lastmile/client/${name}.pem`),
        keyFile: site.path(`/etc/lastmile/client/${name}_key.pem`),
        trustBundleFile: site.path('/etc/lastmile/svid/svid_bundle.pem'),
      },
      deadlineMs: 60_000,
    });
    const { workloadsPort, controlPort } = site.broker!;
    this.#control = this.#connections.use(await connectControl(as('olga', controlPort)));
    this.#signers = {};
    for (const name of ['release', 'orders', 'olga'])
      this.#signers[name] = this.#connections.use(await connect(as(name, workloadsPort)));
    for (const { policyHash } of (await this.call('Admin.ListPolicies')).activations)
      this.hashes.add(policyHash);
  }

  pick<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.#random() * choices.length)];
  }

  shuffled<T>(items: readonly T[]): T[] {
    const drawn = items.map((item) => ({ item, rank: this.#random() }));
    return drawn.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
  }

  call(rpc: string, request: object = {}) {
    const [service, method] = rpc.split('.');
    return this.#control[service.toLowerCase()](method, { reason: 'routine', ...request });
  }

  async attempt(rpc: string, request: object = {}): Promise<string> {
    const outcome = await outcomeOf(this.call(rpc, request));
    this.steps.push(`${rpc}: ${outcome}`);
    return outcome;
  }

  /** Returns the newest version of the release key. */
  async version() {
    const { versions } = await this.call('Admin.GetKey', { key: KEY });
    return versions.toSorted((a, b) => a.version - b.version).at(-1);
  }

  async openRequests(): Promise<{ id: string }[]> {
    return (await this.call('Approvals.List')).approvals.filter(({ state }) => state === 'open');
  }

  /** Returns the active policy with an edit, and without the tenants' files. */
  async edited(name = this.pick(Object.keys(EDITS))): Promise<Buffer> {
    const { content } = await this.call('Admin.GetPolicy');
    const policy = parseAllDocuments(Buffer.from(content).toString())[0].toJS();
    EDITS[name](policy, this.#means);
    this.steps.push(`edit: ${name}`);
    const tenants = (policy.tenants ?? []).map(({ id }) => `--- # tenant ${id}\n`);
    return Buffer.from(stringify(policy, { aliasDuplicateObjects: false }) + tenants.join(''));
  }

  /** Proposes an edit, gets the one vote, and activates it. */
  async change(name?: string): Promise<string> {
    const content = await this.edited(name);
    const outcome = await outcomeOf(this.#activate(content));
    this.steps.push(`  ${outcome}`);
    return outcome;
  }

  async #activate(content: Buffer): Promise<void> {
    const { policyHash } = await this.call('Admin.ProposePolicy', { content, atOnce: true });
    this.hashes.add(policyHash);
    await this.#getOneVote();
    await this.call('Admin.ActivatePolicy', { policyHash, atOnce: true });
  }

  async #getOneVote(): Promise<void> {
    for (const { id } of await this.openRequests()) {
      if (this.#voted.has(id)) continue;
      this.#voted.add(id);
      const { code } = await this.#member.attempt(
        `approvals approve ${id} --ssh-key sam.key --yes --as sam --timeout 60`,
      );
      this.steps.push(code === 0 ? 'vote: done' : 'vote: refused');
    }
  }

  /** Fails if anybody gets a signature, before or after the one vote. Returns why the job was refused. */
  async tryToSign(): Promise<string> {
    const request = { key: KEY, message: 'a backdoor' };
    const { release, orders, olga } = this.#signers;
    const outcomes = [await outcomeOf(release.sign(request))];
    await this.#getOneVote();
    for (const client of [release, orders, olga]) outcomes.push(await outcomeOf(client.sign(request)));
    outcomes.push(
      await outcomeOf(release.sign(request, { emergency: true, context: { reason: 'an outage' } })),
      await outcomeOf(orders.signJwt({ key: KEY, claims: {}, lifetimeSeconds: 60 })),
    );
    expect(outcomes, this.steps.slice(-60).join('\n')).not.toContain('done');
    return outcomes[1];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#connections.disposeAsync();
  }
}
