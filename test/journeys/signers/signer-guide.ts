/** Follows docs/integrations/dnssec-and-rpki.md at a site, with the outside programs in a network namespace. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { machine } from 'node:os';
import { delimiter, join } from 'node:path';
import { expect, onTestFailed, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { SERVER_ENV } from '../../counterparts/debian-tools.ts';
import type { Filling } from '../../fakes/commands/guide.ts';
import { Site, spiffeId } from '../harness/site.ts';
import { softHsmToken } from '../harness/tokens.ts';

export type SignerGuide = Awaited<ReturnType<typeof openSignerGuide>>;

/** Starts one production broker for the current test. `billing` may sign with `billing/*`. */
export async function startSite(): Promise<Site> {
  const site = await Site.create();
  onTestFinished(() => site.remove());
  await site.init(softHsmToken(site, 'hsm', 0));
  await site.addWorkload('billing', ['sign']);
  await site.start();
  await site.run(site.printedStep('keys create'));
  return site;
}

/** Writes a wrapper for each program to `bin`, which runs it in a namespace that has only a loopback interface. */
async function isolate(bin: string, programs: Readonly<Record<string, string>>): Promise<void> {
  const missing = Object.values(programs).filter((path) => !existsSync(path));
  expect(missing, 'run bash deploy/bootstrap.sh --all --tools').toEqual([]);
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
  site: Site,
  programs: Readonly<Record<string, string>>,
  fill: Filling = {},
) {
  const { directory: cwd, env } = site;
  await isolate(site.path('bin'), programs);
  Object.assign(env, {
    PATH: [site.path('bin'), env['PATH']].join(delimiter),
    PKCS11_MODULE_PATH: `/usr/lib/${machine()}-linux-gnu/pkcs11/p11-kit-client.so`,
    LASTMILE_AGENT_CONFIG: site.write('agent.yaml', 'timeout: 60s\n'),
  });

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

  const guide = site.guide('docs/integrations/dnssec-and-rpki.md', {
    fill: { x86_64: machine(), 'spiffe://example.org/ns/billing/sa/invoices': spiffeId('billing'), ...fill },
    instead: {
      'lastmile-agent exec --as billing --key-pool': (typed) => {
        command = typed;
        start();
      },
    },
  });
  return {
    guide,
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
    /** Adds the guide's rule to each broker's policy file. */
    allowClaims(...brokers: Site[]): void {
      const rules = parse(guide.take('Allow claims'));
      for (const broker of brokers) {
        broker.editPolicy((policy) => {
          policy.rules = [...(policy.rules ?? []), ...rules];
        });
      }
    },
  };
}
