/** Follows docs/guides/import-keys.md on a real broker and SoftHSM2. */

import { randomBytes, verify } from 'node:crypto';
import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, workload } from '../../fakes/instance/instance-clients.ts';
import { placeForeign } from '../../fakes/instance/instance-tokens.ts';

const RULE = `
  - id: legacy-keys
    workloads: [spiffe://example.org/ns/payments/sa/api]
    keys: [legacy/**]
    operations: [sign]
`;
const OMITS = ['CKA_NEVER_EXTRACTABLE', 'CKA_ALWAYS_SENSITIVE'];

let instance: RunningInstance;
beforeAll(async () => {
  instance = await startInstance({
    async prepare(directory) {
      await appendFile(join(directory, 'policy.yaml'), RULE);
      const file = join(directory, 'lastmile.yaml');
      const overrides = `$&\n$1overrides: { omits: [${OMITS}] }`;
      await writeFile(file, (await readFile(file, 'utf8')).replace(/^( +)profile: softhsm2.*/m, overrides));
    },
  });
});
afterAll(() => instance?.stop());

const keys = (...args: readonly string[]) => runLastmile(['keys', ...args, '--instance', instance.directory]);
const importing = (key: string) => [
  'import',
  key,
  '--purpose',
  'sign',
  '--algorithm',
  'ES256',
  '--token',
  'a',
];
const place = (ckaId: string, label: string, notSensitive = false) =>
  placeForeign(
    { directory: instance.directory, token: 'a' },
    { make: 'pair', type: 'ec', ckaId, label, notSensitive },
  );

it('`keys import` previews attribute restrictions with --dry-run, and a key imported --as-is still signs after a restart', async () => {
  const ckaId = randomBytes(256).toString('hex');
  const spki = await place(ckaId, 'old');
  const preview = await keys(...importing('legacy/old'), '--cka-id', ckaId, '--narrow', '--dry-run');
  expect(preview).toContain('CKA_SIGN_RECOVER: true -> false');
  expect(await keys(...importing('legacy/old'), '--label', 'old', '--as-is')).toMatch(/warning: .*unwrap/);

  await instance.end();
  instance = await instance.serveAgain();
  const shown = await keys('show', 'legacy/old');
  expect(shown).toMatch(/extra usages: +decrypt, unwrap \(/);
  expect(shown).toMatch(/unverified: +CKA_NEVER_EXTRACTABLE, CKA_ALWAYS_SENSITIVE \(omitted on a\)/);
  const [version] = JSON.parse(await keys('show', 'legacy/old', '--json'));
  expect(version.replicas).toMatchObject([{ state: 'live', unverifiedAttributes: OMITS }]);

  const [admin, client] = [await operator(instance), await workload(instance, 'payments')];
  try {
    const message = Buffer.from('hello');
    const { signature } = await client.sign({ key: 'legacy/old', algorithm: 'ES256', message });
    const key = { key: spki, format: 'der', type: 'spki', dsaEncoding: 'ieee-p1363' } as const;
    expect(verify('sha256', message, key, signature)).toBe(true);
    const [adopted, , previewed] = await entries(admin, { operation: 'Admin.ImportKey', limit: 3 });
    expect(adopted?.detail).toMatchObject({
      asIs: true,
      extraUsages: ['decrypt', 'unwrap'],
      object: { ckaId },
    });
    expect(previewed?.detail).toMatchObject({ dryRun: true });
  } finally {
    await Promise.all([admin.close(), client.close()]);
  }
});

it('refuses to import a key with CKA_SENSITIVE false, even if token overrides skip other attribute checks', async () => {
  await place('0b', 'readable', true);
  await expect(keys(...importing('legacy/readable'), '--cka-id', '0b', '--as-is')).rejects.toThrow(
    'CKA_SENSITIVE is false',
  );
});
