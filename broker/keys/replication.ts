/**
 * Puts one key on several tokens: made on the first, and wrapped for each other one under a key that the other made for this
 * alone. It is never outside of a token in the clear.
 */

import {
  AdapterError,
  type NewObject,
  type ObjectAttributes,
  type TokenAdapter,
} from '../../hsm-adapters/adapter.ts';
import { isOnePerToken } from '../../hsm-adapters/algorithms.ts';
import { kindOf } from './expected-attributes.ts';

/** An object as it was read back. */
export interface ObjectOnToken {
  readonly token: TokenAdapter;
  readonly attributes: ObjectAttributes;
}

/** Objects on every token, in the order of `tokens`; `touched` says where something may be left if a later step fails. */
export async function makeObjects(
  object: NewObject,
  tokens: readonly TokenAdapter[],
  touched: TokenAdapter[],
): Promise<readonly ObjectOnToken[]> {
  const [source, ...others] = tokens as [TokenAdapter, ...TokenAdapter[]];
  if (others.length === 0 || isOnePerToken(object.spec)) {
    const objects = [];
    for (const token of tokens) {
      touched.push(token);
      objects.push({ token, attributes: await token.administration.generate(object) });
    }
    return objects;
  }
  const transports: { token: TokenAdapter; transport: number; publicKey: Uint8Array }[] = [];
  try {
    for (const token of others)
      transports.push({ token, ...(await token.administration.openReplicaTransport()) });
    touched.push(source);
    const { attributes, replicas } = await source.administration.generateReplicated(
      object,
      transports.map(({ publicKey }) => publicKey),
    );
    const objects = [{ token: source, attributes }];
    for (const [i, { token, transport }] of transports.entries()) {
      touched.push(token);
      objects.push({
        token,
        attributes: await token.administration.receiveReplica(transport, object, replicas[i]!),
      });
    }
    return objects;
  } finally {
    for (const { token, transport } of transports) {
      // Already closed by receiveReplica where that was reached; a dead worker has closed it by dying.
      await token.administration.closeReplicaTransport(transport).catch((error) => {
        if (!(error instanceof AdapterError)) throw error;
      });
    }
  }
}

/** Of a key that was not made after all. */
export async function removeObjects(object: NewObject, tokens: readonly TokenAdapter[]): Promise<void> {
  for (const token of tokens) {
    await token.administration.destroy({ ckaId: object.ckaId, kind: kindOf(object) }).catch((error) => {
      // What was never made is not there to remove; `UnfinishedObjects` retries anything else.
      if (!(error instanceof AdapterError)) throw error;
    });
  }
}
