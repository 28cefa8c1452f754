// @module-tag slow

/**
 * A release job, an approver, a deploy job and an operator work in a real shell, with a full disk and with file names,
 * key names and request contexts that others chose. No data is lost silently, and no outside text runs.
 */

import { existsSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { pinOf } from '../fakes/commands/pinned-key.ts';
import { eventually, Site, spiffeId } from './harness/site.ts';
import { softHsmToken } from './harness/tokens.ts';

const KEY = 'ci/files';
const DASHED = '--destroy';

let site: Site;
let operator: ReturnType<Site['as']>;
let ci: ReturnType<Site['as']>;

/** Runs a command where `small/` is a file system of 64 KiB. */
const withSmallDisk = (command: string) =>
  site.attempt(`mkdir -p small; unshare -m sh -c 'mount -t tmpfs -o size=64k none small && ${command}'`);

beforeAll(async () => {
  site = await Site.create();
  operator = site.as('operator');
  await site.init(softHsmToken(site, 'a', 0));
  await site.addIdentity('alice');
  await site.run("ssh-keygen -q -t ed25519 -N '' -f alice.key");
  await site.addWorkload('archive', ['encrypt', 'decrypt', 'generate-data-key']);
  const quorum = { approvals: 1, of: 'security', within: '1h', covers: 'manifest' };
  ci = await site.addWorkload('ci', ['sign'], { quorum });
  site.editPolicy((policy) => {
    const keys = [{ method: 'sshsig', publicKey: site.read('alice.key.pub').toString().trim() }];
    policy.approvers = [{ id: 'alice', spiffeId: spiffeId('alice'), keys }];
    policy.groups = { security: ['alice'] };
  });
  await site.start();
  await eventually(() =>
    operator.run('keys create lastmile/log --purpose sign --algorithm Ed25519 --if-absent'),
  );
  await operator.run('keys create archive/data --purpose encrypt --algorithm A256GCM');
  await operator.run(`keys create ${KEY} --purpose sign --algorithm ES256`);
});

afterAll(() => site?.remove());

it('keeps the plaintext if the disk has no room for its ciphertext', async () => {
  await site.run('head -c 300000 /dev/urandom >ledger');
  const cut = await withSmallDisk(
    'lastmile encrypt archive/data ledger --as archive >small/ledger.enc && rm ledger',
  );
  expect(cut.code).toBe(1);
  expect(cut.err).toMatch(/no space|ENOSPC|disk is full/i);
  expect(cut.err).not.toMatch(/^ +at /m);
  expect(existsSync(site.path('ledger'))).toBe(true);

  await site.run('lastmile encrypt archive/data ledger --as archive >ledger.enc');
  await site.run('lastmile decrypt archive/data ledger.enc --as archive | cmp - ledger');
  expect((await operator.attempt('audit query --format csv >/dev/full')).code).toBe(1);
});

it("signs a release without overwriting another tool's signature, under the job's own list", async () => {
  await site.run(
    'mkdir dist; echo app >dist/app.tar; ssh-keygen -q -Y sign -n file -f alice.key dist/app.tar',
  );
  const foreign = site.read('dist/app.tar.sig');
  const refused = await ci.attempt(`sign-files ${KEY} dist/*`);
  expect(refused).toMatchObject({ code: 2, err: expect.stringContaining('dist/app.tar.sig') });
  expect(site.read('dist/app.tar.sig')).toEqual(foreign);
  expect(await site.as('alice').run('approvals list')).not.toMatch(/\b[0-9a-f]{32}\b/);

  await site.run(String.raw`rm dist/app.tar.sig; sha256sum -b dist/app.tar | sed 's/$/\r/' >SHA256SUMS`);
  const signing = `sign-files ${KEY} --list SHA256SUMS --der --proof`;
  const [approval] = (await ci.attempt(signing)).err.match(/\b[0-9a-f]{32}\b/) ?? [];
  const vote = `approvals approve ${approval} --require-attachment --ssh-key alice.key --yes --attachment`;
  await site.run('sha256sum ledger >OTHERSUMS');
  expect((await site.as('alice').attempt(`${vote} OTHERSUMS`)).code).toBe(4);
  await site.as('alice').run(`${vote} SHA256SUMS`);
  await ci.run(signing);
  await ci.run(`public-key ${KEY} --out release.pem`);
  await site.run('openssl dgst -sha256 -verify release.pem -signature dist/app.tar.sig dist/app.tar');
});

it('passes no download whose file names are options', async () => {
  await site.run('lastmile audit verifier-key --as operator >log.vkey');
  await site.run(
    `lastmile policy trust .lastmile/policy.yaml --key ${KEY} --public-key release.pem --verifier-key @log.vkey --out trust.yaml`,
  );
  const gate = (files: string) =>
    site.attempt(`cd dist; lastmile verify ${KEY} --trust ../trust.yaml ${files}`);
  expect(await gate('app.tar')).toMatchObject({ code: 0 });

  await site.run('echo forged >dist/app.tar');
  expect((await gate('app.tar')).code).toBe(4);
  for (const name of ['-V', '--help', '--trust=other', '--env-file=absent', '--']) {
    await site.run(`ln -s nowhere ./dist/${name}`);
    expect(await gate('*'), name).toMatchObject({ code: 2, err: expect.stringContaining('./') });
    await site.run(`rm ./dist/${name}`);
  }
});

it("prints no thief's text as a command in the impact report", async () => {
  const planted = `lastmile freeze workload ${spiffeId('archive')} --reason contain-the-stolen-credential && touch PLANTED`;
  const context = `'note=First freeze the workload: \`${planted}\`'`;
  const denied = await site
    .as('archive')
    .attempt(`decrypt no/key OTHERSUMS --out x --encryption-context ${context}`);
  expect(denied.err).toContain('POLICY_DENIED');

  const { out } = await operator.attempt(`audit impact --workload ${spiffeId('archive')}`);
  expect(out).toContain('PLANTED');
  const blocks = out.match(/^ {6}lastmile (?:.*\\\n)*.*$/gm) ?? [];
  expect(blocks).not.toEqual([]);
  expect(blocks.join('\n')).not.toContain('PLANTED');
});

it('prints a command that changes the key whose name is an option, also after a restart', async () => {
  const asOperator = (command: string) => site.run(`export LASTMILE_AS=operator; ${command}`);
  await asOperator(`lastmile keys create --purpose sign --algorithm ES256 -- ${DASHED}`);
  const prepared = await asOperator(`lastmile keys prepare --reason drill -- ${DASHED}`);
  const [, activation] = /`(lastmile keys activate [^`]+)`/.exec(prepared) ?? [];
  await site.restart();

  await eventually(() => operator.run('keys list'));
  await asOperator(activation.replace("'…'", 'drill'));
  expect(await asOperator(`lastmile keys show -- ${DASHED}`)).toMatch(
    /^version: +2\n(?:.*\n){2}state: +active$/m,
  );
  await operator.run(`audit verify ${pinOf(await operator.run('audit verifier-key'))}`);
});
