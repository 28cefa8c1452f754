import { rootCertificates } from 'node:tls';
import { expect, it, onTestFinished, vi } from 'vitest';
import { callFor } from '../../../../test/fakes/key-use/key-use-fixture.ts';
import { leafHash } from '../../../audit/tlog/hash.ts';
import { brokerBinding, tlsKeyDigest } from '../../../proto/broker-evidence.ts';
import { serveBrokerAttestation } from './broker-attestation-service.ts';

const nonce = Buffer.alloc(32, 1);
const entry = Buffer.from('the manifest');
const NONE = Buffer.alloc(0);

function broker(script = 'printf %s "$LASTMILE_BINDING$BROKER_SECRET"') {
  const methods = { serve: vi.fn(), auditRead: vi.fn() };
  serveBrokerAttestation(
    methods,
    {
      source: () => ({ kind: 'nitro', command: ['/bin/sh', '-c', script] }),
      certificate: () => rootCertificates[0],
      manifest: { current: 0 },
    },
    {
      reader: {
        getEntry: async () => entry,
        getReceipt: async () => 'receipt',
        witnessedCheckpoint: vi.fn(),
      },
      verifierKeys: () => ['log key'],
      otherOrigins: () => [],
      otherAddresses: () => [],
    },
  );
  const [, , handler] = methods.serve.mock.lastCall;
  const request = { nonce, tpmPcrs: [], tpmCredentialBlob: NONE, tpmEncryptedSecret: NONE };
  return {
    ...methods,
    attest: (more = {}, decision = {}) => handler({ ...request, ...more }, { decision }, callFor()),
  };
}

it("gives the evidence command the binding but not the broker's environment, and audits the binding", async () => {
  vi.stubEnv('BROKER_SECRET', 'secret');
  onTestFinished(() => void vi.unstubAllEnvs());
  const { attest, auditRead } = broker();
  const binding = brokerBinding(
    nonce,
    tlsKeyDigest(rootCertificates[0]),
    'log key',
    leafHash(entry),
  ).toString('hex');
  expect(String((await attest()).evidence)).toBe(binding);
  expect(auditRead.mock.lastCall[1]).toMatchObject({ binding });
});

it('denies the runtime manifest to a role with a scope', async () => {
  await expect(broker().attest({}, { scope: { keys: ['app/*'] } })).rejects.toMatchObject({
    reason: 'POLICY_DENIED',
    message: expect.stringContaining('unscoped role'),
  });
});

it.each([
  ['a short nonce', { nonce: nonce.subarray(1) }, 'nonce must be 32 bytes'],
  ['a long nonce', { nonce: Buffer.alloc(33) }, 'nonce must be 32 bytes'],
  ['an unknown PCR', { tpmPcrs: [24] }, 'PCRs 0 to 23'],
  ['too many PCRs', { tpmPcrs: Array(25).fill(0) }, 'PCRs 0 to 23'],
  [
    'a blob of the wrong length',
    { tpmCredentialBlob: Buffer.of(0, 2, 0), tpmEncryptedSecret: Buffer.of(0, 1, 0) },
    'TPM2B',
  ],
  [
    'an oversized blob',
    { tpmCredentialBlob: Buffer.alloc(0x406, 4), tpmEncryptedSecret: Buffer.of(0, 1, 0) },
    'TPM2B',
  ],
])('rejects %s', async (_what, request, message) => {
  await expect(broker().attest(request)).rejects.toThrow(message);
});

it('queues at most eight attestations', async () => {
  const { attest } = broker();
  const results = await Promise.allSettled(Array.from({ length: 9 }, () => attest()));
  expect(results.filter(({ status }) => status === 'rejected')).toMatchObject([
    { reason: { reason: 'BUSY' } },
  ]);
});

it('does not return empty evidence', async () => {
  await expect(broker('true').attest()).rejects.toThrow('it printed nothing');
});
