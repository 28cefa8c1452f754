/** A hardware source in a running broker: checked, attested, audited and carried through an upgrade. */

import { createPublicKey, hash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Connection, GET_IDENTITY, newHolder } from '../../../bench/identity/attesting.ts';
import { codec } from '../../../broker/proto/codec.ts';
import { evidenceBinding } from '../../../broker/proto/hardware-evidence.ts';
import { attestSigningInput, keyThumbprint, signWithKey } from '../../../broker/proto/key-signature.ts';
import { createTpmCa } from '../../fakes/identity/ek-certificate.ts';
import { createIntel, createNitro, nitroPcrs } from '../../fakes/identity/enclaves.ts';
import { createSoftTpm } from '../../fakes/identity/soft-tpm.ts';
import { runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, status } from '../../fakes/instance/instance-clients.ts';
import { lastmile } from '../../fakes/instance/instance-people.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';

test('workloads authenticate with Nitro, TDX and TPM evidence, are audited and can be frozen, including across a broker upgrade', async () => {
  await using stack = new AsyncDisposableStack();
  const [nitro, tdx] = await Promise.all([createNitro(), createIntel('tdx')]);
  const ca = await createTpmCa();
  const [stolen, spare] = await Promise.all([createSoftTpm(ca), createSoftTpm(ca)]);
  const hardware = [
    {
      name: 'enclaves',
      type: 'nitro',
      roots: 'nitro.pem',
      require: { pcr0: ['01'.repeat(48)] },
      spiffe_id: 'spiffe://example.org/enclave',
    },
    {
      name: 'vms',
      type: 'tdx',
      roots: 'tdx.pem',
      collateral: ['tdx.json'],
      spiffe_id: 'spiffe://example.org/vm/{mrtd}/{rtmr1}',
    },
    { name: 'fleet', type: 'tpm', roots: 'tpm.pem', spiffe_id: 'spiffe://example.org/machine/{ek}' },
  ];
  const prepare = async (directory: string) => {
    await putFile({ directory }, 'nitro.pem', nitro.rootPem);
    await putFile({ directory }, 'tpm.pem', ca.rootPem);
    await putFile({ directory }, 'tdx.pem', tdx.rootPem);
    await putFile({ directory }, 'tdx.json', JSON.stringify(await tdx.collateral()));
    await editYaml({ directory }, (yaml) => yaml.set('attestation', { self_signed: true, hardware }));
  };
  const instance = stack.adopt(
    await startInstance({ prepare }),
    async (running) => void (await running.stop()),
  );
  const admin = stack.use(await operator(instance));
  const { key, secureContext } = await newHolder(instance);
  const attest = async (kind: string, make, tpmKeys?: Buffer) => {
    using connection = new Connection(instance.workloadsPort, secureContext);
    const call = async (name: string, request: object) =>
      codec(`lastmile.v1.${name}Response`).decode(
        await connection.call(
          `/lastmile.v1.Attestation/${name}`,
          codec(`lastmile.v1.${name}Request`).encode(request),
        ),
      );
    const { challenge, ...activation } = await call('GetChallenge', { tpmKeys });
    const content = make(evidenceBinding(challenge, keyThumbprint(createPublicKey(key))), activation);
    const request = { challenge, evidence: [{ kind, content }], bindToKey: false };
    return {
      content,
      ...(await call('Attest', { ...request, keySignature: signWithKey(key, attestSigningInput(request)) })),
    };
  };

  const { credential, content } = await attest('nitro', (binding) => nitro.document(binding));
  expect((await attest('tdx', (binding) => tdx.quote(binding))).identity.spiffeId).toMatch(
    new RegExp(`^spiffe://example.org/vm/${'d1'.repeat(48)}/[0-9a-f]{96}$`),
  );
  const roles = (await status(admin)).processes.map(({ role }) => role);
  expect(roles.filter((role) => role.endsWith('verifier'))).toEqual(['tpm-verifier', 'enclave-verifier']);
  const kept = await lastmile(instance, ['audit', 'evidence', hash('sha256', content), '--json']);
  expect(JSON.parse(kept.out)).toMatchObject({ kind: 'nitro', base64: content.toString('base64') });
  const bundle = join(instance.directory, 'enclave.bundle');
  const period = ['--workload', 'spiffe://example.org/enclave', '--from', '1h', '--out', bundle];
  expect(await lastmile(instance, ['audit', 'bundle', ...period])).toMatchObject({ code: 0 });
  expect(readFileSync(bundle, 'latin1')).toContain(content.toString('base64'));
  const { verifierKey } = await admin.audit('GetCheckpoint', {});
  const verify = () => runLastmile(['audit', 'verify', bundle, '--verifier-key', verifierKey]);
  await verify();
  const changed = Buffer.concat([content.subarray(0, -1), Buffer.of(content.at(-1) ^ 1)]);
  const text = readFileSync(bundle, 'latin1');
  writeFileSync(bundle, text.replace(content.toString('base64'), changed.toString('base64')), 'latin1');
  await expect(verify()).rejects.toThrow(/ended with 4:.*does not match the digest/s);

  for (const value of [0xee, 0xff]) {
    const pcrs = nitroPcrs().set(0, Buffer.alloc(48, value));
    await expect(attest('nitro', (binding) => nitro.document(binding, { pcrs }))).rejects.toThrow(
      /`pcr0`.*enclaves/,
    );
  }
  const all = await entries(admin, {});
  const refused = all.filter(({ reason }) => reason === 'EVIDENCE_UNTRUSTED');
  expect(refused.map(({ detail }) => detail.pcr0)).toEqual(['ff'.repeat(48), 'ee'.repeat(48)]);
  const trusted = all.filter(({ operation }) => operation === 'renew-issuer-keys');
  expect(trusted.map(({ detail }) => detail.issuer)).toEqual(['fleet', 'vms', 'enclaves']);

  const attestTpm = (tpm) =>
    attest(
      'tpm',
      (binding, { tpmCredentialBlob: credentialBlob, tpmEncryptedSecret: encryptedSecret, tpmPcrs: pcrs }) =>
        tpm.evidence({ credentialBlob, encryptedSecret, pcrs }, binding),
      tpm.keys,
    );
  const machine = await attestTpm(stolen);
  expect(machine.identity.spiffeId).toBe(`spiffe://example.org/machine/${stolen.ek}`);
  const ek = ['claim', `fleet:ek=0x${stolen.ek.toUpperCase()}`, '--reason', 'INC-1'];
  expect(await lastmile(instance, ['freeze', ...ek])).toMatchObject({ code: 0 });
  await expect(attestTpm(spare)).resolves.toHaveProperty('credential');

  expect(await lastmile(instance, ['upgrade', '--reason', 'a test'])).toMatchObject({ code: 0 });
  using connection = new Connection(instance.workloadsPort, secureContext);
  expect(
    String(await connection.call(GET_IDENTITY, undefined, { 'lastmile-credential': credential })),
  ).toContain('enclaves');

  await expect(
    connection.call(GET_IDENTITY, undefined, { 'lastmile-credential': machine.credential }),
  ).rejects.toThrow(/frozen/);
  await expect(attestTpm(stolen)).rejects.toThrow(/frozen/);
  expect(await lastmile(instance, ['unfreeze', ...ek])).toMatchObject({ code: 0 });
  await expect(attestTpm(stolen)).resolves.toHaveProperty('credential');

  await putFile(instance, 'tdx.json', '{');
  const checked = await lastmile(instance, ['config', 'check']);
  expect(checked.err).toMatch(/hardware\[1\]\.collateral\[0\]: .*not DCAP collateral/);
});
