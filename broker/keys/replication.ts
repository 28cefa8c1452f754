/**
 * Replicates a new key across tokens without exposing it in plaintext.
 *
 * The first token generates the key and wraps it for each other token, under a single-use transport key that the
 * recipient generated.
 */

import {
  AdapterError,
  type NewObject,
  type ObjectAttributes,
  type TokenAdapter,
} from '../../hsm-adapters/adapter.ts';
import { needsKeyPerToken } from '../../hsm-adapters/algorithms.ts';
import { kindOf } from './expected-attributes.ts';
import { ownershipLabel } from './new-object.ts';

export interface ObjectOnToken {
  readonly token: TokenAdapter;
  readonly attributes: ObjectAttributes;
}

/** Appends each token to `touched` before calling it, so that the caller can clean up after a failure. */
export async function createReplicas(
  object: NewObject,
  tokens: readonly TokenAdapter[],
  touched: TokenAdapter[],
): Promise<readonly ObjectOnToken[]> {
  const [source, ...others] = tokens as [TokenAdapter, ...TokenAdapter[]];
  if (others.length === 0 || needsKeyPerToken(object.spec)) {
    const objects = [];
    for (const token of tokens) {
      touched.push(token);
      objects.push({ token, attributes: await token.administration.generate(object) });
    }
    return objects;
  }
  const transports: { token: TokenAdapter; transport: number; publicKey: Uint8Array }[] = [];
  try {
    for (const token of others) {
      const opened = await token.administration.openReplicaTransport().catch((error) => {
        // The caller attributes the error to the last token in `touched`.
        touched.push(token);
        throw error;
      });
      transports.push({ token, ...opened });
    }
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
      // The transport may already be closed, by `receiveReplica` or by the worker's exit.
      await token.administration.closeReplicaTransport(transport).catch((error) => {
        if (!(error instanceof AdapterError)) throw error;
      });
    }
  }
}

export async function removeObjects(object: NewObject, tokens: readonly TokenAdapter[]): Promise<void> {
  const query = { ckaId: object.ckaId, label: ownershipLabel(object), kind: kindOf(object) };
  for (const token of tokens) {
    await token.administration.destroy(query).catch((error) => {
      // The object may never have been created. `UnfinishedObjects` retries any other failure.
      if (!(error instanceof AdapterError)) throw error;
    });
  }
}
