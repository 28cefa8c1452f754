/** Gets an installation access token of a GitHub App. */

import type { Agent } from '../core/agent.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { type Credential, endpoint, exchange, isoTime, pairs } from './exchange.ts';

/** GitHub rejects an `iat` in its future and an `exp` over 10 minutes away. Both leave room for a fast clock. */
const BACKDATE_SECONDS = 60;
const VALID_SECONDS = 480;

export async function githubToken(settings: Settings, open: () => Promise<Agent>): Promise<Credential> {
  const url = endpoint(settings, 'github-api');
  const [key, iss] = [settings.required('key'), settings.required('app-id')];
  const installation = settings.count('installation-id');
  const timeoutMs = settings.durationMs('http-timeout');
  const repositories = settings.list('repository');
  if (repositories.some((name) => !/^[\w.-]+$/.test(name)))
    throw new UsageError("--repository takes one repository's name, without its owner");
  const permissions = pairs(settings, 'permission');
  const body = JSON.stringify({
    ...(repositories.length > 0 ? { repositories } : {}),
    ...(permissions.length > 0 ? { permissions: Object.fromEntries(permissions) } : {}),
  });
  url.pathname = `${url.pathname.replace(/\/$/, '')}/app/installations/${installation}/access_tokens`;

  const agent = await open();
  const now = Math.floor(Date.now() / 1000);
  const payload = Buffer.from(JSON.stringify({ iss, iat: now - BACKDATE_SECONDS, exp: now + VALID_SECONDS }));
  const { jwt } = await agent.call(
    `token: sign with ${key}`,
    (client, options) => client.signJwt({ key, algorithm: 'RS256', payload }, options),
    { context: { artefact: `GitHub App installation ${installation} at ${url.host}` } },
  );
  const headers = {
    accept: 'application/vnd.github+json',
    authorization: `Bearer ${jwt}`,
    'content-type': 'application/json',
    'x-github-api-version': '2022-11-28',
  };
  const { token, response } = await exchange(url, { headers, body }, { jwt, member: 'token', timeoutMs });
  return {
    token,
    expires_at: isoTime(Date.parse(String(response['expires_at']))),
    permissions: response['permissions'],
    repository_selection: response['repository_selection'],
  };
}
