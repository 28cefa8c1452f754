/** A broker whose token `a` counts its calls, and an operator who changes that token's PIN with `--new-pin-file`. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { typeTokens } from '../../../fakes/instance/changing-tokens.ts';
import { MAIN, type RunningInstance, startInstance } from '../../../fakes/instance/instance.ts';
import { operator, status, tokenOf } from '../../../fakes/instance/instance-clients.ts';
import { MODULE } from '../../../fakes/instance/instance-tokens.ts';
import { editYaml } from '../../../fakes/instance-config.ts';
import { acceptedPins } from '../../../fakes/modules/accepted-pins.ts';
import { FaultyCryptoki } from '../../../fakes/modules/faulty-cryptoki.ts';
import { readIfThere } from '../../broker/harness.ts';

export class PinHost {
  readonly module = new FaultyCryptoki(MODULE);
  instance!: RunningInstance;
  /** The PIN that token `a` had when `offer` was last called, and the one that it offered. */
  old = '';
  next = '';
  #offers = 0;

  async start(prepare?: (directory: string) => Promise<void>): Promise<void> {
    this.instance = await startInstance({
      fixedPorts: true,
      prepare: async (directory) => {
        await editYaml({ directory }, (yaml) => {
          yaml.setIn(['tokens', 0, 'module'], this.module.module);
          for (const [name, value] of Object.entries(this.module.environment))
            yaml.setIn(['tokens', 0, 'environment', name], value);
        });
        await prepare?.(directory);
      },
    });
  }

  async stop(): Promise<void> {
    await this.instance.stop();
    this.module.remove();
  }

  path(name: string): string {
    return resolve(this.instance.directory, name);
  }

  /** Writes a new PIN to the operator's file. */
  offer(pin = `secret-${++this.#offers}`): void {
    this.old = readFileSync(this.path('secrets/token-a.pin'), 'utf8').trim();
    this.next = pin;
    writeFileSync(this.path('../new.pin'), `${pin}\n`, { mode: 0o600 });
  }

  change(more = '--others-hold', file = '../new.pin') {
    return typeTokens(this.instance.directory, `change-pin a --new-pin-file ${file} ${more}`.trim());
  }

  /** Starts the command as a process. With `stopAt`, see stop-at.ts. */
  spawn(stopAt?: string, more = '') {
    const { directory } = this.instance;
    const preload = stopAt === undefined ? [] : ['--import', join(import.meta.dirname, 'stop-at.ts')];
    const words =
      `tokens change-pin a --new-pin-file new.pin --others-hold --reason test --timeout 60 ${more}`.trim();
    const child = spawn(
      process.execPath,
      [...preload, MAIN, ...words.split(' '), '--instance', directory, '--as', 'operator'],
      {
        cwd: dirname(directory),
        env: { ...process.env, STOP_AT: stopAt },
        stdio: ['ignore', 'ignore', 'pipe'],
      },
    );
    onTestFinished(() => void child.kill('SIGKILL'));
    let printed = '';
    child.stderr.on('data', (chunk) => {
      printed += chunk;
    });
    const ended = once(child, 'close');
    const hasStopped = () => /\) T /.test(readFileSync(`/proc/${child.pid}/stat`, 'utf8'));
    const stopped = () =>
      expect.poll(() => (child.exitCode === null ? hasStopped() : printed), { timeout: 60_000 }).toBe(true);
    return { child, ended, stopped };
  }

  /** True for the workers of token `a`, including the one that changes the PIN. */
  hasLoadedModule(pid: number): boolean {
    return readIfThere(`/proc/${pid}/maps`)?.includes(this.module.module) === true;
  }

  /** Which of the old and the new PIN the token accepts. */
  accepted(): string[] {
    const [, directory] = /tokendir = (.*)/.exec(readFileSync(this.path('tokens/a/softhsm2.conf'), 'utf8'))!;
    return acceptedPins(resolve(this.path('tokens/a'), directory!), [this.old, this.next]);
  }

  /** The PINs in the files that lastmile.yaml names for token `a`. */
  configuredPins(): string[] {
    const [{ pin, next_pin }] = parse(readFileSync(this.path('lastmile.yaml'), 'utf8')).tokens;
    return [pin, next_pin].flatMap((one) => (one ? readFileSync(this.path(one.file), 'utf8').trim() : []));
  }

  /** What a finished change leaves as it was. */
  surroundings() {
    const { mode, uid, gid } = statSync(this.path('secrets/token-a.pin'));
    return {
      config: readFileSync(this.path('lastmile.yaml'), 'utf8'),
      secrets: readdirSync(this.path('secrets')),
      locks: readdirSync(this.path('.')).filter((name) => name.endsWith('.lock')),
      access: [mode, uid, gid],
    };
  }

  async status() {
    await using admin = await operator(this.instance);
    const now = await status(admin);
    return {
      token: tokenOf(now, 'a'),
      pinAlarms: now.alarms.map(({ id }) => id).filter((id) => /^pin-|^configuration-/.test(id)),
    };
  }

  async expectChanged(before: ReturnType<PinHost['surroundings']>): Promise<void> {
    expect([this.accepted(), this.configuredPins()]).toEqual([[this.next], [this.next]]);
    expect(this.surroundings()).toEqual(before);
    await expect
      .poll(() => this.status(), { timeout: 60_000 })
      .toMatchObject({ token: { state: 'ready' }, pinAlarms: [] });
  }
}
