import { once } from 'node:events';
import { chmodSync, chownSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { expect, it, onTestFinished, vi } from 'vitest';
import { serveHere } from '../../../../test/fakes/agent/agent.ts';
import { TRANSIT } from './service.ts';

async function start(...args: string[]) {
  const mac = vi.fn(async () => ({ mac: Buffer.of(1), version: 1, log: {} }));
  const served = await serveHere(TRANSIT, { mac } as object, ['--transit-port', '0', ...args]);
  onTestFinished(served.stop);
  const { port } = new URL(served.variables['VAULT_ADDR'] as string);
  const { secret: token } = served.variables['VAULT_TOKEN'] as { secret: string };
  const send = async (
    headers: Record<string, string>,
    path = 'transit/hmac/k',
    body = '{"input":"aGk="}',
  ) => {
    const sent = request(`http://127.0.0.1:${port}/v1/${path}`, { method: 'POST', headers }).end(body);
    const [response] = await once(sent, 'response');
    return { status: response.statusCode, ...((await json(response)) as object) };
  };
  return { ...served, port, token, send, mac };
}

function tokenFile() {
  const folder = mkdtempSync(join(tmpdir(), 'transit-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return join(folder, 'token');
}

it("the TCP port returns 403 unless a request has the agent's Vault token and a loopback Host header", async () => {
  const { send, token, port, mac } = await start();
  const hosts = [`example.org:${port}`, `localhost.example.org:${port}`, 'localhost:1', 'localhost'];
  for (const headers of [
    {},
    ...['', 'unused', token.slice(1), (await start()).token].map((wrong) => ({ 'X-Vault-Token': wrong })),
    ...hosts.map((Host) => ({ Host, 'X-Vault-Token': token })),
  ])
    expect(await send(headers)).toMatchObject({ status: 403 });
  expect(mac).not.toHaveBeenCalled();
  expect((await send({ 'X-Vault-Token': token })).status).toBe(200);
  expect((await send({ Authorization: `Bearer ${token}`, Host: `localhost:${port}` })).status).toBe(200);
});

it("Vault's `lookup-self` endpoint reports the agent's token as non-expiring and non-renewable", async () => {
  const { send, token } = await start();
  expect((await send({}, 'auth/token/lookup-self', '')).status).toBe(403);
  expect(await send({ 'X-Vault-Token': token }, 'auth/token/lookup-self', '')).toMatchObject({
    data: { id: token, ttl: 0, renewable: false },
  });
});

it('answers `renew-self` as Vault does for a token that never expires, and logs nothing', async () => {
  const { send, token, log } = await start();
  const renew = (headers) => send(headers, 'auth/token/renew-self', '{"increment":0}');
  expect(await renew({ 'X-Vault-Token': token })).toEqual({
    status: 400,
    errors: [expect.stringContaining('lease is not renewable')],
  });
  expect(log).toEqual([]);
  expect((await renew({})).status).toBe(403);
});

it('redacts the Vault token from logged request paths', async () => {
  const { send, token, log } = await start();
  await send({ 'X-Vault-Token': token }, `auth/token/lookup/${token}`);
  expect(log).toEqual([expect.stringContaining('/lookup/TOKEN: unsupported path')]);
});

it('keeps the Vault token valid across a restart by storing it in a file with mode 0600', async () => {
  const file = tokenFile();
  const first = await start('--transit-token-file', file);
  first.stop();
  const second = await start('--transit-token-file', file);
  expect((await second.send({ 'X-Vault-Token': first.token })).status).toBe(200);
  expect(statSync(file).mode & 0o777).toBe(0o600);
});

it.each([
  ['', 0o600, 'at least 24 characters'],
  ['root', 0o600, 'at least 24 characters'],
  ['x'.repeat(32), 0o644, 'mode 0600 or 0640'],
])(
  'rejects a Vault token file that is too short or world-readable (content %j, mode %i)',
  async (text, mode, message) => {
    const file = tokenFile();
    writeFileSync(file, text);
    chmodSync(file, mode);
    await expect(start('--transit-token-file', file)).rejects.toThrow(message);
  },
);

it('rejects a port that is invalid or in use', async () => {
  await expect(start('--transit-port', '65536')).rejects.toThrow('up to 65535');
  await expect(start('--transit-port', (await start()).port)).rejects.toThrow('is in use');
});

it('with --transit-port, leaves VAULT_AGENT_ADDR unset and adds 127.0.0.1 to no_proxy', async () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('HTTP_PROXY', 'http://proxy.invalid');
  vi.stubEnv('no_proxy', 'example.org');
  expect((await start()).variables).toMatchObject({
    VAULT_AGENT_ADDR: undefined,
    no_proxy: 'example.org,127.0.0.1',
  });
});

it('listens only on loopback', async () => {
  using listen = vi.spyOn(Server.prototype, 'listen');
  await start();
  expect(listen.mock.contexts.at(-1).address()).toMatchObject({ address: '127.0.0.1' });
});

it('rejects a token file that its group can write', async () => {
  const file = tokenFile();
  writeFileSync(file, 'x'.repeat(32));
  chmodSync(file, 0o660);
  await expect(start('--transit-token-file', file)).rejects.toThrow('mode 0600 or 0640');
});

it("rejects another user's token file", async () => {
  const file = tokenFile();
  writeFileSync(file, 'x'.repeat(32), { mode: 0o600 });
  if (process.getuid() === 0) chownSync(file, 64_001, 64_001);
  using _uid = vi.spyOn(process, 'getuid').mockReturnValue(64_002);
  await expect(start('--transit-token-file', file)).rejects.toThrow('a file of this user or root');
});
