/** Signs DPoP proofs (RFC 9449), which bind an access token to a key version. */

import { createHash } from 'node:crypto';
import type { SignedJwt } from '../../client.ts';
import type { Agent } from '../core/agent.ts';
import { acknowledgeNext } from '../core/key-lookup.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { endpoint, isToken, parseObject, readBounded } from './exchange.ts';
import { signJwt, singleKeyPair } from './signing.ts';

const LIFETIME_SECONDS = 120;
const MAX_INPUT_BYTES = 1 << 20;

export async function signProof(
  agent: Agent,
  signer: { readonly key: string; readonly algorithm: string; readonly version?: number },
  url: URL,
  request: { readonly htm: string; readonly nonce: string | undefined; readonly ath?: string },
): Promise<SignedJwt> {
  const watched = await singleKeyPair(agent, signer.key);
  const claims = { ...request, htu: url.origin + url.pathname };
  const input = { ...signer, claims, lifetimeSeconds: LIFETIME_SECONDS, type: 'dpop+jwt', embedJwk: true };
  const signed = await signJwt(agent, input, `DPoP proof for ${url.origin}`);
  // The next token binds to the next version, so a pinned proof must not delay its activation.
  if (signer.version !== undefined) await acknowledgeNext(agent.client, watched, {});
  return signed;
}

/** Reads the output of `token oauth --dpop` from standard input, and returns the headers of one request. */
export async function dpopHeaders(
  settings: Settings,
  open: () => Promise<Agent>,
): Promise<Record<'Authorization' | 'DPoP', string>> {
  const url = endpoint(settings, 'url');
  const htm = settings.required('method').toUpperCase();
  if (!/^[A-Z-]+$/.test(htm)) throw new UsageError('--method must be an HTTP method, such as POST');
  const { token, dpop } = parseObject(
    process.stdin.isTTY ? '' : await readBounded(process.stdin, 'standard input', MAX_INPUT_BYTES),
  );
  const { key, version, algorithm } = Object(dpop);
  if (!isToken(token) || !isToken(key) || !isToken(algorithm) || !(version >= 1))
    throw new UsageError('standard input must be the JSON that `token oauth --dpop` printed');
  const ath = createHash('sha256').update(token).digest('base64url');
  const request = { htm, ath, nonce: settings.text('nonce') };
  const { jwt } = await signProof(await open(), { key, version, algorithm }, url, request).catch((error) => {
    if (error.reason !== 'KEY_UNUSABLE') throw error;
    throw new Error(`the token is bound to ${key}@${version}, which cannot sign: get a new token`);
  });
  return { Authorization: `DPoP ${token}`, DPoP: jwt };
}
