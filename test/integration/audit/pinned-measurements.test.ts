/** Deploys new enclave images against a real broker. Only an image that no operator pinned leaves an open finding. */

import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../../broker/client/client.ts';
import { createNitro, nitroPcrs } from '../../fakes/identity/enclaves.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { operator } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const ENCLAVE = 'spiffe://example.org/enclave/signer';
const hex = (byte: string) => byte.repeat(48);

test('automatically acknowledges the finding for a new enclave image if the configuration or a policy rule pins its PCR value', async () => {
  const nitro = await createNitro();
  const instance = await startInstance({
    prepare: async (directory) => {
      writeFileSync(join(directory, 'nitro.pem'), nitro.rootPem);
      const source = { name: 'nitro', type: 'nitro', roots: 'nitro.pem', spiffe_id: ENCLAVE };
      await editYaml({ directory }, (yaml) => {
        const hardware = [{ ...source, require: { pcr0: [hex('01'), hex('aa')] } }];
        yaml.set('attestation', { self_signed: true, hardware });
        yaml.set('anomaly_detection', { learning_period: '0s', acknowledge_pinned: true });
      });
      appendFileSync(
        join(directory, 'policy.yaml'),
        `  - id: enclave
    workloads: [${ENCLAVE}]
    keys: [payments/jwt]
    operations: [sign]
    evidence: { issuer: [nitro] }
    when: 'claims.nitro.pcr1 in ["${hex('02')}", "${hex('bb')}"]'
`,
      );
    },
  });
  onTestFinished(() => instance.stop());
  const images = [
    nitroPcrs(),
    nitroPcrs().set(0, Buffer.alloc(48, 0xaa)),
    nitroPcrs().set(1, Buffer.alloc(48, 0xbb)),
    nitroPcrs().set(2, Buffer.alloc(48, 0xcc)),
  ];
  for (const pcrs of images) {
    const client = await connect({
      target: `127.0.0.1:${instance.workloadsPort}`,
      brokerId: 'spiffe://example.org/lastmile/broker',
      deadlineMs: 60_000,
      evidence: { from: 'callback', kind: 'nitro', get: ({ binding }) => nitro.document(binding, { pcrs }) },
      selfSigned: { trustBundleFile: join(instance.directory, 'pki/ca.crt') },
    });
    await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('m') });
    await client.close();
  }
  await using client = await operator(instance, 'operator');
  await vi.waitFor(async () => {
    const { findings } = await client.audit('ListFindings', { workload: ENCLAVE, includeAcknowledged: true });
    const pins = findings
      .filter(({ signal }) => signal === 'new-measurement')
      .map(({ acknowledgedReason }) => acknowledgedReason?.split(' pins ')[1] ?? 'open');
    expect(pins.sort()).toEqual([
      `nitro:pcr0=${hex('01')}`,
      `nitro:pcr0=${hex('aa')}`,
      `nitro:pcr1=${hex('bb')}`,
      'open',
    ]);
  }, 20_000);
});
