/** Implements KMS v2, with which kube-apiserver wraps the seeds of the keys that encrypt its data in etcd. */

import type { CallOptions } from '../../client.ts';
import { invalidRequest } from '../../transport/errors.ts';
import { type Agent, describeError } from '../core/agent.ts';
import { lookUpKey } from '../core/key-lookup.ts';
import { type Caller, within } from '../grpc/server.ts';
import { KeyIds } from './key-ids.ts';
import type { Methods } from './methods.ts';

/** Keeps the socket from decrypting the key's other ciphertexts. Changing it makes stored data unreadable. */
const associatedData = 'kubernetes-kms-v2';

export function kmsMethods(agent: Agent, key: string): Methods {
  const ids = new KeyIds();
  const call = <T>(
    name: string,
    uid: string,
    caller: Caller,
    use: (options: CallOptions) => Promise<T>,
  ): Promise<T> =>
    agent.call(
      `kubernetes: ${name} with ${key}`,
      (_client, options) => use(within(caller, options)),
      within(caller, { context: { tool: 'kube-apiserver', artefact: uid } }),
    );

  return {
    // Asks the broker each time, so that kube-apiserver's health check shows an outage or a freeze.
    async Status(_request: object, caller) {
      try {
        const listed = await agent.client.listKeys({ ...within(caller), keys: [key] });
        const usable = listed.find((each) => each.key === key);
        const isAllowed = ['encrypt', 'decrypt'].every((op) => usable?.operations.includes(op));
        const watched = isAllowed ? await lookUpKey(agent.client, key, within(caller)) : undefined;
        const active = watched?.versions.findLast(({ state }) => state === 'active');
        if (watched === undefined || active === undefined)
          throw new Error(
            `${key} has no active version, or no rule lets this workload encrypt and decrypt with it`,
          );
        return { version: 'v2', healthz: 'ok', keyId: ids.of(watched, active.version) };
      } catch (error) {
        agent.log(`kubernetes: KMS is unhealthy: ${describeError(error)}`);
        return { version: 'v2', healthz: describeError(error) };
      }
    },

    async Encrypt({ plaintext, uid }: { plaintext: Uint8Array; uid: string }, caller) {
      const { ciphertext, version } = await call('encrypt', uid, caller, (options) =>
        agent.client.encrypt({ key, plaintext, associatedData }, options),
      );
      return { ciphertext, keyId: ids.of(await lookUpKey(agent.client, key, within(caller)), version) };
    },

    async Decrypt(request: { ciphertext: Uint8Array; uid: string; keyId: string }, caller) {
      const { ciphertext, uid } = request;
      if (/^([^@]*)@\d+$/.exec(request.keyId)?.[1] !== key)
        throw invalidRequest(
          `key_id \`${request.keyId.slice(0, 200)}\` is not a version of ${key}: give --kms-key the key that encrypted the data`,
        );
      return await call('decrypt', uid, caller, (options) =>
        agent.client.decrypt({ key, ciphertext, associatedData }, options),
      );
    },
  };
}
