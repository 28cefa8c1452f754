import { expect, it, vi } from 'vitest';
import { callerOf, callFor } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { codec } from '../../proto/codec.ts';
import { attestationHandlers } from './attestation-service.ts';
import { operationHandler } from './operation-handler.ts';

it('does not decode an encryption context with thousands of pairs', async () => {
  const run = vi.fn(async () => ({}));
  const handler = operationHandler({ once: () => run }, 'Encrypt', run, () => ({}));
  const encryptionContext = { ...Array(5000).fill('a') };
  const payload = codec('lastmile.v1.EncryptRequest').encode({ encryptionContext });
  await expect(handler(callerOf(), callFor(), payload)).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
  expect(run).not.toHaveBeenCalled();
});

it.each([
  ['no statement source is configured', false, [{ content: Buffer.alloc(1 << 20) }]],
  ['it exceeds the allowance for statements', true, [{ content: Buffer.alloc(2 << 20) }]],
  ['it has thousands of fields', true, Array(5000).fill({ content: Buffer.alloc(190) })],
])('rejects a large Attest request if %s', async (_why, hasSources, evidence) => {
  const { Attest } = attestationHandlers({ statements: { hasSources } });
  await expect(Attest({}, codec('lastmile.v1.AttestRequest').encode({ evidence }))).rejects.toThrow(
    'the request is larger than',
  );
});
