import { execFileSync } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { parseDocument } from 'yaml';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { operator, workload } from '../../fakes/instance/instance-clients.ts';
import { startNss } from './nss-module.ts';

const GUIDE = readFileSync(new URL('../../../docs/guides/migrate-ciphertexts.md', import.meta.url), 'utf8');

it('decrypts and migrates an OAEP block from OpenSSL, and rejects other paddings', async () => {
  const instance = await startInstance({
    prepare: async (directory) => {
      const config = parseDocument(readFileSync(join(directory, 'lastmile.yaml'), 'utf8'));
      const nss = startNss(roleUsers({ uidBase: config.getIn(['isolation', 'uid_base']) }).worker(2));
      onTestFinished(nss.stop);
      const { groups: _groups, hangLimitMs: _limit, pin, ...token } = nss.tokens[0];
      config.addIn(['tokens'], { ...token, pin: { file: pin.path } });
      writeFileSync(join(directory, 'lastmile.yaml'), String(config));
      appendFileSync(join(directory, 'policy.yaml'), /```yaml(.*?)```/s.exec(GUIDE)[1]);
    },
  });
  onTestFinished(() => instance.stop());
  const key = 'legacy/cards';
  const admin = await operator(instance);
  onTestFinished(() => admin.close());
  await admin.admin('CreateKey', {
    key,
    purpose: 'encrypt',
    algorithms: ['RSA-OAEP-256'],
    modulusBits: 2048,
    tokens: ['first'],
  });
  await using client = await workload(instance, 'payments');
  writeFileSync(join(instance.directory, 'public.pem'), (await client.getPublicKey({ key })).pem);
  const documented = /^openssl (.*)/m.exec(GUIDE)[1];
  const request = (line) => ({
    key,
    raw: { version: 1 },
    ciphertext: execFileSync('openssl', line.split(' '), { cwd: instance.directory, input: 'hello' }),
  });
  for (const other of [documented.replaceAll('sha256', 'sha1'), documented.replace(/oaep .*/, 'pkcs1')])
    await expect(client.decrypt(request(other))).rejects.toMatchObject({ reason: 'CIPHERTEXT_REJECTED' });
  const { ciphertext } = await client.reEncrypt(request(documented));
  for (const input of [request(documented), { key, ciphertext }])
    expect(Buffer.from((await client.decrypt(input)).plaintext).toString()).toBe('hello');
});
