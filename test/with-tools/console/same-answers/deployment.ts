/** Starts one broker or a cluster with the same people and policy, and types commands at its members. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, vi } from 'vitest';
import { parse, stringify } from 'yaml';
import { startCluster } from '../../../fakes/cluster/cluster.ts';
import { runCommand } from '../../../fakes/commands/run-command.ts';
import { words } from '../../../fakes/commands/shell-words.ts';
import { startInstance } from '../../../fakes/instance/instance.ts';
import { type At, readProfile } from '../../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../../fakes/instance/instance-people.ts';

export const APPROVERS = ['ann', 'bob', 'cyd', 'dee'];
export const WORKLOADS = ['checkout', 'support', 'batch', 'legacy', 'release'];
export const human = (name: string) => `spiffe://example.org/human/${name}`;
export const workload = (name: string) => `spiffe://example.org/ns/shop/sa/${name}`;

/** Retries until `attempt` passes. Unlike `expect.poll`, it also works in a hook. */
export const eventually = <T>(attempt: () => Promise<T>) =>
  vi.waitFor(attempt, { timeout: 60_000, interval: 200 });

export class Deployment implements AsyncDisposable {
  readonly members: At[] = [];
  readonly #opened = new AsyncDisposableStack();

  async start(brokers: number, editPolicy: (policy) => void): Promise<void> {
    const prepare = (directory: string) => this.#prepare(directory, editPolicy);
    if (brokers === 1) {
      const instance = await startInstance({ prepare });
      this.#opened.defer(async () => void (await instance.stop()));
      this.members.push(instance);
      return;
    }
    this.members.push(...this.#opened.use(await startCluster({ brokers, prepare, isDirect: true })).brokers);
    const controls = this.members.map((member) => readProfile(member, 'auditor').control);
    for (const name of ['auditor', 'operator'] as const) {
      const profile = { ...readProfile(this.members[0], name), controls };
      writeFileSync(this.path(`client/${name}.json`), JSON.stringify(profile));
    }
  }

  /** Commands read and write their files in the first member's directory. */
  path(file: string): string {
    return join(this.members[0].directory, file);
  }

  /** Runs a command that may fail. */
  attempt(as: string, line: string, { at = this.members[0], isTTY = false } = {}) {
    const options = ['--instance', at.directory, '--as', as, '--timeout', '60'];
    return runCommand([...words(line), ...options], { cwd: this.path(''), isTTY });
  }

  async run(as: string, line: string, at?: At): Promise<string> {
    const { code, out, printed } = await this.attempt(as, line, { at });
    if (code !== 0) throw new Error(`lastmile ${line} --as ${as} ended with ${code}:\n${printed}`);
    return out;
  }

  /** Keeps the two texts as `NAME-before.yaml` and `NAME.yaml`. */
  async changePolicy(as: string, name: string, edit: (policy) => void): Promise<void> {
    await this.run('auditor', `policy show --out ${name}-before.yaml`);
    const policy = parse(readFileSync(this.path(`${name}-before.yaml`), 'utf8'));
    edit(policy);
    const text = stringify(policy, { aliasDuplicateObjects: false });
    writeFileSync(this.path(`${name}.yaml`), text);
    await this.run(as, `policy apply ${name}.yaml --reason ${name} ${this.members[1] ? '--at-once' : ''}`);
    await this.untilPolicy((active) => expect(active).toBe(text));
  }

  /** Waits until `check` accepts the policy of each member. */
  async untilPolicy(check: (text: string) => void): Promise<void> {
    for (const at of this.members)
      await eventually(async () => check(await this.run('olga', 'policy show', at)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#opened.disposeAsync();
  }

  async #prepare(directory: string, editPolicy: (policy) => void): Promise<void> {
    const file = join(directory, 'policy.yaml');
    const { version, roles } = parse(readFileSync(file, 'utf8'));
    const policy = { version, roles, approvers: [], groups: { security: APPROVERS } };
    for (const name of APPROVERS) policy.approvers.push(...parse((await makePerson(directory, name)).block));
    for (const name of ['olga', 'gus']) await makePerson(directory, name);
    for (const name of WORKLOADS) await makePerson(directory, name, workload(name));
    // A second certificate and key of the same workload.
    await makePerson(directory, 'thief', workload('checkout'));
    editPolicy(policy);
    writeFileSync(file, stringify(policy, { aliasDuplicateObjects: false }));
  }
}
