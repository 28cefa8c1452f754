import { expect, it, onTestFinished } from 'vitest';
import { startInstance } from '../../fakes/instance/instance.ts';
import { operator, status } from '../../fakes/instance/instance-clients.ts';
import { CountingCryptoki, ckaIdOf } from '../../fakes/modules/counting-cryptoki.ts';

it('detects direct signing with pkcs11-tool at the next scheduled reconciliation', async () => {
  const shim = new CountingCryptoki();
  onTestFinished(() => shim.remove());
  const instance = await startInstance({ prepare: (directory) => shim.install(directory) });
  onTestFinished(async () => void (await instance.stop()));
  const admin = await operator(instance);
  onTestFinished(() => admin.close());
  const auditor = await operator(instance, 'auditor');
  onTestFinished(() => auditor.close());

  await shim.signWithTool({ ...instance, token: 'a' }, await ckaIdOf(auditor, 'payments/jwt'));

  await instance.says(/not sent by the broker/);
  expect((await status(admin)).warnings.filter((text) => text.startsWith('direct HSM access'))).toEqual([
    expect.stringContaining(
      'direct HSM access: payments/jwt#1 on token a: 1 call counted by the token but not sent by the broker;',
    ),
  ]);
});
