// @module-tag slow

/** Moves an expired GnuPG key and its signing subkey into a token as the guides say, and maintains its certificate. */

import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { readPacketFile } from '../../broker/client/agent/openpgp/public-keys.ts';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { Guide, type Reader } from '../fakes/commands/guide.ts';
import { startTreasury, type Treasury } from '../integration/approvals/treasury.ts';
import { counterpart } from './support.ts';

const NEEDS = ['gpg', 'gpg-agent', 'gpgv', 'sqv', 'rpmsign', 'pkcs11-tool'].map((what) => ({
  what,
  from: 'bash deploy/bootstrap.sh --all --tools',
}));
const SPEC =
  'Name: app\nVersion: 1\nRelease: 1\nSummary: App\nLicense: MIT\nBuildArch: noarch\n%description\n%files\n';
const PASSPHRASE = 'grüne wiese';
const daysAgo = (days: number) =>
  `--batch --pinentry-mode loopback --passphrase-file passphrase --faked-system-time ${Math.floor(Date.now() / 1000) - days * 86_400}!`;

counterpart('An OpenPGP key from GnuPG', NEEDS, () => {
  let treasury: Treasury;
  let reader: Reader;
  let terminal: Guide;
  const write = (name, content, mode = 0o600) => writeFileSync(join(reader.cwd, name), content, { mode });
  async function shell(command: string, expected = 0) {
    const { code, printed } = await terminal.run(command);
    expect(code, `${command}\n${printed}`).toBe(expected);
    return printed;
  }
  const openpgp = (line: string, code = 0) => shell(`lastmile-agent openpgp ${line} --as billing`, code);
  async function importKey(variable: string, key: string, algorithm: string) {
    await new Guide('docs/integrations/openpgp.md', reader).follow('Import a key', {
      $FINGERPRINT: await shell(`printf %s $${variable}`),
    });
    const instead = { 'openssl pkcs12': () => '' };
    const fill = { 'moved/signing': key, ES256: algorithm };
    await new Guide('docs/guides/import-keys.md', { ...reader, instead, fill }).follow('Import a key file');
    await shell('rm key.pem');
    write('passphrase', `${PASSPHRASE}\n`);
  }
  async function verify(certificate: string, signature: string) {
    await shell(`sqv --keyring ${certificate} ${signature} app.spec`);
    await shell(`gpg --dearmor < ${certificate} > ring.gpg`);
    expect(await shell(`gpgv --status-fd 1 --keyring ./ring.gpg ${signature} app.spec`)).toContain('GOODSIG');
    await shell(`gpg --import ${certificate}`);
    expect(await shell(`gpg --status-fd 1 --verify ${signature} app.spec`)).toContain('GOODSIG');
  }
  const verifyRpm = (file: string) =>
    shell(`rpm --dbpath "$PWD/${file}.db" --import ${file} && rpm --dbpath "$PWD/${file}.db" -K app.rpm`);

  beforeAll(async () => {
    treasury = await startTreasury();
    const { directory } = treasury.instance;
    const cwd = dirname(directory);
    symlinkSync(directory, join(cwd, '.lastmile'));
    const env = {
      PATH: `${join(cwd, 'bin')}:${pathWithAgent()}`,
      HOME: cwd,
      GNUPGHOME: join(cwd, 'gnupg'),
      SOFTHSM2_CONF: join(cwd, 'softhsm2.conf'),
      PIN: readFileSync(join(directory, 'secrets/token-a.pin'), 'utf8').trimEnd(),
    };
    reader = { cwd, env };
    terminal = new Guide('docs/integrations/openpgp.md', reader);
    for (const folder of ['bin', 'gnupg']) mkdirSync(join(cwd, folder), 0o700);
    const objects = join(directory, 'tokens/a/objects');
    write('softhsm2.conf', `directories.tokendir = ${objects}\n`);
    // The token's files must keep belonging to the worker's user.
    write(
      'bin/pkcs11-tool',
      `#!/bin/sh\nPATH=\${PATH#*:} pkcs11-tool "$@" && chown -R --reference='${objects}' '${objects}'\n`,
      0o700,
    );
    write('gnupg/gpg.conf', 'disable-dirmngr\n');
    write('gnupg/gpg-agent.conf', 's2k-count 65536\ndisable-scdaemon\n');
    write('passphrase', `${PASSPHRASE}\n`);
    write('app.spec', SPEC);
    write('photo.jpg', Buffer.from('ffd8ffe000104a46494600010100000100010000ffd9', 'hex'));
    const gpg = `gpg ${daysAgo(500)}`;
    await shell(`newest() { gpg -K --with-colons | grep ^fpr | tail -1 | cut -d: -f10; }
      ${gpg} --quick-generate-key Releases rsa3072 sign 1y; PRIMARY=$(newest)
      ${gpg} --quick-add-key $PRIMARY rsa3072 sign 1y; SUBKEY=$(newest)
      ${gpg} --quick-add-key $PRIMARY cv25519 encr never
      ${gpg} --quick-add-uid $PRIMARY Former
      printf 'addphoto\\nphoto.jpg\\nsave\\n' | ${gpg} --command-fd 0 --edit-key $PRIMARY
      ${gpg} --quick-generate-key Friend nistp521 sign never; FRIEND=$(newest)
      ${gpg} --quick-generate-key Witness rsa2048 sign never
      ${gpg} -u Witness --quick-sign-key $PRIMARY
      gpg ${daysAgo(450)} --quick-revoke-uid $PRIMARY Former
      gpg ${daysAgo(400)} -u $PRIMARY! -bo primary.sig app.spec
      gpg ${daysAgo(400)} -u $SUBKEY! -bo subkey.sig app.spec
      rpmbuild --dbpath "$PWD/rpmdb" -bb app.spec && mv rpmbuild/RPMS/noarch/*.rpm app.rpm
      rpmsign --addsign -D "__gpg $(command -v gpg)" -D "_gpg_name $SUBKEY!" -D '_gpg_sign_cmd_extra_args ${daysAgo(400)}' app.rpm`);
  });
  afterAll(async () => {
    await terminal?.run('gpgconf --kill gpg-agent');
    await treasury?.instance.stop();
  });

  it.each([
    ['', 'choose one of'],
    ['--local-user $SUBKEY', 'give --passphrase-file'],
    ['--local-user $SUBKEY --passphrase-file app.spec', 'the passphrase is wrong'],
    ['--local-user $PRIMARY', 'was not exported'],
  ])('is not converted with the options %j', async (options, message) => {
    await shell(`gpg ${daysAgo(0)} --armor --export-secret-subkeys $PRIMARY > subkeys.asc`);
    expect(await openpgp(`convert subkeys.asc --output no.pem ${options}`, 2)).toContain(message);
  });

  it('signs under its fingerprint once it is in the token', async () => {
    await importKey('FRIEND', 'billing/friend', 'ES512');
    await openpgp('sign --public-key imported.asc app.spec --output friend.sig');
    await verify('imported.asc', 'friend.sig');
  });

  it('is extended after its expiry, keeps every packet, and verifies old and new releases', async () => {
    await importKey('SUBKEY', 'billing/subkey', 'RS256');
    expect(await openpgp('sign --public-key imported.asc app.spec', 2)).toContain('expired on');
    expect(await openpgp('certificate --public-key imported.asc --expires 2y', 2)).toContain('is a subkey');
    await importKey('PRIMARY', 'billing/primary', 'RS256');
    await shell('gpg --armor --export Friend $PRIMARY > both.asc');
    const amend = 'certificate --key billing/primary --expires 2y --public-key';
    expect(await openpgp(`${amend} both.asc --user-id New --output one.asc`)).toContain('with --subkey');
    await openpgp(`${amend} one.asc --subkey $SUBKEY --output two.asc`);
    expect(readPacketFile(join(reader.cwd, 'two.asc'))).toEqual(
      expect.arrayContaining(readPacketFile(join(reader.cwd, 'both.asc'))),
    );
    await openpgp('sign --key billing/subkey --public-key two.asc app.spec --output new.sig');
    for (const signature of ['primary', 'subkey', 'new']) await verify('two.asc', `${signature}.sig`);
    const listed = await shell('gpg --with-colons --check-signatures $PRIMARY');
    expect(listed).toMatch(/^uid:r:.*:Former:/m);
    expect(listed).not.toMatch(/^sig:-/m);
    // rpm 4.18 imports no ECDSA certificate.
    await shell("sed '/END PGP/q' two.asc > rsa.asc");
    await verifyRpm('rsa.asc');
  });

  it('warns while sqv rejects its SHA-1 self-signatures, and the advised command cures them', async () => {
    const gpg = `gpg ${daysAgo(900)} --cert-digest-algo SHA1 --allow-weak-key-signatures`;
    const newest = 'gpg -K --with-colons | grep ^fpr | tail -1 | cut -d: -f10';
    await shell(`${gpg} --quick-generate-key Old rsa2048 sign never; OLD=$(${newest})
      ${gpg} --quick-add-uid $OLD Older
      ${gpg} --quick-add-key $OLD rsa2048 sign never; OLD_SUBKEY=$(${newest})`);
    await importKey('OLD', 'billing/old', 'RS256');
    await importKey('OLD_SUBKEY', 'billing/old-subkey', 'RS256');
    const warning = await shell(
      'LASTMILE_OPENPGP_KEY=billing/old-subkey LASTMILE_AS=billing lastmile-gpg --detach-sign -u "$PWD/imported.asc" -o weak.sig app.spec',
    );
    expect(warning).toContain('SHA-1');
    await shell('! sqv --keyring imported.asc weak.sig app.spec');
    const [, cure] = /`lastmile-agent openpgp (.*)`/.exec(warning);
    expect(await openpgp(cure)).not.toContain('warning');
    for (const key of ['old', 'old-subkey']) {
      const line = `sign --key billing/${key} --public-key renewed.asc app.spec --output ${key}.sig`;
      expect(await openpgp(line)).not.toContain('warning');
      await verify('renewed.asc', `${key}.sig`);
    }
  });

  it('revokes only a subkey', async () => {
    await openpgp('revoke --key billing/primary --public-key rsa.asc --subkey $SUBKEY --output revoked.asc');
    expect(await shell('sqv --keyring revoked.asc subkey.sig app.spec', 1)).toContain('revoked');
    await verify('revoked.asc', 'primary.sig');
  });
});
