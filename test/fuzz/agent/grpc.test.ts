/** Sends random messages to the agent's gRPC services. Each must be served or refused, never fail internally. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { GRPC } from '../../../broker/client/agent/grpc/service.ts';
import { KUBERNETES } from '../../../broker/client/agent/kubernetes/service.ts';
import { serveHere } from '../../fakes/agent/agent.ts';
import { socketClient } from '../../fakes/agent/agent-grpc.ts';

const bytes = fc.uint8Array({ maxLength: 24 });
/** Mostly well-formed fields, because random bytes rarely get past the first tag. */
const field = fc
  .tuple(fc.integer({ min: 1, max: 15 }), bytes)
  .map(([id, value]) => [8 * id + 2, value.length, ...value]);
const messages = fc.array(
  fc.oneof(
    field,
    field,
    field,
    bytes.map((raw) => [...raw]),
  ),
  { maxLength: 4 },
);
const result = async () => ({ ciphertext: Buffer.from('c'), plaintext: Buffer.from('p'), version: 1 });

async function* watchKeys() {
  yield { keys: [{ key: 'k', versions: [{ version: 1, state: 'active' }] }] };
}

test.each([
  ['/lastmile.v1.KeyUse/Sign', GRPC, []],
  ['/v2.KeyManagementService/Encrypt', KUBERNETES, ['--kms-key', 'k']],
])('%s answers every random message with success or REQUEST_INVALID', async (path, service, args) => {
  using agent = await serveHere(
    service,
    { encrypt: result, watchKeys, transport: { unary: result } } as never,
    args,
  );
  using client = socketClient(agent.socket);
  const outcomes = new Set<string>();
  for (const message of await fc.sample(messages, { numRuns: 150 }))
    outcomes.add(
      await client.call(path, Buffer.from(message.flat())).then(
        () => 'OK',
        (error) => error.reason,
      ),
    );
  expect([...outcomes].sort()).toEqual(['OK', 'REQUEST_INVALID']);
});
