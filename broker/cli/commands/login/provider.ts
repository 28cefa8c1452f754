/** Gets an ID token from an OpenID provider, by the authorization code flow (RFC 8252) or the device flow (RFC 8628). */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import * as oidc from 'openid-client';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { send } from '../../../common/http/send.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';
import type { LoginSettings } from '../../shared/profile.ts';

const BROWSER_WAIT_MS = 600_000;

/** The broker verifies the token's signature. @throws CliError */
export async function fetchIdToken(
  context: CliContext,
  login: LoginSettings,
  isDevice: boolean,
  timeoutMs: number,
): Promise<string> {
  try {
    const issuer = new URL(login.issuer);
    const provider = await oidc.discovery(issuer, login.clientId, login.clientSecret, undefined, {
      execute: issuer.protocol === 'http:' ? [oidc.allowInsecureRequests] : [],
      // In whole seconds, for this request and each later one.
      timeout: Math.ceil(timeoutMs / 1000),
      [oidc.customFetch]: providerFetch(context),
    });
    const scope = [...new Set(['openid', ...login.scopes])].join(' ');
    const tokens = await (isDevice
      ? deviceFlow(context, provider, scope)
      : codeFlow(context, provider, scope, login.port));
    if (tokens.id_token === undefined) throw new Error('the provider sent no ID token');
    return tokens.id_token;
  } catch (cause) {
    const { message, error, error_description: description, cause: inner } = cause as oidc.ResponseBodyError;
    // Any other kind of cause may be a response with tokens in it.
    const why = [error ?? message, description, inner instanceof Error && inner.message].filter(Boolean);
    throw new CliError(EXIT.failed, `cannot log in at ${login.issuer}: ${printable(why.join(': '))}`, {
      advice: 'try again, or compare `login` in the client profile with the application at the provider',
    });
  }
}

async function deviceFlow({ stderr }: CliContext, provider: oidc.Configuration, scope: string) {
  // RFC 8628 has no PKCE, but Keycloak requires it in every flow of a client that is set to use it.
  const hasPkce = provider.serverMetadata().supportsPKCE();
  const verifier = oidc.randomPKCECodeVerifier();
  const started = await oidc.initiateDeviceAuthorization(provider, {
    scope,
    ...(hasPkce && (await pkceChallenge(verifier))),
  });
  stderr.write(
    `${printable(`To log in, open ${started.verification_uri} and enter ${started.user_code}`)}\n`,
  );
  return await oidc.pollDeviceAuthorizationGrant(
    provider,
    started,
    hasPkce ? { code_verifier: verifier } : {},
  );
}

function providerFetch(context: CliContext): oidc.CustomFetch {
  const warned = new Set<string>();
  const warn = (message: string): void => {
    if (!warned.has(message)) context.warn?.(message);
    warned.add(message);
  };
  return async (url, { headers, body, signal = new AbortController().signal }) => {
    try {
      const message = { headers, body: body?.toString() };
      const response = await send(new URL(url), message, { env: context.env, signal, warn });
      return new Response(withVerificationUri(await text(response)) || null, {
        status: response.statusCode ?? 0,
        headers: Object.entries(response.headers).map(([name, value]) => [name, String(value)]),
      });
    } catch (error) {
      signal.throwIfAborted();
      const { message, code } = error as NodeJS.ErrnoException;
      // openid-client passes on a TypeError, which is what `fetch` throws.
      throw new TypeError(`the request failed: ${message || code}`);
    }
  };
}

/** Google calls the address `verification_url`, as drafts of RFC 8628 did. */
function withVerificationUri(body: string): string {
  try {
    const members = JSON.parse(body);
    if (members.verification_url === undefined) return body;
    return JSON.stringify({ verification_uri: members.verification_url, ...members });
  } catch {
    // openid-client reports a body that is not JSON.
    return body;
  }
}

async function pkceChallenge(verifier: string) {
  return { code_challenge: await oidc.calculatePKCECodeChallenge(verifier), code_challenge_method: 'S256' };
}

async function codeFlow(
  { stderr, env }: CliContext,
  provider: oidc.Configuration,
  scope: string,
  port: number,
) {
  const [state, nonce, verifier] = [oidc.randomState(), oidc.randomNonce(), oidc.randomPKCECodeVerifier()];
  const query = Promise.withResolvers<string>();
  const server = createServer((request, response) => {
    const url = URL.parse(request.url ?? '', 'http://127.0.0.1');
    // Any local process or web page can reach this port, and must not be able to end the login.
    if (url?.searchParams.get('state') !== state) return void response.writeHead(404).end();
    response.once('close', () => query.resolve(url.search));
    response.writeHead(200, { 'content-type': 'text/plain', 'cache-control': 'no-store' });
    response.end('Close this page. The terminal shows the result of your login.\n');
  });
  const timer = setTimeout(
    () => query.reject(new Error('the browser did not return within 10 minutes')),
    BROWSER_WAIT_MS,
  );
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening');
    const redirect = `http://127.0.0.1:${(server.address() as AddressInfo).port}/callback`;
    const { href } = oidc.buildAuthorizationUrl(provider, {
      redirect_uri: redirect,
      scope,
      state,
      nonce,
      ...(await pkceChallenge(verifier)),
    });
    stderr.write(`To log in, open ${href}\nIf your browser is on another machine, use --device.\n`);
    const opener = env.BROWSER || (process.platform === 'darwin' ? 'open' : 'xdg-open');
    // If this fails, the printed link still works.
    if (stderr.isTTY)
      spawn(opener, [href], { env, stdio: 'ignore', detached: true })
        .on('error', () => undefined)
        .unref();
    const checks = { pkceCodeVerifier: verifier, expectedState: state, expectedNonce: nonce };
    return await oidc.authorizationCodeGrant(provider, new URL(redirect + (await query.promise)), checks);
  } finally {
    clearTimeout(timer);
    server.close().closeAllConnections();
  }
}
