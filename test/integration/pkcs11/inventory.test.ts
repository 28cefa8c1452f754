/** Runs `lastmile inventory`, and the guides to adoption and PEM import as written, against a real broker. */

import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Inventory } from '../../../broker/cli/commands/inventory/token-inventory.ts';
import { Guide, type Reader } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { allowPayments, PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';

const P11 = `pkcs11-tool --module ${MODULE} --token-label lastmile-a --login --pin env:PIN`;
let instance: RunningInstance;
let reader: Reader;
let adoption: Guide;

async function shell(command: string): Promise<string> {
  const { code, printed } = await adoption.run(command);
  expect(code, printed).toBe(0);
  return printed;
}

async function inventory(...more: string[]): Promise<Inventory> {
  return JSON.parse(await shell(`lastmile inventory --json ${more.join(' ')}`));
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      await allowPayments(directory, 'legacy', 'legacy/*');
      await allowPayments(directory, 'moved', 'moved/*');
    },
  });
  const cwd = dirname(instance.directory);
  const objects = join(instance.directory, 'tokens/a/objects');
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  writeFileSync(join(cwd, 'softhsm2.conf'), `directories.tokendir = ${objects}\n`);
  writeFileSync(join(cwd, 'message'), 'a file to sign\n');
  // The token's files must keep belonging to the worker's user.
  mkdirSync(join(cwd, 'bin'));
  writeFileSync(
    join(cwd, 'bin/pkcs11-tool'),
    `#!/bin/sh\nPATH=\${PATH#*:} pkcs11-tool "$@" && chown -R --reference='${objects}' '${objects}'\n`,
    { mode: 0o755 },
  );
  const env = {
    PATH: `${join(cwd, 'bin')}:${process.env['PATH']}`,
    SOFTHSM2_CONF: join(cwd, 'softhsm2.conf'),
    PIN: readFileSync(join(instance.directory, 'secrets/token-a.pin'), 'utf8').trimEnd(),
    P12_PASSWORD: 'test',
  };
  reader = { cwd, env };
  adoption = new Guide('docs/guides/import-keys.md', reader).only('Adopt an HSM');
  await shell(`${P11} --keypairgen --key-type rsa:2048 --id c001 --label 'Code Signing'
${P11} --keygen --key-type AES:32 --id c002 --label 'backup key' --extractable --sensitive
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout old.key -subj /CN=old -out old.crt
${P11} --write-object old.crt --type cert --id c003 --label "$(printf 'old\\033[2J\\nforged')"`);
  await shell('lastmile sign payments/jwt message --as payments');
});

afterAll(() => instance?.stop());

it("`inventory` lists a token's objects, including those Lastmile does not manage, with each key's workloads, and is audited", async () => {
  const { objects } = await inventory('--token a');
  const find = (label: string) => objects.find((one) => one.label.startsWith(label));
  expect(find('payments/jwt#1')).toMatchObject({ key: 'payments/jwt', version: 1, users: [PAYMENTS] });
  expect(find('payments/data#1')).toMatchObject({ algorithm: 'AES-256', users: [], postQuantum: true });
  expect(find('Code Signing')).toMatchObject({ key: '', users: null, postQuantum: false, unreadFlags: [] });
  expect(find('old')).toMatchObject({ kind: 'certificate', certificate: { subject: 'CN=old' } });
  const printed = await adoption.follow('List the keys');
  expect(printed).not.toContain('\x1b');
  expect(printed).not.toMatch(/^forged/m);
  expect(await shell('lastmile audit query --operation Admin.ListTokenObjects')).toContain('human/operator');
});

it('writes a CBOM whose references all resolve', async () => {
  await adoption.follow('Write a CBOM');
  const text = readFileSync(join(reader.cwd, 'cbom.json'), 'utf8');
  const { components, dependencies, compositions } = JSON.parse(text);
  const refs = components.map((one: Record<string, string>) => one['bom-ref']);
  expect(new Set(refs).size).toBe(refs.length);
  expect(refs).toEqual(expect.arrayContaining([...new Set(text.match(/(?<=")(algorithm|object):[^"]+/g))]));
  expect(dependencies.map(({ ref }: { ref: string }) => ref)).toEqual(['token:a', 'token:b']);
  expect(compositions).toEqual([{ aggregate: 'complete' }]);
});

it('`inventory --adopt` needs confirmation, leaves the HSM key unchanged, and can be repeated and undone', async () => {
  const flags = async () => (await inventory()).objects.map((one) => [one.ckaId, one.label, one.flags]);
  const sign = 'lastmile sign legacy/Code-Signing message --as payments';
  await shell('lastmile keys create moved/own --purpose sign --algorithm ES256');
  const before = await flags();
  expect((await adoption.run('lastmile inventory --adopt --prefix legacy')).code).toBe(2);
  expect(await adoption.run('lastmile inventory --adopt --prefix moved --yes')).toMatchObject({
    code: 1,
    printed: expect.stringContaining('would let its workloads use moved/Code-Signing at once'),
  });
  await adoption.follow('Adopt the keys');
  await shell(sign);
  expect(await shell('lastmile inventory --adopt --prefix other')).toContain('Keys to adopt: 0');
  await adoption.next('Undo');
  expect((await adoption.run(sign)).code).toBe(1);
  expect(await flags()).toEqual(before);
  await adoption.next('Undo');
  await shell(sign);
  expect(adoption.left()).toEqual([]);
});

it('imports a PKCS#12 key as the guide says, and leaves no temporary key', async () => {
  await shell('openssl pkcs12 -export -inkey old.key -in old.crt -passout env:P12_PASSWORD -out key.p12');
  const guide = new Guide('docs/guides/import-keys.md', reader)
    .without('Adopt an HSM')
    .without('Adopt a key')
    .without('Preview narrowing')
    .without('Unverified attributes');
  await guide.follow();
  expect(guide.left()).toEqual([]);
  expect(await shell('lastmile public-key moved/signing --as payments')).toBe(
    await shell('openssl pkey -in old.key -pubout'),
  );
  expect((await inventory()).objects.filter(({ label }) => label.startsWith('import-'))).toEqual([]);
});

it('`inventory --adopt` adopts the remaining keys after one fails, and exits 1', async () => {
  // The certificate c003 is for another key, so the first key fails its self-test.
  await shell(`${P11} --keypairgen --key-type EC:prime256v1 --id c003 --label a-mismatched
${P11} --delete-object --type pubkey --id c003
${P11} --keypairgen --key-type EC:prime256v1 --id c004 --label b-valid`);
  const { code, out } = await typeIn(reader.cwd, ['inventory', '--adopt', '--yes', '--json']);
  expect(JSON.parse(out).results).toMatchObject([
    { key: 'adopted/a-mismatched', adopted: false },
    { key: 'adopted/b-valid', adopted: true },
  ]);
  expect(code).toBe(1);
});

it('lists the other tokens and exits 5 if a login is blocked', async () => {
  await instance.end();
  writeFileSync(join(instance.directory, 'secrets/token-b.pin'), 'not-the-pin\n');
  instance = await instance.serveAgain();
  const { code, out, err } = await typeIn(reader.cwd, ['inventory', '--json']);
  expect(new Set((JSON.parse(out) as Inventory).objects.map(({ token }) => token))).toEqual(new Set(['a']));
  expect(err).toContain('token b was not listed (TOKEN_LOGIN_BLOCKED');
  expect(code).toBe(5);
});
