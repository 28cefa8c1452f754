/** Lists the versions of the keys that are named for SSH, and signs with them. */

import { usesRsaKey } from '../../../base/algorithms.ts';
import { SSH_ALGORITHMS, sshKeyBlob, sshSignatureBlob } from '../../../proto/ssh-format.ts';
import type { WatchedKey, WatchedVersion } from '../../client.ts';
import type { Agent } from '../core/agent.ts';
import { isShown } from '../core/key-lookup.ts';
import { certifiedIdentities } from './certificates.ts';
import { describeData, type SignRequest, SshRequestError } from './messages.ts';

const RSA_SHA2_256 = 2;
const RSA_SHA2_512 = 4;
/** The most names that `listKeys` and `watchKeys` accept. */
const BATCH = 100;
/** How long the broker lets a rolled-back version of a key with `needs` sign. */
const ROLLBACK_GRACE_MS = 300_000;

export interface SshIdentity {
  readonly key: string;
  readonly version: number;
  readonly algorithms: readonly string[];
  readonly blob: Buffer;
}

/** Every version that can sign, the default first, so that a rotation does not lock the workload out of its servers. */
function offeredVersions({ needs, versions }: WatchedKey): WatchedVersion[] {
  const inGrace = versions.filter(
    ({ rolledBack, stateSince }) =>
      needs && rolledBack && Date.now() - Number(stateSince) < ROLLBACK_GRACE_MS,
  );
  return [...inGrace, ...versions.filter(({ state }) => state === 'active')].reverse();
}

/** Neither delays a rotation nor acknowledges a version. */
export async function listIdentities(agent: Agent, signal: AbortSignal): Promise<SshIdentity[]> {
  const chosen = agent.settings.list('ssh-key');
  const listed = await agent.call('ssh: list keys', async (client) => {
    const usable = (await client.listKeys({ signal, keys: chosen.length > BATCH ? [] : chosen }))
      .filter(isShown)
      .filter(({ operations }) => operations.includes('sign'))
      .map(({ key }) => key);
    for (const key of chosen)
      if (!usable.includes(key))
        agent.log(`ssh: ${key} does not exist, or no rule lets this workload sign with it`);
    const names = usable.filter((key) => chosen.includes(key));
    const keys: WatchedKey[] = [];
    for (let at = 0; at < names.length; at += BATCH) {
      const { value } = await client
        .watchKeys({ keys: names.slice(at, at + BATCH), passive: true, signal })
        .next();
      keys.push(...(value?.keys ?? []));
    }
    return keys;
  });
  const plain = listed.flatMap((watched) =>
    offeredVersions(watched).flatMap(({ version, jwks, algorithms: all }) => {
      const { key } = watched;
      const algorithms = all.filter((algorithm) => SSH_ALGORITHMS.has(algorithm));
      if (algorithms.length === 0) return [];
      const blob = jwks.length === 1 ? sshKeyBlob(jwks[0]!) : undefined;
      if (blob !== undefined) return [{ key, version, algorithms, blob }];
      agent.log(
        `ssh: ${key}@${version} is left out, because each token has its own key pair: create SSH keys on a single token`,
      );
      return [];
    }),
  );
  return [...certifiedIdentities(agent, plain).sort((one, other) => other.version - one.version), ...plain];
}

function algorithmFor({ key, algorithms }: SshIdentity, flags: number): string {
  if (!usesRsaKey(algorithms[0]!)) return algorithms[0]!;
  const asked = [...(flags & RSA_SHA2_512 ? ['RS512'] : []), ...(flags & RSA_SHA2_256 ? ['RS256'] : [])];
  const algorithm = asked.find((name) => algorithms.includes(name));
  if (algorithm !== undefined) return algorithm;
  throw new SshRequestError(
    `cannot sign with ${key}: the client asks for ${SSH_ALGORITHMS.get(asked[0] ?? '') ?? 'ssh-rsa (SHA-1)'}; ` +
      `configure it to use ${algorithms.map((name) => SSH_ALGORITHMS.get(name)).join(' or ')}`,
  );
}

/**
 * Pins the version, which holds the key's rotation: the agent cannot tell whether the servers have the next version.
 * @returns the signature blob @throws SshRequestError, LastmileError
 */
export async function signAs(
  agent: Agent,
  identity: SshIdentity,
  { data, flags }: SignRequest,
  signal: AbortSignal,
): Promise<Buffer> {
  const { key, version } = identity;
  const algorithm = algorithmFor(identity, flags);
  const { signature } = await agent.call(
    `ssh: sign with ${key}@${version}`,
    (client, options) => client.sign({ key, version, algorithm, message: data }, options),
    { signal, context: { artefact: describeData(data) } },
  );
  return sshSignatureBlob(SSH_ALGORITHMS.get(algorithm)!, signature);
}
