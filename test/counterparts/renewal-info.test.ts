import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { issuingCa } from '../fakes/certificates/issuing-ca.ts';
import { operator, workload } from '../fakes/instance/instance-clients.ts';
import { startPublishingInstance } from '../fakes/instance/publishing-instance.ts';
import { built, counterpart, GO, goInstall, HERE, must } from './support.ts';

const MODULE = join(HERE, 'renewal');

counterpart('certificate renewal information (RFC 9773), read by the Go ACME client acmez', [GO], () => {
  test('acmez gets a certificate’s renewal window, which moves into the past on revocation', async () => {
    const tools = await built(
      'renewal-info',
      [MODULE],
      async (place) => void (await goInstall(MODULE, place, '.')),
    );
    const instance = await startPublishingInstance();
    onTestFinished(async () => void (await instance.stop()));
    await using client = await workload(instance, 'payments');
    await using admin = await operator(instance);
    using ca = await issuingCa(instance, client);
    const { leaf } = await ca.issue(3600);
    /** Returns the renewal times in seconds after the certificate's notBefore. */
    const ask = async (): Promise<number[]> => {
      const env = { SSL_CERT_FILE: join(instance.directory, 'pki/ca.crt') };
      const said = await must(join(tools, 'renewal'), [`${instance.origin}/renewalInfo`], {
        env,
        input: String(leaf),
      });
      return said.split(' ').map((time) => Number(time) - leaf.validFromDate.getTime() / 1000);
    };
    const [start, end, again] = await ask();
    expect([start, end]).toEqual([2400, 3000]);
    expect(again).toBeGreaterThanOrEqual(150);
    await admin.admin('RevokeCertificates', { certificates: [leaf.raw], reason: 'incident' });
    expect((await ask()).slice(0, 2)).toEqual([-7200, -3600]);
  }, 300_000);
});
