import { expect, onTestFinished, test } from 'vitest';
import { VerifierProcess } from '../../../broker/identity/verifier/parent/verifier-process.ts';
import { systemTimers } from '../../../hsm-adapters/processes/child-process.ts';
import { treeRoot } from '../../../hsm-adapters/processes/isolation.ts';

test.each([
  ['enclave-verifier', 'tdx', 32],
  ['tpm-verifier', 'tpm', 256],
])('the %s answers a flood with BUSY, and keeps serving', async (name, type, limit) => {
  const verifier = new VerifierProcess({
    name,
    user: undefined,
    root: treeRoot(),
    timers: systemTimers,
    log: () => undefined,
  });
  onTestFinished(() => verifier.trust([]));
  await verifier.trust([{ name: 'source', type, roots: [], collateral: [] }]);
  const ask = () =>
    verifier
      .ask({ source: 'source', content: 'AAAA', seed: '', binding: '00', now: 0 })
      .catch((error) => error)
      .then(({ reason }) => reason);
  const reasons = await Promise.all(Array.from({ length: limit + 2 }, ask));
  expect(reasons).toEqual([...Array(limit).fill('EVIDENCE_INVALID'), 'BUSY', 'BUSY']);
  expect([await ask(), verifier.status.restarts]).toEqual(['EVIDENCE_INVALID', 0]);
});
