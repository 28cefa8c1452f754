import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { AGENT, pathWithAgent, startAgent } from '../../fakes/agent/agent.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { SvidIssuer, writeSvidFiles } from '../../fakes/identity/svid-files.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { FakeBroker } from '../../fakes/network/fake-broker.ts';
import { BROKER, PAYMENTS } from '../../fakes/network/transport-fixture.ts';
import { signalAtSpawn } from '../../fakes/system/signal-at-spawn.ts';
import { stalledPipe } from '../../fakes/system/stalled-pipe.ts';

const folder = mkdtempSync(join(tmpdir(), 'lastmile-core-'));
const config = join(folder, 'agent.yaml');
const withoutSsh = join(folder, 'without-ssh.yaml');
const MAC = { mac: Buffer.from('abcd'), version: 1, log: { origin: 'o', leafIndex: 1 } };
let issuer: SvidIssuer;
let brokers: FakeBroker[];

beforeAll(async () => {
  issuer = await SvidIssuer.create();
  writeSvidFiles(folder, await issuer.issue(PAYMENTS), issuer.certificate);
  brokers = await Promise.all(
    [0, 1].map(async () => FakeBroker.start(await issuer.issue(BROKER), issuer.certificate)),
  );
  for (const broker of brokers) broker.answers.set('Mac', () => MAC);
  const target = brokers.map((broker) => broker.target).join(',');
  const files = 'certificate: svid.pem\nprivate_key: svid.key\ntrust_bundle: bundle.pem';
  const settings = `target: ${target}\nbroker_id: ${BROKER}\n${files}\ntimeout: 30s\n`;
  writeFileSync(withoutSsh, settings);
  writeFileSync(config, `${settings}ssh_key: k\n`);
});
afterAll(async () => {
  await Promise.all(brokers.map((broker) => broker.stop()));
  rmSync(folder, { recursive: true });
});

const agentSync = (command, ...args) =>
  spawnSync(process.execPath, [AGENT, command, '--config', config, ...args], { encoding: 'utf8' });

async function transit(...args) {
  const agent = await startAgent(['transit', '--config', config, ...args]);
  onTestFinished(() => agent.stop());
  return agent;
}

async function hmac(socketPath) {
  const call = request({ socketPath, method: 'POST', path: '/v1/transit/hmac/k', agent: false });
  const [response] = await once(call.end('{"input":"YQ=="}'), 'response');
  return response.resume().statusCode;
}

test('`exec` sets SSH_AUTH_SOCK for the command, returns its exit code and removes the private sockets', () => {
  const script = 'stat -c %a "$SSH_AUTH_SOCK" "$(dirname "$SSH_AUTH_SOCK")"; echo "$SSH_AUTH_SOCK"; exit 7';
  const { status, stdout } = agentSync('exec', '--', 'sh', '-c', script);
  const [socketMode, folderMode, socket] = stdout.split('\n');
  expect([status, socketMode, folderMode]).toEqual([7, '600', '700']);
  expect(existsSync(dirname(socket))).toBe(false);
});

test('`exec --only ssh` sets no PKCS#11 environment variable, and `exec` exits 127 for a missing command', () => {
  const { stdout } = agentSync('exec', '--only', 'ssh', '--', 'env');
  expect(stdout).toContain('SSH_AUTH_SOCK=');
  expect(stdout).not.toContain('P11_KIT_SERVER_ADDRESS=');
  expect(agentSync('exec', '--', 'no-such-program')).toMatchObject({ status: 127 });
});

test.each([['/run/own.sock'], [undefined]])('without --ssh-key, `exec` leaves SSH_AUTH_SOCK as %s', (own) => {
  const args = [
    AGENT,
    'exec',
    '--config',
    withoutSsh,
    '--',
    'sh',
    '-c',
    'printenv SSH_AUTH_SOCK || echo unset',
  ];
  const ended = spawnSync(process.execPath, args, { env: { ...process.env, SSH_AUTH_SOCK: own } });
  expect([ended.status, String(ended.stdout)]).toEqual([0, `${own ?? 'unset'}\n`]);
});

test.each([
  ['exec', '--only', 'ssh', '--', 'echo', 'started'],
  ['ssh', '--socket', join(folder, 'keyless.sock')],
])('`%s %s` fails without a key for SSH, and names the option', (command, ...rest) => {
  const args = [AGENT, command, '--config', withoutSsh, ...rest];
  expect(spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 60_000 })).toMatchObject({
    status: 2,
    stdout: '',
    stderr: expect.stringContaining('--ssh-key'),
  });
});

test('exec forwards SIGTERM to the command and cleans up', async () => {
  const args = [AGENT, 'exec', '--config', config, '--', 'sh', '-c', 'echo "$SSH_AUTH_SOCK"; exec sleep 300'];
  const child = spawn(process.execPath, args);
  const socket = String((await once(child.stdout, 'data'))[0]).trim();
  child.kill();
  expect((await once(child, 'exit'))[0]).toBe(143);
  expect(existsSync(socket)).toBe(false);
});

test('exec forwards each signal, and runs for as long as the command does', async () => {
  const signals = ['HUP', 'USR1', 'USR2', 'QUIT', 'WINCH', 'ALRM', 'INT', 'TERM', 'TSTP'].map(
    (name) => `SIG${name}`,
  );
  const script = `for (const name of ${JSON.stringify(signals)}) process.on(name, () => console.log(name));
    process.stdin.on('end', () => process.kill(process.pid, 'SIGKILL')).resume(); console.log('ready')`;
  // In a session of its own, SIGTSTP does not stop the agent.
  const child = spawn(
    process.execPath,
    [AGENT, 'exec', '--config', config, '--', process.execPath, '-e', script],
    { detached: true },
  );
  onTestFinished(() => void child.stdin.end());
  const log = child.stderr.toArray();
  await once(child.stdout, 'data');
  for (const signal of signals) {
    child.kill(signal);
    expect(String(await once(child.stdout, 'data'))).toBe(`${signal}\n`);
  }
  child.stdin.end();
  expect(await once(child, 'exit')).toEqual([137, null]);
  expect(String(await log)).not.toContain('Debugger');
});

test('the agent keeps serving after SIGHUP, SIGUSR1 and similar signals, and stops cleanly on SIGQUIT', async () => {
  const agent = await transit();
  for (const signal of ['SIGHUP', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH', 'SIGALRM', 'SIGPIPE']) {
    process.kill(agent.pid, signal);
    expect(await hmac(agent.socket)).toBe(200);
  }
  process.kill(agent.pid, 'SIGQUIT');
  await expect.poll(() => existsSync(dirname(agent.socket))).toBe(false);
  expect(await agent.stop()).toBe(0);
  expect(agent.log()).not.toContain('Debugger');
});

test('the agent keeps serving if its output and its log cannot be written', async () => {
  const sockets = mkdtempSync(join(folder, 'sockets-'));
  const command = [process.execPath, AGENT, 'transit', '--config', config, '--socket-dir', sockets];
  const child = spawn('sh', ['-c', 'exec "$@" >/dev/full 2>&1', 'sh', ...command]);
  onTestFinished(() => void child.kill());
  const exited = once(child, 'exit');
  await expect.poll(() => hmac(join(sockets, 'transit.sock'))).toBe(200);
  child.kill();
  expect(await exited).toEqual([0, null]);
});

test('the agent serves and stops while nobody reads its output and its log', async () => {
  using pipe = stalledPipe();
  const sockets = mkdtempSync(join(folder, 'sockets-'));
  const args = [AGENT, 'transit', '--config', config, '--socket-dir', sockets];
  const child = spawn(process.execPath, args, { stdio: ['ignore', pipe.fd, pipe.fd] });
  onTestFinished(() => void child.kill('SIGKILL'));
  const exited = once(child, 'exit');
  await expect.poll(() => hmac(join(sockets, 'transit.sock'))).toBe(200);
  child.kill();
  expect(await exited).toEqual([0, null]);
});

test('`exec` answers after a failure that it cannot log, although its command has made the pipe blocking', async () => {
  using pipe = stalledPipe();
  const script = 'ssh-add -l 2>&1; ssh-add -l 2>&1; exit 7';
  const args = [AGENT, 'exec', '--config', config, '--', 'sh', '-c', script];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', pipe.fd] });
  onTestFinished(() => void child.kill('SIGKILL'));
  expect(await once(child, 'exit')).toEqual([7, null]);
});

test('exec forwards a signal that arrives just as the command starts', () => {
  const TMPDIR = mkdtempSync(join(folder, 'tmp-'));
  const args = ['--import', signalAtSpawn('SIGTERM'), AGENT, 'exec', '--config', config, '--', 'sleep', '60'];
  const { status } = spawnSync(process.execPath, args, { stdio: 'ignore', env: { ...process.env, TMPDIR } });
  expect([status, readdirSync(TMPDIR)]).toEqual([143, []]);
});

test.each([
  ['exec', 143],
  ['ssh', 0],
])('`%s` leaves no temporary files if a signal arrives while it opens its sockets', (command, code) => {
  const [bin, TMPDIR] = ['bin-', 'tmp-'].map((name) => mkdtempSync(join(folder, name)));
  // The agent waits for chgrp once a socket listens.
  writeFileSync(join(bin, 'chgrp'), '#!/bin/sh\nkill $PPID\n', { mode: 0o755 });
  const own = command === 'exec' ? ['--', 'sleep', '60'] : ['--socket-dir', TMPDIR];
  const args = [AGENT, command, '--config', config, '--socket-group', 'any', ...own];
  const env = { ...process.env, TMPDIR, PATH: pathWithAgent(bin) };
  expect([spawnSync(process.execPath, args, { env }).status, readdirSync(TMPDIR)]).toEqual([code, []]);
});

test('--socket-group gives the socket mode 0660, and rejects an unknown group', async () => {
  const group = execFileSync('id', ['-gn'], { encoding: 'utf8' }).trim();
  expect(statSync((await transit('--socket-group', group)).socket).mode & 0o777).toBe(0o660);
  const socket = join(folder, 'group.sock');
  const refused = agentSync('ssh', '--socket', socket, '--socket-group', 'no-such-group');
  expect([refused.status, existsSync(socket)]).toEqual([2, false]);
});

test('replaces the socket of a killed agent, but not one in use or another file', async () => {
  const socket = join(folder, 'stale.sock');
  const start = async () => {
    const child = spawn(process.execPath, [AGENT, 'transit', '--config', config, '--socket', socket]);
    onTestFinished(() => void child.kill());
    expect(String((await once(child.stderr, 'data'))[0])).toContain('listening');
    return child;
  };
  const first = await start();
  expect(agentSync('ssh', '--socket', socket).stderr).toContain('is in use');
  first.kill('SIGKILL');
  await once(first, 'exit');
  await start();
  expect(await hmac(socket)).toBe(200);
  expect(agentSync('ssh', '--socket', config).stderr).toContain('is not a socket');
  expect(readFileSync(config, 'utf8')).toContain('target');
  expect(agentSync('ssh', '--socket', join(folder, 'x'.repeat(110))).stderr).toContain('is longer than');
});

test('refuses connections beyond the limit, and serves again when one closes', async () => {
  const agent = await transit('--max-connections', '1');
  const held = connect(agent.socket);
  await once(held, 'connect');
  await expect(hmac(agent.socket)).rejects.toThrow();
  await expect.poll(agent.log).toContain('--max-connections is reached');
  held.destroy();
  await expect.poll(() => hmac(agent.socket).catch(() => 0)).toBe(200);
});

test('picks up a renewed SVID', async () => {
  const agent = await transit();
  expect(await hmac(agent.socket)).toBe(200);
  const serials = () => new Set(brokers.flatMap((broker) => broker.acceptedSerials)).size;
  const before = serials();
  writeSvidFiles(folder, await issuer.issue(PAYMENTS), issuer.certificate);
  await expect.poll(async () => [await hmac(agent.socket), serials()]).toEqual([200, before + 1]);
});

test('retries at the other broker with the same idempotency key and context when a broker dies', async () => {
  const seen = [];
  for (const broker of brokers)
    broker.answers.set('Mac', async ({ requestId, context }) => {
      seen.push({ id: Buffer.from(requestId).toString('hex'), reason: context.reason });
      if (seen.length === 1) await broker.stop();
      return MAC;
    });
  expect(await hmac((await transit('--reason', 'release 7')).socket)).toBe(200);
  expect(seen).toEqual([{ id: expect.stringMatching(/^.{32}$/), reason: 'release 7' }, seen[0]]);
});

test('the commands in docs/guides/agent.md work as written', async () => {
  const instance = await startInstance();
  onTestFinished(() => instance.stop());
  const env = { PATH: pathWithAgent(), LASTMILE_INSTANCE: instance.directory };
  const guide = new Guide('docs/guides/agent.md', { cwd: folder, env });
  expect(await guide.next('Run one command')).toContain('payments/jwt');
  const fill = {
    'broker-a.example.org:7443,broker-b.example.org:7443': `127.0.0.1:${instance.workloadsPort}`,
    'svid.pem': join(instance.directory, 'pki/payments.crt'),
    'svid_key.pem': join(instance.directory, 'pki/payments.key'),
    'svid_bundle.pem': join(instance.directory, 'pki/ca.crt'),
    '/etc/lastmile/agent.yaml': join(folder, 'service.yaml'),
  };
  const [, ...args] = guide.take('Run it as a service', fill).split(' ');
  writeFileSync(join(folder, 'service.yaml'), guide.take('Run it as a service', fill));
  const agent = await startAgent(args);
  expect(Object.keys(agent.env)).toEqual(expect.arrayContaining(['P11_KIT_SERVER_ADDRESS', 'VAULT_ADDR']));
  expect(await agent.stop()).toBe(0);
  expect(guide.left()).toEqual([]);
});
