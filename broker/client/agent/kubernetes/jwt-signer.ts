/** Implements ExternalJWTSigner, which signs service account tokens and supplies the keys that verify them. */

import { generateKeyPairSync } from 'node:crypto';
import { LastmileError, type WatchedVersion } from '../../client.ts';
import { invalidRequest } from '../../transport/errors.ts';
import type { Agent } from '../core/agent.ts';
import { UsageError } from '../core/settings.ts';
import { within } from '../grpc/server.ts';
import type { Methods } from './methods.ts';
import { bySpkiHash, keysOf, readKeyFile } from './public-keys.ts';
import { ALGORITHMS, SigningKey } from './signing-key.ts';

function algorithmOf(version: WatchedVersion | undefined): string | undefined {
  return ALGORITHMS.find((algorithm) => version?.algorithms.includes(algorithm));
}

function hasKid(versions: readonly WatchedVersion[], kid: string): boolean {
  return versions.some(({ kids }) => kids.includes(kid));
}

/** @throws UsageError */
export function jwtMethods(agent: Agent, key: string, stopped: AbortSignal): Methods {
  const maxTokenExpirationSeconds = agent.settings.durationMs('jwt-max-lifetime') / 1000;
  const refreshHintSeconds = agent.settings.durationMs('jwt-refresh') / 1000;
  if (maxTokenExpirationSeconds < 600)
    throw new UsageError('--jwt-max-lifetime: Kubernetes needs 10m or more');
  if (refreshHintSeconds < 1) throw new UsageError('--jwt-refresh: give 1s or more');
  const fileKeys = new Map(agent.settings.list('jwt-verify-key').flatMap(readKeyFile));
  // An API server that still uses those files finds a key only by its SPKI hash.
  const spkiKid = fileKeys.size > 0;
  const watched = new SigningKey(agent, key, stopped);
  // Given no keys, kube-apiserver keeps its previous ones, even a compromised one. This key, whose private key is
  // discarded, replaces them.
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const placeholder = { ...bySpkiHash(publicKey), keyId: 'no-trusted-version' };

  return {
    Metadata: async () => ({ maxTokenExpirationSeconds }),

    async FetchKeys(_request: object, caller) {
      const { versions, receivedAt } = await watched.snapshot(caller);
      // Includes the next version and earlier ones.
      const keys = versions.filter((version) => algorithmOf(version) !== undefined).flatMap(keysOf);
      // A file must not keep a compromised version trusted.
      for (const [kid, listed] of fileKeys) if (!hasKid(versions, kid)) keys.push(listed);
      const dataTimestamp = { seconds: Math.floor(receivedAt / 1000) };
      return { keys: keys.length > 0 ? keys : [placeholder], dataTimestamp, refreshHintSeconds };
    },

    async Sign({ claims }: { claims: string }, caller) {
      const payload = Buffer.from(claims, 'base64url');
      if (claims === '' || payload.toString('base64url') !== claims)
        throw invalidRequest('claims must be base64url without padding');
      const { versions } = await watched.snapshot(caller);
      const algorithm = algorithmOf(versions.findLast(({ state }) => state === 'active'));
      if (algorithm === undefined) {
        const message = `${key} has no active version for ${ALGORITHMS.join(', ')}: activate or create one`;
        throw new LastmileError('KEY_UNUSABLE', message, { code: 'FAILED_PRECONDITION', performed: 'no' });
      }
      const { jwt, version } = await agent.call(
        `kubernetes: sign a token with ${key}`,
        (client, options) => client.signJwt({ key, algorithm, payload, spkiKid }, within(caller, options)),
        within(caller, { context: { tool: 'kube-apiserver' } }),
      );
      // kube-apiserver fetches the keys when it sees a new `kid`. After a rotation without overlap, the watch may lag.
      await watched.snapshot(caller, version);
      const [header = '', , signature] = jwt.split('.');
      return { header, signature };
    },
  };
}
