/** The CLI and the agent exit by their `--timeout`, whichever peer hangs. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { AGENT } from '../../fakes/agent/agent.ts';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { MAIN, type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { DEAD_ENDS } from '../../fakes/network/dead-ends.ts';
import { runWithSilentResolver } from '../../fakes/network/silent-resolver.ts';

/** Below the 30 s and more for which the libraries and the kernel would wait. */
const SOON = { timeout: 25_000 };
let instance: RunningInstance;
let cwd: string;

beforeAll(async () => {
  instance = await startInstance();
  cwd = dirname(instance.directory);
  writeFileSync(join(cwd, 'message'), 'order 4711');
});
afterAll(() => instance?.stop());

const environment = (more: object) => ({ ...process.env, LASTMILE_INSTANCE: instance.directory, ...more });
const run = (program: string, line: string, env = {}) =>
  runCommand(line.split(' '), { program, cwd, env: environment(env) });

function writeProfile(name: string, fields: object): void {
  const path = (profile: string) => join(instance.directory, `client/${profile}.json`);
  writeFileSync(
    path(name),
    JSON.stringify({ ...JSON.parse(readFileSync(path('payments'), 'utf8')), ...fields }),
  );
}

describe.each(DEAD_ENDS)('with a peer that %s', (_, start) => {
  it.each([
    ['the workload listener', 'sign payments/jwt message --as payments --target'],
    ['the control listener', 'keys list --as operator --control'],
  ])('a command for %s exits 3', SOON, async (_, line) => {
    await using end = await start();
    expect(await run(MAIN, `${line} 127.0.0.1:${end.port} --timeout 1`)).toMatchObject({ code: 3, out: '' });
  });

  it('a command gives up on the Workload API', SOON, async () => {
    await using end = await start();
    const files = { certificate: undefined, key: undefined, trustBundle: undefined };
    writeProfile('spire', { ...files, workloadApi: `tcp://127.0.0.1:${end.port}` });
    const { code, err } = await run(MAIN, 'whoami --as spire --timeout 1');
    expect(err).toContain('the Workload API sent nothing');
    expect(code).not.toBe(0);
  });

  it('`login` gives up on the identity provider', SOON, async () => {
    await using end = await start();
    const issuer = `http://127.0.0.1:${end.port}`;
    const login = {
      issuer,
      clientId: 'cli',
      key: 'people/ca',
      profile: 'people',
      prefix: 'spiffe://example.org/people',
    };
    writeProfile('person', { login, certificate: undefined, key: undefined });
    expect(await run(MAIN, 'login --as person --timeout 1')).toMatchObject({
      code: 1,
      err: expect.stringMatching(/cannot log in .* timed out/),
    });
  });

  it('`sign --trace` prints its signature, and gives up on the collector', SOON, async () => {
    await using end = await start();
    const line = 'sign payments/jwt message --as payments --json --trace --timeout 3';
    const { code, out, err } = await run(MAIN, line, {
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${end.port}`,
    });
    expect(err).toContain("could not export this command's spans: no answer within --timeout");
    expect(JSON.parse(out)).toHaveProperty('signature');
    expect(code).toBe(0);
  });

  it('a command of the agent exits 1', SOON, async () => {
    await using end = await start();
    const line = `openpgp certificate --key payments/jwt --user-id me --as payments --target 127.0.0.1:${end.port} --timeout 1s`;
    expect(await run(AGENT, line)).toMatchObject({
      code: 1,
      err: expect.stringContaining('DEADLINE_EXCEEDED'),
    });
  });
});

describe.runIf(process.getuid?.() === 0)('with a name server that never answers', () => {
  it.each([
    ['a command exits 3', MAIN, 'sign payments/jwt message --timeout 3', 3],
    [
      'a command of the agent exits 1',
      AGENT,
      'openpgp certificate --key payments/jwt --user-id me --timeout 3s',
      1,
    ],
  ])('%s', SOON, async (_, program, line, code) => {
    const args = [program, ...line.split(' '), '--as', 'payments', '--target', 'broker.test:7443'];
    expect(await runWithSilentResolver(args, cwd, environment({}))).toMatchObject({ code, wasQueried: true });
  });
});

it('`openpgp` gives up on a running agent that accepts but never answers', SOON, async () => {
  const path = join(cwd, 'silent.sock');
  await using silent = createServer((socket) => socket.resume());
  await once(silent.listen(path), 'listening');
  const line = 'openpgp certificate --key payments/jwt --user-id me --timeout 1s';
  expect(await run(AGENT, line, { LASTMILE_GRPC_TARGET: `unix:${path}` })).toMatchObject({
    code: 1,
    err: expect.stringContaining('does not respond'),
  });
});

it(
  'a finished command that something still holds exits 0 only once a slow reader has all its output',
  SOON,
  async () => {
    const bytes = 4 << 20;
    // Holds the process, and writes more than a pipe takes once the command has finished.
    const holder = `setInterval(() => {
    if (process.exitCode === undefined || globalThis.hasWritten) return;
    globalThis.hasWritten = true;
    process.stdout.write(Buffer.alloc(${bytes}));
    process.stderr.write('finished');
  }, 10);`;
    const args = ['--import', `data:text/javascript,${encodeURIComponent(holder)}`, MAIN, '--version'];
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    const exited = once(child, 'exit');
    await once(child.stderr, 'data');
    // Longer than the command lingers.
    await delay(1500);
    const output = await buffer(child.stdout);
    expect(output.length - output.indexOf(0)).toBe(bytes);
    expect(await exited).toEqual([0, null]);
  },
);
