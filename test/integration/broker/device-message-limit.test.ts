/** Token `a` accepts 2,048 bytes in one call. Token `b` has no limit. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const RULES = `
  - {id: all, workloads: ["${PAYMENTS}"], keys: [all/*], operations: [encrypt, decrypt, re-encrypt, generate-data-key]}
  - {id: blind, workloads: ["${PAYMENTS}"], keys: [blind/*], operations: [encrypt, re-encrypt]}
  - {id: once, workloads: ["${PAYMENTS}"], keys: [once/*], operations: [encrypt, generate-data-key], limits: [{max: 1, per: life, by: key}]}
`;
let instance: RunningInstance;
const read = (name) => readFileSync(join(instance.directory, name), 'latin1');
const attempt = (line, as = 'payments') =>
  typeIn(instance.directory, `${line} --as ${as} --instance . --timeout 120 --json`.split(' '));
async function run(line, as) {
  const { code, out, err } = await attempt(line, as);
  expect(code, err).toBe(0);
  return JSON.parse(out);
}
const create = (key, tokens) =>
  run(`keys create ${key} --purpose encrypt --algorithm A256GCM ${tokens}`, 'operator');
function encrypt(key, bytes, options = '') {
  writeFileSync(join(instance.directory, 'plain'), 'x'.repeat(bytes));
  return run(`encrypt ${key} plain --out sealed${options}`);
}
async function expectToDecrypt(key, options = '') {
  await run(`decrypt ${key} sealed --out opened${options}`);
  expect(read('opened')).toBe(read('plain'));
}
async function encryptThenMove(key) {
  await create(key, '--token b');
  expect((await encrypt(key, 30_000, ' --associated-data row')).format).toBe('lastmile-ciphertext');
  await run(`keys prepare ${key} --token a --reason move`, 'operator');
  await run(`keys activate ${key}@2 --reason move`, 'operator');
}

beforeAll(async () => {
  instance = await startInstance({
    async prepare(directory) {
      await endPolicyWith(directory, RULES);
      await editYaml({ directory }, (yaml) =>
        yaml.setIn(['tokens', 0, 'overrides'], { max_message_bytes: 2048 }),
      );
    },
  });
  await create('all/a', '--token a');
});
afterAll(() => instance?.stop());

// The broker adds 21 bytes and the key's name to the associated data.
it.each([
  [2021, 1, 'lastmile-ciphertext'],
  [2022, 1, 'lastmile-envelope-v2'],
  [1500, 1000, 'lastmile-envelope-v2'],
  [65_536, 1, 'lastmile-envelope-v2'],
])(
  'on a token with a 2,048-byte limit, encrypts %i bytes with %i bytes of associated data in the format %s',
  async (bytes, associated, format) => {
    const options = ` --associated-data ${'a'.repeat(associated)}`;
    expect(await encrypt('all/a', bytes, options)).toMatchObject({ format });
    await expectToDecrypt('all/a', options);
  },
);

it('encrypts on the token without a message size limit if the key is on both tokens', async () => {
  await create('all/both', '--token a --token b');
  for (let i = 0; i < 4; i++) expect((await encrypt('all/both', 2040)).format).toBe('lastmile-ciphertext');
});

it('a retried encryption of a message too large for the HSM needs a new data key, and is charged again', async () => {
  await create('once/a', '--token a');
  const id = ` --request-id ${'r'.repeat(64)}`;
  await encrypt('once/a', 3000, id);
  expect((await attempt(`encrypt once/a plain --out sealed${id}`)).err).toContain('RATE_LIMITED');
});

it("an oversized SDK request fails with OPERATION_UNSUPPORTED and states the token's message size limit", async () => {
  await using client = await workload(instance, 'payments');
  const input = { key: 'all/a', plaintext: 'x', associatedData: Buffer.alloc(2048) };
  expect(await refusal(client.encrypt(input))).toMatchObject({
    reason: 'OPERATION_UNSUPPORTED',
    performed: 'no',
    message: expect.stringMatching(/2075 bytes.*2074 of associated data.*at most 2048.*shorten/),
    metadata: { max_message_bytes: '2048' },
  });
});

it('`re-encrypt` converts a large ciphertext to envelope encryption after its key moves to a token with a size limit', async () => {
  await encryptThenMove('all/moved');
  const line = 're-encrypt sealed --associated-data row';
  expect(await run(line)).toMatchObject({ reEncrypted: 1 });
  expect(read('sealed')).toMatch(/^lastmile-envelope-v2/);
  await expectToDecrypt('all/moved', ' --associated-data row');
  expect(await run(line)).toMatchObject({ upToDate: 1 });
  const { verifierKeys } = await run('audit verifier-key', 'auditor');
  expect(await run(`audit verify --verifier-key ${verifierKeys[0]}`, 'auditor')).toMatchObject({
    isSound: true,
  });
  expect((await run('audit list --key all/moved --decision deny', 'auditor')).entries).toEqual([]);
});

it('`re-encrypt` leaves the file unchanged and names the missing permissions if policy denies conversion to an envelope', async () => {
  await encryptThenMove('blind/moved');
  const before = read('sealed');
  expect(await attempt('re-encrypt sealed --associated-data row')).toMatchObject({
    code: 1,
    err: expect.stringMatching(/decrypt and generate-data-key.*POLICY_DENIED/s),
  });
  expect(read('sealed')).toBe(before);
});
