/** Gets an OAuth access token with the client credentials grant and `private_key_jwt` (RFC 7523, section 2.2). */

import type { Agent } from '../core/agent.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { type Credential, endpoint, exchange, isoTime, pairs } from './exchange.ts';

const LIFETIME_SECONDS = 120;

export async function oauthToken(settings: Settings, open: () => Promise<Agent>): Promise<Credential> {
  const url = endpoint(settings, 'token-url');
  const [key, id] = [settings.required('key'), settings.required('client-id')];
  const timeoutMs = settings.durationMs('http-timeout');
  const scope = settings.list('scope').join(' ');
  const body = new URLSearchParams({
    grant_type: 'client_credentials',
    client_id: id,
    client_assertion_type: 'urn:ietf:params:oauth:client-assertion-type:jwt-bearer',
    client_assertion: '',
    ...(scope ? { scope } : {}),
  });
  const extra = pairs(settings, 'param');
  const [reserved] = extra.find(([name]) => body.has(name)) ?? [];
  if (reserved) throw new UsageError(`--param cannot set ${reserved}, because the agent sets it`);
  for (const [name, value] of extra) body.append(name, value);

  const claims = { iss: id, sub: id, aud: settings.text('audience') ?? settings.required('token-url') };
  const input = {
    key,
    algorithm: settings.text('algorithm') ?? '',
    claims,
    lifetimeSeconds: LIFETIME_SECONDS,
  };
  const agent = await open();
  const { jwt } = await agent.call(
    `token: sign with ${key}`,
    (client, options) => client.signJwt(input, options),
    {
      context: { artefact: `OAuth client assertion for ${url.origin}` },
    },
  );
  if (settings.flag('assertion')) {
    const { exp } = JSON.parse(Buffer.from(jwt.split('.')[1]!, 'base64url').toString());
    return { token: jwt, expires_at: isoTime(exp * 1000) };
  }

  body.set('client_assertion', jwt);
  const sent = Date.now();
  const request = { headers: { accept: 'application/json' }, body };
  const { token, response } = await exchange(url, request, { jwt, member: 'access_token', timeoutMs });
  return {
    token,
    expires_at: isoTime(sent + Number(response['expires_in'] ?? Number.NaN) * 1000),
    token_type: response['token_type'],
    scope: response['scope'],
  };
}
