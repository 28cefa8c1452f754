import { once } from 'node:events';
import { createServer } from 'node:http';
import { expect, it, onTestFinished } from 'vitest';
import { fetchJwt } from '../../../client/identity/evidence.ts';
import { fetchIdToken } from './provider.ts';

/** Starts a proxy that refuses every tunnel. It is also the destination, so nothing else is contacted. */
async function startProxy() {
  const tunnels: string[] = [];
  const server = createServer().on('connect', ({ url }, socket) => {
    tunnels.push(url);
    socket.end('HTTP/1.1 403 No\r\n\r\n');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return { tunnels, host: `127.0.0.1:${server.address().port}` };
}

const logIn = (url: string, env: object) =>
  fetchIdToken({ env }, { issuer: url, clientId: 'cli' }, true, 30_000);
const fromGitHub = (url: string, env: object) =>
  fetchJwt(
    { from: 'github', audience: 'a' },
    'thumbprint',
    { env: { ...env, ACTIONS_ID_TOKEN_REQUEST_URL: url, ACTIONS_ID_TOKEN_REQUEST_TOKEN: 't' } },
    { deadlineAt: performance.now() + 60_000 },
  );

it.each([
  ['login', logIn],
  ['evidence from GitHub Actions', fromGitHub],
])('%s uses HTTPS_PROXY unless NO_PROXY exempts the host', async (_, call) => {
  const { tunnels, host } = await startProxy();
  const env = { HTTPS_PROXY: `http://${host}` };
  await expect(call(`https://${host}`, env)).rejects.toThrow(`HTTPS_PROXY ${host}: status 403`);
  await expect(call(`https://${host}`, { ...env, NO_PROXY: '127.0.0.1' })).rejects.toThrow(/SSL|EPROTO/);
  expect(tunnels).toEqual([host]);
});
