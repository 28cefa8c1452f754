/** Follows docs/integrations/dnssec-and-rpki.md against a broker, with the outside programs in a network namespace. Needs root. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { machine, tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFailed, onTestFinished, vi } from 'vitest';
import { pathWithAgent } from '../fakes/agent.ts';
import { type Filling, Guide } from '../fakes/guide.ts';
import { startInstance } from '../fakes/instance.ts';
import { SERVER_ENV } from './debian-tools.ts';
import { must } from './support.ts';

export const eventually = <T>(check: () => T | Promise<T>): Promise<T> =>
  vi.waitFor(check, { timeout: 180_000, interval: 300 });

/** Writes a wrapper for each program to `bin`, which runs it in a namespace that has only a loopback interface. */
async function isolate(bin: string, programs: Readonly<Record<string, string>>): Promise<void> {
  const holder = spawn('unshare', ['--net', 'sh', '-c', 'ip link set lo up && echo up && exec cat']);
  const ended = once(holder, 'close');
  onTestFinished(async () => {
    holder.stdin.end();
    await ended;
  });
  await Promise.race([
    once(holder.stdout, 'data'),
    ended.then(() => Promise.reject(new Error('cannot create a network namespace'))),
  ]);
  mkdirSync(bin);
  const enter = `LD_LIBRARY_PATH='${SERVER_ENV.LD_LIBRARY_PATH}' exec nsenter --net=/proc/${holder.pid}/ns/net`;
  for (const [name, path] of Object.entries(programs))
    writeFileSync(join(bin, name), `#!/bin/sh\n${enter} '${path}' "$@"\n`, { mode: 0o755 });
}

export async function openSignerGuide(
  programs: Readonly<Record<string, string>>,
  variables: Filling = {},
  fill: Filling = {},
) {
  const cwd = mkdtempSync(join(tmpdir(), 'lastmile-signer-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const instance = await startInstance();
  onTestFinished(async () => void (await instance.stop()));
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  await isolate(join(cwd, 'bin'), programs);
  writeFileSync(join(cwd, 'agent.yaml'), 'timeout: 60s\n');
  const env = {
    PATH: pathWithAgent(join(cwd, 'bin')),
    HOME: cwd,
    PKCS11_MODULE_PATH: `/usr/lib/${machine()}-linux-gnu/pkcs11/p11-kit-client.so`,
    LASTMILE_AGENT_CONFIG: join(cwd, 'agent.yaml'),
    ...variables,
  };

  let log = '';
  let command = '';
  let stop = async (): Promise<unknown> => undefined;
  const start = (): void => {
    const child = spawn('sh', ['-c', `exec ${command}`], { cwd, env });
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (log += chunk));
    const closed = once(child, 'close');
    stop = () => {
      child.kill();
      return closed;
    };
  };
  onTestFinished(async () => void (await stop()));
  onTestFailed(() => void process.stderr.write(log.slice(-6000)));

  const guide = new Guide('docs/integrations/dnssec-and-rpki.md', {
    cwd,
    env,
    fill: { x86_64: machine(), ...fill },
    instead: {
      'lastmile-agent exec --as billing --key-pool': (typed) => {
        command = typed;
        start();
      },
    },
  });
  const shell = (script: string): Promise<string> => must('sh', ['-ec', script], { cwd, env });
  return {
    guide,
    cwd,
    shell,
    /** The output of the signer and its agent. */
    log: () => log,
    /** The pool keys that the agent has logged as claimed or released. */
    keys: (event: 'claimed' | 'released') =>
      [...log.matchAll(new RegExp(`pkcs11: ${event} (\\S+)`, 'g'))].map(([, key]) => key),
    /** Restarts the signer and its agent. */
    async restart(): Promise<void> {
      await stop();
      start();
    },
    async allowClaims(): Promise<void> {
      const policy = join(instance.directory, 'policy.yaml');
      const rule = guide.take('Allow claims');
      writeFileSync(policy, readFileSync(policy, 'utf8').replace(/^rules:\n/m, `$&${rule}\n`));
      await guide.run('lastmile policy reload');
    },
  };
}
