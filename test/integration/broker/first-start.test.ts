/** One broker through its log key, its first key and its first renewal. Each test continues from the previous one. */

import { X509Certificate } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createCa, issueX509Svid } from '../../../broker/server/ca/pki.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { KeyRows } from '../../../broker/state/tables/key-rows.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { commandsOf, expectRemedy } from '../../fakes/monitoring/alarms.ts';

const TELEMETRY = '\ntelemetry: { metrics_file: lastmile.prom, interval: 1h }\n';
let instance: RunningInstance;
const at = (...names: string[]) => join(instance.directory, ...names);
const run = (line: string) => typeIn(at(), [...line.split(' '), '--instance', at()]);

async function restart(meanwhile: () => void) {
  await instance.end();
  meanwhile();
  instance = await instance.serveAgain();
}

function wipeData() {
  for (const name of ['state', 'audit']) rmSync(at(name), { recursive: true });
}

beforeAll(async () => {
  instance = await startInstance();
  await restart(() => {
    wipeData();
    for (const file of readdirSync(at(), { recursive: true, encoding: 'utf8' }))
      if (/-[0-9a-f]{12}\.object$/.test(file)) rmSync(at(file));
    const yaml = readFileSync(at('lastmile.yaml'), 'utf8');
    writeFileSync(at('lastmile.yaml'), yaml.replace(/^audit:\n/m, '$&  create_key: Ed25519\n') + TELEMETRY);
  });
});
afterAll(() => instance.stop());

it('the first start creates, audits and prints the log key', async () => {
  const verifierKey = (await run('audit verifier-key')).out.trim();
  expect(instance.output()).toContain(`"verifierKey":"${verifierKey}"`);
  expect(await run(`audit verify --verifier-key ${verifierKey}`)).toMatchObject({ code: 0 });
  expect((await run('audit query --operation Admin.CreateKey --json')).out).toContain(verifierKey);
  expect(await run('audit reconcile')).toMatchObject({ code: 0 });
});

it('`status` and `audit verify` warn that direct HSM access cannot be detected, also in JSON', async () => {
  for (const command of ['status', 'audit verify']) {
    const { out } = await run(command);
    expect(out).toContain('cannot detect direct HSM access');
    expect(out).not.toMatch(/bypass|observable|heads|broker and worker|manifest/);
    expect((await run(`${command} --json`)).out).toContain('cannot detect direct HSM access');
  }
});

it('start-up removes a log key whose creation was interrupted, and creates a new one', async () => {
  const before = (await run('audit verifier-key')).out;
  await restart(() => {
    const store = new StateStore(at('state', 'state.db'));
    const { ckaId, tokenSerial: serial } = new KeyRows(store).all('lastmile/log')[0]!.objects[0]!;
    store.close();
    wipeData();
    mkdirSync(at('state'), { mode: 0o700 });
    const unfinished = [{ key: 'lastmile/log', version: 1, kind: 'private', ckaId, serial }];
    writeFileSync(at('state', 'unfinished-objects.json'), JSON.stringify(unfinished));
  });
  expect(await run('audit verifier-key')).toMatchObject({
    code: 0,
    out: expect.not.stringContaining(before),
  });
});

it('does not create a second log key if the data directory was wiped but a token still has the first', async () => {
  await restart(wipeData);
  expect((await run('status')).out).toContain('has the key lastmile/log#1 of an earlier');
  expect(JSON.parse((await run('keys list --json')).out)).toEqual([]);
});

const create = (options: string) => run(`keys create orders/jwt --if-absent --json --purpose ${options}`);

it('concurrent and repeated runs of `keys create --if-absent` create only one key', async () => {
  const both = 'sign --algorithm RS256 --algorithm PS256';
  const runs = await Promise.all([create(both), create(both)]);
  runs.push(await create('sign --algorithm PS256 --algorithm RS256 --modulus-bits 2048'));
  expect(runs.map(({ out }) => JSON.parse(out).created).sort()).toEqual([false, false, true]);
});

it.each([
  ['mac --algorithm HS256', 'its purpose is sign, not mac'],
  ['sign --algorithm RS256', 'its algorithm is PS256, RS256, not RS256'],
  ['sign --algorithm RS256 --algorithm PS256 --modulus-bits 3072', 'its RSA size is 2048, not 3072'],
])(
  '`keys create --if-absent` fails if the existing key does not match --purpose %s',
  async (options, why) => {
    const { code, out, err } = await create(options);
    expect([code, out + err]).toEqual([1, expect.stringContaining(why)]);
  },
);

it('status and metrics report expiring client certificates until they are replaced', async () => {
  const longAgo = Date.now() - 25 * 86_400_000;
  const ca = await createCa('Old CA', 'example.org', longAgo);
  writeFileSync(at('pki/ca.crt'), `\n${ca.certificatePem}`, { flag: 'a' });
  await run('config reload');
  const idOf = (name: string) =>
    /URI:([^,]+)/.exec(new X509Certificate(readFileSync(at(`pki/${name}.crt`))).subjectAltName!)![1]!;
  const ids = ['auditor', 'payments'].map(idOf);
  for (const spiffeId of [...ids, 'spiffe://example.org/removed']) {
    const { certificatePem, keyPem } = await issueX509Svid(ca, { spiffeId }, longAgo);
    writeFileSync(at('old.pem'), `${certificatePem}\n${keyPem}`, { mode: 0o600 });
    expect(await run('keys mine --as payments --certificate old.pem --private-key old.pem')).toMatchObject({
      code: 0,
    });
  }
  await restart(() => expect(readFileSync(at('lastmile.prom'), 'utf8')).toContain('source="clients"'));
  const due = async () => (await run('status')).out.match(/(?<=the certificate of )\S+/g);
  expect(await due()).toEqual(ids);
  await run('keys mine --as payments');
  expect(await due()).toEqual([ids[0]]);
  await expectRemedy(
    'client-certificate-expiring',
    async () => JSON.parse((await run('status --json')).out).alarms,
    (alarm) => run(commandsOf(alarm).at(-1).join(' ')),
  );
});
