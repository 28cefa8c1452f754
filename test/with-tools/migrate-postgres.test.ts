/** Migrates PostgreSQL tables with the commands of migrate-ciphertexts.md and encrypt-fields.md in docs/guides. */

import { execFileSync } from 'node:child_process';
import { createCipheriv } from 'node:crypto';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Postgres, postgresPrograms } from '../fakes/cluster/postgres.ts';
import { runCommand } from '../fakes/commands/run-command.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { workload } from '../fakes/instance/instance-clients.ts';
import { placeForeign } from '../fakes/instance/instance-tokens.ts';

const GUIDE = readFileSync(new URL('../../docs/guides/migrate-ciphertexts.md', import.meta.url), 'utf8');
const step = (start) => new RegExp(`^lastmile (${start}.*?)( <.*)?$`, 'm').exec(GUIDE)[1];
const [EXPORT, WRITE_BACK] = GUIDE.match(/^psql [^`]*/gm);
const MIGRATE = step('re-encrypt --records');
const key = 'legacy/cards';
const iv = Buffer.alloc(12, 1);

let instance: RunningInstance;
let client: Awaited<ReturnType<typeof workload>>;
const at = (name) => join(instance.directory, name);

function seal(plaintext) {
  const gcm = createCipheriv('aes-256-gcm', Buffer.alloc(32, 7), iv);
  return Buffer.concat([gcm.update(plaintext), gcm.final(), gcm.getAuthTag()]);
}

async function read(ciphertext, encryptionContext = {}) {
  return Buffer.from((await client.decrypt({ key, ciphertext, encryptionContext })).plaintext).toString();
}

async function run(line, input = '', expected = 0) {
  const words = line.match(/'.*?'|\S+/g).map((word) => word.replaceAll("'", ''));
  const settings = { stdin: input, env: {}, cwd: at('.') };
  const { code, out, err } = await runCommand([...words, '--instance', at('.')], settings);
  expect(code, err).toBe(expected);
  return out;
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      appendFileSync(join(directory, 'policy.yaml'), /```yaml(.*?)```/s.exec(GUIDE)[1]);
      await placeForeign({ directory, token: 'a' }, { make: 'hmac', keyType: 0x1f, ckaId: 'c0', bytes: 32 });
    },
  });
  client = await workload(instance, 'payments');
  await run(`keys import ${key} --as-is --token a --cka-id c0 --purpose encrypt --algorithm A256GCM`);
  await run(step('keys rotate'));
  for await (const { keys } of client.watchKeys({ keys: [key] }))
    if (keys[0].versions.some(({ version, state }) => version === 2 && state === 'active')) break;
});

afterAll(async () => {
  client?.close();
  await instance?.stop();
});

it('exports, migrates and writes back a table, and keeps the changes that were made meanwhile', async () => {
  await using postgres = await Postgres.start();
  const database = postgres.primary;
  const env = { ...database.environment, PATH: postgresPrograms() };
  const shell = (script) => execFileSync('/bin/sh', ['-ec', script], { cwd: at('.'), env }).toString();
  const migrate = async (line, exitCode) => {
    shell(EXPORT);
    writeFileSync(at('migrated.jsonl'), await run(line, readFileSync(at('rows.jsonl'), 'utf8'), exitCode));
  };
  await database.query(
    'CREATE TABLE cards (id bigint PRIMARY KEY, customer_id bigint, card bytea, iv bytea)',
  );
  const { ciphertext: unbound } = await client.encrypt({ key, plaintext: 'no context' });
  for (const row of [
    [1, null, null, null],
    [2, 42, seal('old'), iv],
    [3, 42, seal('moved'), iv],
    [4, 42, unbound, null],
    ['9007199254740992', 42, Buffer.concat([iv, seal('joined')]), null],
    ['9007199254740993', '9223372036854775807', seal('large'), iv],
  ])
    await database.query('INSERT INTO cards VALUES ($1, $2, $3, $4)', row);

  // Row 4 fails without --add-context.
  await migrate(MIGRATE, 1);
  await database.query('UPDATE cards SET card = $1 WHERE id = 2', [seal('changed')]);
  await database.query('UPDATE cards SET customer_id = 43 WHERE id = 3');
  expect(shell(WRITE_BACK)).toContain('UPDATE 2');
  const again = `${MIGRATE} --add-context --request-id 0123456789abcdef`;
  await migrate(again, 0);
  const first = readFileSync(at('migrated.jsonl'), 'utf8');
  await migrate(again, 0);
  expect(readFileSync(at('migrated.jsonl'), 'utf8')).toBe(first);
  expect(shell(WRITE_BACK)).toContain('UPDATE 5');

  const rows = await database.query('SELECT card, customer_id AS customer FROM cards ORDER BY id');
  const cards = await Promise.all(rows.map(({ card, customer }) => card && read(card, { customer })));
  expect(cards).toEqual([null, 'changed', 'moved', 'no context', 'joined', 'large']);
});

it("migrates a record in Vault's format, also if a join repeats its row", async () => {
  const ciphertext = `vault:v5:${Buffer.concat([iv, seal('card')]).toString('base64')}`;
  const out = await run(MIGRATE, `${JSON.stringify({ id: 1, ciphertext })}\n`.repeat(40));
  const migrated = out.match(/(?<="vault:v2:)[^"]+/g);
  expect(migrated).toHaveLength(40);
  expect(await read(Buffer.from(migrated[39], 'base64'))).toBe('card');
});

it('re-encrypts a table of sealed values, and loses no concurrent update', async () => {
  const guide = readFileSync(new URL('../../docs/guides/encrypt-fields.md', import.meta.url), 'utf8');
  const [, exportRows, line, writeBack] = /^(psql [^`]*?)^lastmile (.*?) <.*\n([^`]*)/m.exec(guide);
  await using postgres = await Postgres.start();
  const database = postgres.primary;
  const env = { ...database.environment, PATH: postgresPrograms() };
  const shell = (script) => execFileSync('/bin/sh', ['-ec', script], { cwd: at('.'), env }).toString();
  const field = (id) => ({
    key: 'payments/data',
    associatedData: `cards/${id}`,
    encryptionContext: { customer: 'acme' },
  });
  const sealed = async (id, plaintext) =>
    Buffer.from((await client.seal({ ...field(id), plaintext })).ciphertext);
  await database.query('CREATE TABLE cards (id bigint PRIMARY KEY, customer text, card bytea)');
  const old = [await sealed(0, 'kept'), await sealed(1, 'outdated'), null];
  for (const row of old.entries()) await database.query("INSERT INTO cards VALUES ($1, 'acme', $2)", row);

  shell(exportRows);
  writeFileSync(at('new.jsonl'), await run(`${line} --new-data-key`, readFileSync(at('old.jsonl'), 'utf8')));
  await database.query('UPDATE cards SET card = $1 WHERE id = 1', [await sealed(1, 'changed')]);
  expect(shell(writeBack)).toContain('UPDATE 1');

  const rows = await database.query('SELECT id, card FROM cards ORDER BY id');
  const open = async ({ id, card }) =>
    card && (await client.open({ ...field(id), ciphertext: card })).plaintext.toString('utf8');
  expect(await Promise.all(rows.map(open))).toEqual(['kept', 'changed', null]);
  expect(rows[0].card).not.toEqual(old[0]);
});
