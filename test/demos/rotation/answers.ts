/** Records the responses of a run, and rechecks them at the end against every key version and the audit log. */

import { createPublicKey, hash, type KeyObject, verify } from 'node:crypto';
import type { LastmileClient, LogPosition } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { signatureDigest, wholeLog } from '../../fault/broker/harness.ts';
import type { Table } from './table.ts';

/** The input of every signature, encryption and MAC. */
export const MESSAGE = Buffer.from('a message');

interface Answer {
  readonly version: number;
  readonly log: LogPosition;
  /** ES256, over `MESSAGE`. */
  readonly signature?: Uint8Array;
  readonly jwt?: string;
  readonly mac?: Uint8Array;
  readonly ciphertext?: Uint8Array;
}

export class Answers {
  readonly #kept: (Answer & { readonly key: string; readonly operation: string })[] = [];

  /** @param operation the name used in audit entries */
  keep<T extends Answer>(key: string, operation: string, answer: T): T {
    this.#kept.push({ ...answer, key, operation });
    return answer;
  }

  /**
   * Verifies every signature, JWT and distinct MAC with its key version as the broker now reports it. MACs of a
   * compromised version must be rejected.
   */
  async verify(table: Table, client: LastmileClient, admin: ControlClient): Promise<void> {
    for (const answers of Map.groupBy(this.#kept, ({ key, version }) => `${key}@${version}`).values()) {
      const { key, version } = answers[0]!;
      let publicKeys: Promise<readonly KeyObject[]> | undefined;
      const macs = new Set<string>();
      for (const answer of answers) {
        const { mac } = answer;
        const signed = signedPart(answer);
        if (signed !== undefined)
          await table.count(VERIFIED, async () => {
            publicKeys ??= publicKeysOf(client, key, version);
            return (await publicKeys).some((one) => isSignedBy(one, ...signed));
          });
        if (mac === undefined || macs.has(mac.join())) continue;
        macs.add(mac.join());
        await table.count(VERIFIED, async (counted) => {
          const { versions } = await admin.admin('GetKey', { key });
          const isCompromised = versions.some(
            (one) => one.version === version && one.state === 'compromised',
          );
          const verifying = client.verifyMac({ key, version, message: MESSAGE, mac }, counted);
          return isCompromised ? verifying.then(() => false, isCompromisedRefusal) : (await verifying).valid;
        });
      }
    }
  }

  /** Checks that every response has its own audit entry, with the right key, version, operation and any recorded digest. */
  async findInLog(table: Table, admin: ControlClient): Promise<void> {
    const unclaimed = new Map(await wholeLog(admin));
    for (const { key, version, operation, log, signature, jwt, ciphertext } of this.#kept) {
      const entry = unclaimed.get(log.leafIndex);
      unclaimed.delete(log.leafIndex);
      await table.count(
        'all answers, found in the log',
        async () =>
          entry?.performed === 'yes' &&
          entry.key === key &&
          entry.version === version &&
          entry.operation === operation &&
          (signature === undefined || entry.output?.sha256 === signatureDigest(signature)) &&
          (jwt === undefined || entry.input?.sha256 === digest(jwt.slice(0, jwt.lastIndexOf('.')))) &&
          (ciphertext === undefined || entry.output?.sha256 === digest(ciphertext)),
      );
    }
  }
}

export const isCompromisedRefusal = ({ message }: Error): boolean =>
  message.includes('this version of the key is compromised');

const VERIFIED = 'all signatures, JWTs and MACs, in the end';
const digest = (content: string | Uint8Array): string => hash('sha256', content, 'base64url');

function signedPart({
  signature,
  jwt,
}: Answer): readonly [message: Buffer, signature: Uint8Array] | undefined {
  if (jwt === undefined) return signature && [MESSAGE, signature];
  const dot = jwt.lastIndexOf('.');
  return [Buffer.from(jwt.slice(0, dot)), Buffer.from(jwt.slice(dot + 1), 'base64url')];
}

export async function publicKeysOf(
  client: LastmileClient,
  key: string,
  version: number,
): Promise<readonly KeyObject[]> {
  const { jwk, otherJwks } = await client.getPublicKey({ key, version, all: true, passive: true });
  return [jwk, ...otherJwks].map((one) => createPublicKey({ key: one, format: 'jwk' }));
}

/** ES256, RS256 or Ed25519, by the type of the key. */
export function isSignedBy(key: KeyObject, message: Buffer, signature: Uint8Array): boolean {
  const algorithm = key.asymmetricKeyType === 'ed25519' ? null : 'sha256';
  return verify(algorithm, message, { key, dsaEncoding: 'ieee-p1363' }, signature);
}
