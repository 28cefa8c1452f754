/** The endpoint from which a GitHub Actions job gets its OIDC token, and the variables that the runner sets for it. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';

/** @param mint the JWT for an audience, or the HTTP status to fail with */
export async function startGitHubRunner(
  mint: (audience: string) => string | number | Promise<string>,
): Promise<Disposable & { readonly env: Record<string, string> }> {
  const server = createServer(async (request, response) => {
    const query = new URL(request.url ?? '', 'http://runner').searchParams;
    const isJob = request.headers.authorization === 'Bearer of-the-job' && query.has('api-version');
    const value = isJob ? await mint(query.get('audience') ?? '') : 401;
    if (typeof value === 'number') response.writeHead(value, { location: '/elsewhere' }).end();
    else response.end(JSON.stringify({ value }));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return {
    env: {
      ACTIONS_ID_TOKEN_REQUEST_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}/idtoken?api-version=2.0`,
      ACTIONS_ID_TOKEN_REQUEST_TOKEN: 'of-the-job',
    },
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}
