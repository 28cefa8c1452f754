/** Simulates an on-call operator: a shell that runs runbooks against a real instance with a production file layout. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'vitest';
import { parse } from 'yaml';
import { Guide } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import type { RunningInstance } from '../../fakes/instance/instance.ts';
import { operator, type Status, untilStatus } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const PATIENCE_MS = 40_000;

export class OnCall {
  /** Replaced by every start. */
  instance: RunningInstance;
  /** The shell's working directory, with a file `message` in it. */
  readonly cwd: string;
  readonly #env: Readonly<Record<string, string>>;

  constructor(instance: RunningInstance) {
    this.instance = instance;
    this.cwd = join(dirname(instance.directory), 'shell');
    this.#env = { LASTMILE_INSTANCE: instance.directory };
    mkdirSync(this.cwd);
    writeFileSync(this.file('message'), 'a message');
  }

  file(name: string): string {
    return join(this.cwd, name);
  }

  open(runbook: string): Guide {
    const { directory } = this.instance;
    return new Guide(`docs/runbooks/${runbook}`, {
      cwd: this.cwd,
      env: this.#env,
      fill: { '/etc/lastmile': directory, '/var/lib/lastmile': dataOf(directory), '/mnt/large': this.cwd },
      instead: {
        'systemctl stop lastmile': () => this.instance.end(),
        'systemctl start lastmile': () => this.start(),
      },
    });
  }

  async start(): Promise<void> {
    this.instance = await this.instance.serveAgain();
  }

  /** Puts the settings that a runbook shows under `audit` into lastmile.yaml. */
  async configures(shown: string): Promise<void> {
    const { audit } = parse(shown) as { audit: Record<string, string> };
    await editYaml(this.instance, (yaml) => {
      for (const [name, value] of Object.entries(audit)) yaml.setIn(['audit', name], value);
    });
  }

  /** Runs a command that is not in a runbook, split at spaces. Returns its output. */
  async types(line: string, exitCode = 0): Promise<string> {
    const { code, out, err } = await typeIn(this.cwd, line.split(' '), '', this.#env);
    expect(code, `${line}\n${out}${err}`).toBe(exitCode);
    return out + err;
  }

  /** Signs as the payments workload and returns the output. */
  signs(exitCode = 0): Promise<string> {
    return this.types('sign payments/jwt message --out message.sig --as payments', exitCode);
  }

  async until(isWanted: (status: Status) => boolean): Promise<Status> {
    await using admin = await operator(this.instance);
    return await untilStatus(admin, isWanted, PATIENCE_MS);
  }
}

/** The test's substitute for /var/lib/lastmile. */
export const dataOf = (directory: string): string => join(directory, 'data');

/** Before the first start: moves state and log into `dataOf`, which may be a mount point already. */
export async function moveData(directory: string): Promise<void> {
  const data = dataOf(directory);
  mkdirSync(data, { recursive: true });
  execFileSync('mv', ['state', 'audit', data], { cwd: directory });
  await editYaml({ directory }, (yaml) => {
    yaml.set('state', join(data, 'state'));
    yaml.setIn(['audit', 'directory'], join(data, 'audit'));
  });
}
