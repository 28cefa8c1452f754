import { execFileSync, spawnSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, it } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { typeIn } from '../../../test/fakes/commands/terminal.ts';
import { buildProgram } from '../program.ts';
import { isPathOption, outputRole, wordsOf } from './command-files.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());

const MAIN = join(import.meta.dirname, '../../main.ts');
const LOG = { origin: 'example.org/log', leafIndex: 7 };
const KEY = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' });
const SIGN = 'sign k app --algorithm ES256 --as payments';
const JWT = 'sign-jwt k claims --lifetime 1m --as payments';

const run = (line: string) => cli.run(line.split(' '));
const read = (name: string) => readFileSync(cli.path(name), 'utf8');

mkdirSync(cli.path('folder'));
writeFileSync(cli.path('app'), 'release');
writeFileSync(cli.path('claims'), '{}');
writeFileSync(cli.path('key.pem'), KEY);
writeFileSync(cli.path('log.vkey'), 'pinned');
linkSync(cli.path('app'), cli.path('hard'));
symlinkSync('app', cli.path('soft'));
symlinkSync('.', cli.path('here'));
symlinkSync('later', cli.path('dangling'));
symlinkSync('loop', cli.path('loop'));

beforeEach(() => {
  cli.forgetWhatWas();
  cli.answers('Sign', { signature: Buffer.from('signature'), version: 1, log: LOG });
  cli.answers('SignJwt', { jwt: 'a.b.c', version: 1, log: LOG });
  cli.answers('GenerateRandom', { random: Buffer.from('abcd'), log: LOG });
});

function commandsIn(command) {
  return [command, ...command.commands.flatMap(commandsIn)];
}
const COMMANDS = commandsIn(await buildProgram({ cwd: cli.cwd, env: {} }));

/** Options that mean an input in every command. */
const READ =
  `admit archive attestation attestation-root baseline broker ca ca-dir ca-passphrase-file cacert certificate
  certificates checkpoint client-secret-file config credential csr data database-ca database-password-file destination
  device digests directory dossier expect expect-public-key facts file hsm-client import instance issuer-ca jwks-file
  jws-key known-good like list module module-directory new-passphrase-file new-pin-file origins passkey password-file
  pin-file policy private-key proof-dir public-key release signature signing-key so-pin-file ssh-key statement trust
  trust-bundle verify witness-policy wrapped zlint-config`.split(/\s+/);

it('knows of every option with a path whether it is an output', () => {
  const undecided = COMMANDS.flatMap((command) =>
    command.options
      .filter((option) => isPathOption(option) && outputRole(command, option) === undefined)
      .filter((option) => !READ.includes(option.name()))
      .map((option) => [...wordsOf(command), option.long].join(' ')),
  );
  // These are inputs, although another command writes to an option of the same name.
  expect(undecided.toSorted()).toEqual([
    'approvals approve --attachment',
    'audit show --entry',
    'restore --entries',
    'restore --log',
    'restore --state',
    'verify --proof',
  ]);
});

it('checks each output file of each command before the command starts', async () => {
  const values = { '--lifetime': '1m', '--from': '1d' };
  const checked = [];
  for (const command of COMMANDS) {
    const outputs = command.options.filter((one) => isPathOption(one) && outputRole(command, one) === 'file');
    const required = command.options.filter((one) => one.mandatory && !outputs.includes(one));
    const args = command.registeredArguments.filter((one) => one.required);
    for (const { long } of outputs) {
      const line = [
        ...wordsOf(command),
        ...args.map((one) => ({ digest: 'a'.repeat(64), id: 'a'.repeat(32) })[one.name()] ?? '1'),
        ...required.flatMap((one) => [one.long, values[one.long] ?? 'claims']),
        long,
      ].join(' ');
      expect((await run(`${line} absent/file`)).err, line).toContain('cannot write `absent/file`: ENOENT');
      expect((await run(`${line} key.pem`)).err, line).toContain('which is a private key');
      checked.push(line);
    }
  }
  expect(checked.length).toBeGreaterThan(30);
  expect(read('key.pem')).toBe(KEY);
});

it.each([
  [`${SIGN} --out folder`, 'EISDIR'],
  [`${SIGN} --out new/`, 'EISDIR'],
  [`${SIGN} --out app/x`, 'ENOTDIR'],
  [`${SIGN} --out loop`, 'ELOOP'],
  [`${SIGN} --out ${'x'.repeat(300)}`, 'ENAMETOOLONG'],
  [`${SIGN} --out /proc/app.sig`, 'cannot write'],
  [`${SIGN} --out app.sig --proof absent/app.proof`, 'ENOENT'],
  ['keys csr k --out-dir app/csrs', 'ENOTDIR'],
  ['keys csr k --out-dir /proc/csrs', 'cannot write'],
])('sends nothing for the unwritable output of `%s`', async (line, message) => {
  const before = readdirSync(cli.cwd);
  expect(await run(line)).toMatchObject({ code: 1, err: expect.stringContaining(message) });
  expect([cli.seen, readdirSync(cli.cwd)]).toEqual([undefined, before]);
});

it('sends nothing if the output is a socket', async () => {
  await using server = createServer().listen(cli.path('socket'));
  await once(server, 'listening');
  const { code, err } = await run(`${SIGN} --out socket`);
  expect([code, err, cli.seen]).toEqual([1, expect.stringContaining('ENXIO'), undefined]);
});

it('sends nothing if a bundle cannot be written under its default name', async () => {
  const line = 'audit bundle --workload spiffe://example.org/api --from 1d --instance';
  const { code, err } = await typeIn('/proc', [...line.split(' '), cli.path('.lastmile')]);
  expect([code, err, cli.seen]).toEqual([
    1,
    expect.stringMatching(/cannot write `audit-.*bundle`/),
    undefined,
  ]);
});

it.each([
  [SIGN, 'app', 'inputs'],
  [SIGN, 'soft', 'inputs'],
  [SIGN, 'hard', 'inputs'],
  [SIGN, 'here/folder/../app', 'inputs'],
  [`${SIGN} --statement claims`, 'claims', 'inputs'],
  [`${SIGN} --trust-bundle claims`, 'claims', 'inputs'],
  ['encrypt k app --as payments', 'app', 'inputs'],
  ['decrypt k app --as payments', 'app', 'inputs'],
  ['audit verifier-key --verifier-key @log.vkey', 'log.vkey', 'inputs'],
  ['tenants compose app shop=claims', 'claims', 'inputs'],
  [SIGN, '.lastmile/client/payments.json', 'client profile'],
  [SIGN, '.lastmile/pki/payments.crt', 'client profile'],
  [SIGN, '.lastmile/pki/ca.crt', 'client profile'],
  [SIGN, '.lastmile/pki/billing.key', 'private key'],
  ['random 4 --as payments', 'claims', 'not empty'],
])('`%s` keeps %s, and sends nothing', async (line, file, message) => {
  const before = read(file);
  expect(await run(`${line} --out ${file}`)).toMatchObject({
    code: 2,
    err: expect.stringContaining(message),
  });
  expect([cli.seen, read(file)]).toEqual([undefined, before]);
});

it.each(['later', 'here/later', 'dangling'])('refuses %s as a second name for one output', async (name) => {
  const { code, err } = await run(`${SIGN} --out ${name} --proof later`);
  expect([code, err, cli.seen]).toEqual([2, expect.stringContaining('also the file of --out'), undefined]);
});

it.each([
  [SIGN, KEY],
  ['random 4 --as payments', 'an earlier secret'],
])('`%s` keeps a file that appears during the request', async (line, content) => {
  const name = `appears-${content.length}`;
  for (const [method, answer] of [...cli.broker.answers]) {
    cli.broker.answers.set(method, (...request) => {
      writeFileSync(cli.path(name), content);
      return answer(...request);
    });
  }
  expect((await run(`${line} --out ${name}`)).code).toBe(2);
  expect(read(name)).toBe(content);
});

it('replaces its earlier output, fills an empty file with random bytes, and is not misled by a key name', async () => {
  for (const _ of [1, 2]) expect(await run(`${SIGN} --out k`)).toMatchObject({ code: 0, err: '' });
  writeFileSync(cli.path('empty'), '');
  expect((await run('random 4 --as payments --out empty')).code).toBe(0);
  expect([read('k'), read('empty')]).toEqual(['signature', 'abcd']);
});

it('writes to devices, pipes and /dev/stdout', async () => {
  expect((await run('random 4 --as payments --out /dev/null')).code).toBe(0);
  expect(await run(`${JWT} --out /dev/stdout`)).toMatchObject({ code: 0, out: 'a.b.c\n' });
  execFileSync('mkfifo', [cli.path('pipe')]);
  const [received] = await Promise.all([readFile(cli.path('pipe'), 'utf8'), run(`${JWT} --out pipe`)]);
  expect(received).toBe('a.b.c\n');
});

it('gives a JWT mode 0600, in a new file and in one that others could read', async () => {
  const modeOfJwt = async () => {
    await run(`${JWT} --out token.jwt`);
    return statSync(cli.path('token.jwt')).mode & 0o777;
  };
  expect(await modeOfJwt()).toBe(0o600);
  chmodSync(cli.path('token.jwt'), 0o664);
  expect(await modeOfJwt()).toBe(0o600);
});

it('keeps the file that is redirected to standard input', () => {
  const script = '"$0" "$1" sign k --as payments --out hard < app';
  const { status, stderr } = spawnSync('sh', ['-c', script, process.execPath, MAIN], { cwd: cli.cwd });
  expect([status, String(stderr), read('app')]).toEqual([
    2,
    expect.stringContaining('standard input'),
    'release',
  ]);
});
