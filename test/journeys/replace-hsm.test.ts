// @module-tag slow

/** An operator replaces the only HSM of a host under systemd: first with an empty device, then with a clone of that. */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Document, parse, parseDocument } from 'yaml';
import type { Guide } from '../fakes/commands/guide.ts';
import { IS_ROOT } from '../with-tools/deploy/own-root.ts';
import { commandsOf } from '../with-tools/deploy/printed-steps.ts';
import { repackage } from '../with-tools/deploy/releases.ts';
import { DebianHost } from './offline-host/debian-host.ts';

const PAGE = 'docs/guides/replace-an-hsm.md';
const MODULE = '/usr/lib/softhsm/libsofthsm2.so';
const INIT = `lastmile init --production --own-ca --for systemd --administrator spiffe://example.org/human/alice --module ${MODULE} --label payments --pin-file token.pin`;
const DEVICE = { '/opt/hsm/lib/libpkcs11.so': MODULE, generic: 'softhsm2' };
const CLONE_SERIAL = '0123456789abcdef';
const EVENTUALLY = { timeout: 60_000, interval: 2000 };

describe.runIf(IS_ROOT)('replacing the only HSM under systemd (needs root)', { timeout: 600_000 }, () => {
  let host: DebianHost;
  let firstWarnings: string[];

  const run = (line: string): Promise<string> => host.run(line);
  const status = async () => JSON.parse(await run('lastmile status --json'));
  const workerUsers = async (): Promise<number[]> =>
    (await status()).processes.filter(({ role }) => role.startsWith('token')).map(({ uid }) => uid);

  /** Some alarms list the tokens, and others stand once for each. */
  async function warnings(): Promise<string[]> {
    const summaries = (await status()).alarms.map(({ summary }) => summary.replaceAll(/\b[abc]\b/g, '_'));
    return [...new Set<string>(summaries)];
  }

  function edit(change: (configuration: Document) => void): void {
    const path = host.path('/etc/lastmile/lastmile.yaml');
    const configuration = parseDocument(readFileSync(path, 'utf8'));
    change(configuration);
    writeFileSync(path, configuration.toString());
  }

  /** Stands for the vendor's work: `create` fills the directory `$tokens` of a device that user `uid` can use. */
  async function installDevice(name: string, directory: string, uid: number, create: string): Promise<void> {
    await run(`tokens=${directory}
      export SOFTHSM2_CONF=/etc/hsm-${name}.conf
      echo "directories.tokendir = $tokens" >$SOFTHSM2_CONF
      chmod 0644 $SOFTHSM2_CONF
      install -d -m 0700 $tokens
      ${create}
      chown -R ${uid} $tokens
      install -D -m 0600 token.pin /etc/lastmile/secrets/token-b.pin`);
  }

  function addToken(guide: Guide, name: string, settings = {}): void {
    const [entry] = parse(guide.take('Add the token'));
    const token = { ...entry, ...settings, name, environment: { SOFTHSM2_CONF: `/etc/hsm-${name}.conf` } };
    edit((configuration) => configuration.addIn(['tokens'], token));
  }

  async function retireFirstToken(guide: Guide): Promise<void> {
    const [{ serial }] = (await status()).tokens;
    await guide.next('Retire the old token');
    edit((configuration) => configuration.deleteIn(['tokens', 0]));
    await guide.next('Retire the old token', { SERIAL: serial });
  }

  async function expectGreenAfterReboot(): Promise<void> {
    await expect.poll(warnings, EVENTUALLY).toEqual(firstWarnings);
    const users = await workerUsers();
    await host.reboot();
    expect(await workerUsers()).toEqual(users);
    await run(`lastmile sign orders/jwt /etc/os-release --out later.sig
      lastmile decrypt orders/data /srv/orders/first | cmp - /etc/os-release`);
    expect(await run('lastmile audit verify --verifier-key @log.vkey')).toMatch(/^result: +valid$/m);
    await expect.poll(warnings, EVENTUALLY).toEqual(firstWarnings);
  }

  beforeAll(async () => {
    host = new DebianHost();
    await host.install();
    const packages = mkdtempSync(join(tmpdir(), 'lastmile-packages-'));
    host.copy(await repackage('deb', packages), '/root/lastmile.deb');
    rmSync(packages, { recursive: true });
    await run(`dpkg -i lastmile.deb
      umask 077
      echo the-pin >token.pin
      echo the passphrase of the CA >passphrase
      softhsm2-util --init-token --free --label payments --pin the-pin --so-pin 12345678
      chown -R 64010 /var/lib/softhsm/tokens/*`);
    for (const line of commandsOf(await run(INIT), 1)) await run(line);
    await run(`lastmile workload add orders --key orders/jwt --allow sign
      lastmile workload add orders --key orders/data --allow encrypt,decrypt,re-encrypt
      lastmile audit verifier-key --out log.vkey
      mkdir /srv/orders
      lastmile encrypt orders/data /etc/os-release --out /srv/orders/first`);
    firstWarnings = await warnings();
  }, 1_200_000);
  afterAll(() => host[Symbol.asyncDispose]());

  it('moves to an empty HSM under load, in nine commands and two edits', async () => {
    const create = 'softhsm2-util --init-token --free --label payments-b --pin the-pin --so-pin 12345678';
    await installDevice('b', '/var/lib/lastmile/hsm-b', 64011, create);
    const typed: string[] = [];
    const guide = host.guide(PAGE, { ...DEVICE, '1d': '2s', '7d': '2s' }, typed).without('Bind the keys');
    await host.underLoad(async () => {
      addToken(guide, 'b');
      await guide.next('Add the token');
      await guide.next('Move the keys');
      await expect.poll(() => run('lastmile keys rotation list'), EVENTUALLY).not.toMatch(/orders\/|\/log/);
      await guide.next('Re-encrypt stored data');
      await retireFirstToken(guide);
    });
    expect(typed).toHaveLength(9);
    expect(guide.left()).toEqual([]);
    await run('rm -r /var/lib/softhsm/tokens/*');
  });

  it('has nothing new to say, also after a reboot', expectGreenAfterReboot);

  it('moves to a clone under load, in seven commands and two edits, and keeps every key', async () => {
    const publicKeys = () => run('lastmile public-key orders/jwt; lastmile audit verifier-key');
    const before = await publicKeys();
    const [{ serial }] = (await status()).tokens;
    const clone = `cp -a /var/lib/lastmile/hsm-b/* $tokens; sed -i s/${serial}/${CLONE_SERIAL}/ $tokens/*/token.object`;
    await installDevice('c', '/var/lib/lastmile/hsm-c', 64012, clone);
    const typed: string[] = [];
    const guide = host.guide(PAGE, { ...DEVICE, 'readmit b': 'readmit c', 'drain a': 'drain b' }, typed);
    await host.underLoad(async () => {
      addToken(guide, 'c', { label: undefined, serial: CLONE_SERIAL });
      await guide.next('Add the token');
      await guide.next('Bind the keys');
      await retireFirstToken(guide);
    });
    expect(typed).toHaveLength(7);
    expect(await publicKeys()).toBe(before);
    await run('rm -r /var/lib/lastmile/hsm-b');
  });

  it('has nothing new to say about the clone, also after a reboot', expectGreenAfterReboot);

  it("names a new token's directory that the unit cannot write, and the fix", async () => {
    const create = 'softhsm2-util --init-token --free --label payments-b --pin the-pin --so-pin 12345678';
    await installDevice('d', '/srv/hsm-d', 64013, create);
    addToken(host.guide(PAGE, DEVICE), 'd');
    expect(await run('lastmile config reload 2>&1 || true')).toContain('ReadWritePaths=/srv/hsm-d');
  });
});
