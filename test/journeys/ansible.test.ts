// @module-tag slow

/**
 * An operator manages a production broker with the Ansible example, through Ansible's local connection.
 * The tests build on each other.
 */

import { cpSync, renameSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { freePorts } from '../fakes/network/free-port.ts';
import { eventually, Site, spiffeId } from './harness/site.ts';
import { softHsmToken, tokenOptions } from './harness/tokens.ts';

const CA = '--ca-dir ca --ca-passphrase-file passphrase';
const ALICE = spiffeId('human/alice');
let site: Site;
let port: number;
let init: string;

async function changed(words: string): Promise<boolean> {
  return JSON.parse(await site.run(`lastmile ${words} --json`)).changed;
}

/** Ansible refuses the non-blocking streams that Node gives its children. */
async function ansible(command: string): Promise<string> {
  await site.attempt(`${command} --inventory inventory >ansible.log 2>&1`);
  return site.read('ansible.log').toString();
}

function play(more: object = {}): Promise<string> {
  const variables = {
    lastmile_instance: site.path('.lastmile'),
    lastmile_trust_domain: 'prod.example',
    lastmile_address: `127.0.0.1:${port}`,
    lastmile_ca_dir: site.path('ca'),
    lastmile_ca_passphrase_file: site.path('passphrase'),
  };
  site.write('variables.json', JSON.stringify({ ...variables, ...more }));
  return ansible('ansible-playbook example/playbook.yaml --extra-vars @variables.json');
}

const files = (): Promise<string> => site.run("find .lastmile -type f -printf '%p %i %T@\\n' | sort");

beforeAll(async () => {
  site = await Site.create();
  Object.assign(site.env, { LC_ALL: 'C.UTF-8', ANSIBLE_REMOTE_TEMP: site.path('staging') });
  cpSync(new URL('../../deploy/examples/ansible', import.meta.url), site.path('example'), {
    recursive: true,
  });
  site.write(
    'inventory',
    '[lastmile]\nlocalhost ansible_connection=local ansible_become=false ansible_python_interpreter=/usr/bin/python3\n',
  );
  site.write('passphrase', 'a long passphrase');
  port = await freePorts();
  init =
    `init --production --own-ca ${CA} --directory .lastmile --data data --administrator ${ALICE} ` +
    `--listen 127.0.0.1 --workloads-port ${port} --control-port ${port + 1} ${tokenOptions(softHsmToken(site, 'a', 0))}`;
  expect(await changed(init)).toBe(true);
  await site.start(['serve', '--config', site.path('.lastmile/lastmile.yaml')]);
  await eventually(() => site.run('lastmile audit verifier-key'));
});
afterAll(() => site?.remove());

it('the first run gives each workload its key', async () => {
  expect(await play()).toMatch(/changed=4 .*failed=0/);
  await site.as('orders').run('sign orders/jwt inventory --out inventory.sig');
  await site.as('billing').run('encrypt billing/cards inventory --out inventory.enc');
});

it('the second run changes nothing, and needs no CA', async () => {
  const before = await files();
  renameSync(site.path('ca'), site.path('away'));
  const output = await play().finally(() => renameSync(site.path('away'), site.path('ca')));
  expect(output).toMatch(/ok=3 +changed=0 .*failed=0/);
  expect(await files()).toBe(before);
});

it('an invalid policy never reaches its place', async () => {
  const before = await files();
  const workloads = [{ name: 'orders', uses: ['orders/jwt'], operations: ['sing'] }];
  expect(await play({ lastmile_keys: [], lastmile_workloads: workloads })).toMatch(
    /failed to validate.*sing/s,
  );
  expect(await files()).toBe(before);
});

it("a policy is checked against the configuration's administrators without the broker", async () => {
  const rule = { id: 'own', workloads: [ALICE], keys: ['orders/jwt'], operations: ['sign'] };
  site.write('candidate', JSON.stringify({ version: 1, rules: [rule] }));
  const checked = await site.attempt('lastmile policy check candidate --config .lastmile/lastmile.yaml');
  expect(checked).toMatchObject({ code: 1, err: expect.stringContaining('administrator') });
});

it('only a valid configuration reaches its place, and `init` keeps it', async () => {
  const file = site.path('.lastmile/lastmile.yaml');
  const append = (line: string): Promise<string> =>
    ansible(
      `ansible lastmile -m lineinfile -a "path=${file} line='${line}' validate='lastmile config check %s --destination ${file}'"`,
    );
  expect(await append('lisen: 1')).toMatch(/failed to validate.*lisen/s);
  expect(await append('# Reviewed')).toContain('CHANGED');
  const before = await files();
  expect(await changed(init)).toBe(false);
  expect(await files()).toBe(before);
});

it('a workload that leaves the list loses its access', async () => {
  expect(await play({ lastmile_keys: [], lastmile_workloads: [] })).toMatch(/changed=2 .*failed=0/);
  expect((await site.as('orders').attempt('sign orders/jwt inventory')).code).toBe(1);
});

it.each([
  'keys pool fill dns/keys --algorithm ES256 --size 1',
  'workload add orders --key orders/jwt --allow sign',
  'workload remove orders',
  'client add billing --role auditors',
  `client add local --spiffe-id ${spiffeId('local')} ${CA}`,
  `ca issue ${spiffeId('bob')} --out bob.pem --if-absent ${CA}`,
])('`%s` reports a change only the first time', async (words) => {
  expect(await changed(words)).toBe(true);
  expect(await changed(words.replace(CA, ''))).toBe(false);
});

it('a repeated `client add` refuses another identity', async () => {
  const { err } = await site.attempt(`lastmile client add local --spiffe-id ${spiffeId('other')} ${CA}`);
  expect(err).toContain('already exists');
});
