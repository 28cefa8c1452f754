/** The two steps of TPM attestation, between swtpm and the sandboxed verifier. */

import { createPublicKey } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { openTpm } from '../../../broker/client/identity/tpm.ts';
import { evidenceBinding } from '../../../broker/proto/hardware-evidence.ts';
import { attestSigningInput, keyThumbprint, signWithKey } from '../../../broker/proto/key-signature.ts';
import { AttestingFixture } from '../../fakes/identity/attesting-fixture.ts';
import { createTpmCa } from '../../fakes/identity/ek-certificate.ts';
import { configWith, openIssuers } from '../../fakes/identity/issuers-fixture.ts';
import { startSwtpm } from '../../fakes/identity/swtpm.ts';

test('a TPM credential activation is accepted only with the broker challenge for which it was issued', async () => {
  await using stack = new AsyncDisposableStack();
  const ca = await createTpmCa();
  const machine = stack.adopt(await startSwtpm(ca), (running) => running.stop());
  const roots = join(machine.directory, 'roots.pem');
  writeFileSync(roots, ca.rootPem, { mode: 0o600 });
  const { reloader } = stack.use(await openIssuers());
  const hardware = [{ name: 'fleet', type: 'tpm', roots, spiffe_id: 'spiffe://example.org/machine/{ek}' }];
  await (await reloader.prepare(configWith({}, { hardware }))).commit();
  const broker = stack.adopt(new AttestingFixture(['one']), (open) => open.close());
  broker.hardware = reloader.hardware;
  const job = await broker.start().connect();
  const tpm = await openTpm({ tcti: machine.tcti });
  const step = await broker.call(job, 'GetChallenge', { tpmKeys: tpm.keys });
  const activation = {
    credentialBlob: step.tpmCredentialBlob,
    encryptedSecret: step.tpmEncryptedSecret,
    pcrs: step.tpmPcrs,
  };
  const attest = async ({ challenge }) => {
    const content = await tpm.evidence(
      activation,
      evidenceBinding(challenge, keyThumbprint(createPublicKey(job.key))),
    );
    const request = { challenge, evidence: [{ kind: 'tpm', content }], bindToKey: false };
    return broker.call(job, 'Attest', {
      ...request,
      keySignature: signWithKey(job.key, attestSigningInput(request)),
    });
  };

  expect((await attest(await broker.call(job, 'GetChallenge'))).reason).toMatch(/^EVIDENCE_/);
  expect((await attest(step)).identity).toMatchObject({
    spiffeId: `spiffe://example.org/machine/${machine.ek}`,
    evidence: [{ kind: 'tpm', claims: { ek: machine.ek, pcr7: await machine.pcr(7) } }],
  });
  expect(reloader.hardware.verifiers.enclave.status).toBeUndefined();
});
