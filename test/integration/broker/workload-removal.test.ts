// @module-tag slow

import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { openCa } from '../../../broker/cli/commands/ca/authority/own-ca.ts';
import type { CliContext } from '../../../broker/cli/shared/context.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { useSources } from '../../fakes/runner/test-build.ts';
import { startTreasury, type Treasury } from '../approvals/treasury.ts';

useSources();

const CA = '--ca-dir ca --ca-passphrase-file passphrase';
const outside = await SvidIssuer.create();
let treasury: Treasury;
let cwd: string;

const idOf = (name: string) => `spiffe://example.org/workload/${name}`;
const read = (file: string) => readFileSync(join(cwd, file), 'utf8');
const save = (file: string, text: string) => writeFileSync(join(cwd, file), text, { mode: 0o600 });
const run = (line: string) => typeIn(cwd, line.split(' '), 'message', { LASTMILE_INSTANCE: cwd });
const add = (name: string, flags = '') => succeed(`workload add ${name} --key shop/k --allow sign ${flags}`);

async function succeed(line: string) {
  const { code, out, err } = await run(line.trim());
  expect(code, err).toBe(0);
  return out;
}

/** Returns `OK`, or the reason of the refusal. */
async function sign(name: string) {
  const { code, err } = await run(`sign shop/k --algorithm ES256 --as ${name}`);
  return code === 0 ? 'OK' : (/[A-Z]+_[A-Z]+/.exec(err)?.[0] ?? err);
}

/** Writes a profile that has its own copy of the credentials, as another host would. */
function saveProfile(name: string, { certificate, key }: Record<'certificate' | 'key', string>) {
  save(`${name}.pem`, certificate);
  save(`${name}.key`, key);
  const profile = { ...JSON.parse(read('client/operator.json')), maintained: undefined };
  save(`client/${name}.json`, JSON.stringify({ ...profile, certificate: `${name}.pem`, key: `${name}.key` }));
}

function filesOf(name: string) {
  const { certificate, key } = JSON.parse(read(`client/${name}.json`));
  return { certificate: read(certificate), key: read(key) };
}

beforeAll(async () => {
  treasury = await startTreasury(async (directory) => {
    cwd = directory;
    save('passphrase', 'a long enough passphrase');
    const flags = { caDir: 'ca', caPassphraseFile: 'passphrase' };
    const ca = await openCa({ cwd, env: {} } as CliContext, flags, 'example.org');
    save('bundle.pem', [read('pki/ca.crt'), ca.certificate, outside.certificate].join('\n'));
    save('lastmile.yaml', read('lastmile.yaml').replace(/^trust_bundle:.*/m, 'trust_bundle: bundle.pem'));
  });
});
afterAll(() => treasury?.instance.stop());

it.each([
  ['development', ''],
  ['bootstrap', CA],
])('ends each certificate of the %s CA, and gives the name a new key at once', async (name, flags) => {
  await add(name, flags);
  for (const copy of [`${name}-1`, `${name}-2`]) {
    saveProfile(copy, filesOf(name));
    await succeed(`workload remove ${name}`);
    expect(await add(name, flags)).toMatch(/certificate: +replace/);
    expect([await sign(name), await sign(copy)]).toEqual(['OK', 'CREDENTIAL_FROZEN']);
    expect(filesOf(name).key).not.toBe(filesOf(copy).key);
  }
  expect(JSON.parse(await add(name, `--json ${flags}`)).changed).toBe(false);
});

it('keeps a certificate ended after a rollback of the policy, and after every kind of unfreeze', async () => {
  await add('back');
  const before = read('policy.yaml');
  await succeed('workload remove back');
  expect(JSON.parse(await succeed('workload remove back --json')).changed).toBe(false);
  save('policy.yaml', before);
  await succeed('policy reload');
  const lift = `unfreeze cut-off ${idOf('back')} --reason test`;
  expect((await run(lift)).err).toContain('ended permanently');
  expect((await run(`${lift} --admit pki/back.crt`)).err).toContain('no key can be admitted');
  await succeed(`freeze workload ${idOf('back')} --reason test`);
  await succeed(`unfreeze workload ${idOf('back')} --new-credentials --reason test`);
  await succeed(lift);
  expect(await sign('back')).toBe('CREDENTIAL_FROZEN');
});

it('does not certify the old key again, from its file or from a CSR', async () => {
  await add('rekey', CA);
  const { key } = filesOf('rekey');
  await succeed('workload remove rekey');
  const request = (keyOptions: string) =>
    execFileSync('openssl', `req -new -subj /CN=x -out rekey.csr ${keyOptions}`.split(' '), {
      cwd,
      stdio: 'pipe',
    });
  request('-key client/rekey_key.pem');
  const refused = await run(`workload add rekey --key shop/k --allow sign --csr rekey.csr ${CA}`);
  expect(refused.err).toContain('the key of the removed workload');
  for (const file of ['rekey.pem', 'rekey.json']) rmSync(join(cwd, 'client', file));
  await add('rekey', CA);
  expect(filesOf('rekey').key).not.toBe(key);

  await succeed('workload remove rekey');
  request('-newkey ed25519 -noenc -keyout client/rekey_key.pem');
  await add('rekey', `--csr rekey.csr ${CA}`);
  expect(await sign('rekey')).toBe('OK');
});

it('does not certify a key that the workload has used, even without the old files', async () => {
  await add('used', CA);
  expect(await sign('used')).toBe('OK');
  await succeed('workload remove used');
  execFileSync('openssl', 'req -new -subj /CN=x -out used.csr -key client/used_key.pem'.split(' '), { cwd });
  for (const file of ['used.pem', 'used_key.pem', 'used.json']) rmSync(join(cwd, 'client', file));
  const refused = await run(`workload add used --key shop/k --allow sign --csr used.csr ${CA}`);
  expect(refused.err).toContain('the key of the removed workload');
  expect(existsSync(join(cwd, 'client/used.pem'))).toBe(false);
});

it('accepts a certificate from `ca issue` right after the removal', async () => {
  await add('remote', CA);
  await succeed('workload remove remote');
  for (const file of ['remote.pem', 'remote_key.pem']) rmSync(join(cwd, 'client', file));
  await succeed(`ca issue ${idOf('remote')} --out client/remote.pem ${CA}`);
  expect(await add('remote')).toMatch(/certificate: +keep/);
  expect(await sign('remote')).toBe('OK');
});

it('accepts a certificate from an offline `client add` right after the removal', async () => {
  await add('local');
  await succeed('workload remove local');
  await succeed(`client add local-2 --spiffe-id ${idOf('local')}`);
  expect(await add('local-2')).toMatch(/certificate: +keep/);
  expect(await sign('local-2')).toBe('OK');
});

it('keeps a removal through a restart, and does not show it as a freeze', async () => {
  await add('restart');
  const old = filesOf('restart');
  await succeed('workload remove restart');
  await treasury.instance.end();
  treasury.instance = await treasury.instance.serveAgain();
  saveProfile('restart-old', old);
  await add('restart');
  expect([await sign('restart'), await sign('restart-old')]).toEqual(['OK', 'CREDENTIAL_FROZEN']);
  expect(await succeed('status')).not.toContain(idOf('restart'));
  const listed = await succeed('freezes');
  expect(listed).toMatch(/^nothing is frozen\n\nREMOVED WORKLOAD/);
  expect(listed).toContain(`${idOf('restart')} `);
});

it('gives the name to another identity without the old files', async () => {
  await add('moved', CA);
  await succeed('workload remove moved');
  await add('moved', '--spiffe-id spiffe://example.org/ns/moved');
  expect(JSON.parse(read('client/moved.json')).workloadApi).toBe(true);
  expect(existsSync(join(cwd, 'client/moved_key.pem'))).toBe(false);
});

it("neither ends nor replaces an outside issuer's certificate", async () => {
  saveProfile('spire', await outside.issue(idOf('spire')));
  await add('spire');
  await succeed('workload remove spire');
  expect(await sign('spire')).toBe('POLICY_DENIED');
  expect(await add('spire')).toMatch(/certificate: +keep/);
  expect(await sign('spire')).toBe('OK');
});

it('ends the certificates of a shared ID only with its last workload', async () => {
  await add('one');
  saveProfile('two', filesOf('one'));
  await add('two');
  expect(await succeed('workload remove one')).toContain('shared with two');
  expect(await sign('two')).toBe('OK');
  await succeed('workload remove two');
  expect(await sign('one')).toBe('CREDENTIAL_FROZEN');
});

it('does not end the certificate of a person, or of a client that another rule serves', async () => {
  expect(await succeed('workload remove alice')).toContain('shared with an approver');
  await succeed('approvals list --as alice');
  saveProfile('second', filesOf('payments'));
  expect(await succeed('workload remove second')).toContain('shared with payments');
  await succeed('keys mine --as payments');
});
