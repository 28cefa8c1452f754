// @module-tag slow

import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { parse } from 'yaml';
import { openCa } from '../../../broker/cli/commands/ca/authority/own-ca.ts';
import type { CliContext } from '../../../broker/cli/shared/context.ts';
import { ControlClient } from '../../../broker/client/control-client.ts';
import { setYamlValue } from '../../../policy/source/edit.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { startGitHubRunner } from '../../fakes/identity/github-runner.ts';
import { FakeIssuer } from '../../fakes/identity/issuers.ts';
import { useSources } from '../../fakes/runner/test-build.ts';
import { startTreasury, type Treasury } from '../approvals/treasury.ts';

useSources();

const CA = '--ca-dir ca --ca-passphrase-file passphrase';
const GITHUB = '--github acme/payments --owner-id 65 --repository-id 74';
let treasury: Treasury;
let cwd: string;

const read = (file: string) => readFileSync(join(cwd, file), 'utf8');
const save = (file: string, text: string) => writeFileSync(join(cwd, file), text, { mode: 0o600 });
const run = (line: string, env = {}) =>
  typeIn(cwd, line.split(' '), 'message', { LASTMILE_INSTANCE: cwd, ...env });
const createCa = (caDir: string) =>
  openCa({ cwd, env: {} } as CliContext, { caDir, caPassphraseFile: 'passphrase' }, 'example.org');

async function succeed(line: string, env = {}) {
  const ended = await run(line, env);
  expect(ended.code, ended.err).toBe(0);
  return ended;
}

async function refuse(line: string, message: string, env = {}) {
  const before = [read('policy.yaml'), read('lastmile.yaml')];
  const { code, err } = await run(line, env);
  expect(err).toContain(message);
  expect(code).not.toBe(0);
  expect([read('policy.yaml'), read('lastmile.yaml')]).toEqual(before);
}

const appending = (list: string, item: object) => (text: string) =>
  setYamlValue(text, [list, parse(text)[list].length], item);

async function editPolicyForTest(edit: (text: string) => string) {
  const activate = async (text: string) => {
    save('policy.yaml', text);
    await succeed('policy reload');
  };
  const before = read('policy.yaml');
  onTestFinished(() => activate(before));
  await activate(edit(before));
}

beforeAll(async () => {
  treasury = await startTreasury(async (directory) => {
    cwd = directory;
    save('passphrase', 'a long enough passphrase');
    save('bundle.pem', read('pki/ca.crt') + (await createCa('ca')).certificate);
    save('lastmile.yaml', read('lastmile.yaml').replace(/^trust_bundle:.*/m, 'trust_bundle: bundle.pem'));
  });
});
afterAll(() => treasury?.instance.stop());

describe('`workload add` and `workload remove` with a certificate identity', () => {
  const add = `workload add orders --key orders/jwt --allow sign ${CA}`;
  let original: string;

  it('--dry-run prints the plan and changes nothing', async () => {
    original = read('policy.yaml');
    expect((await succeed(`${add} --dry-run`)).out).toContain('create orders/jwt (sign, ES256)');
    expect([read('policy.yaml'), existsSync(join(cwd, 'client/orders.pem'))]).toEqual([original, false]);
    expect((await succeed('keys list')).out).not.toContain('orders/');
  });

  it('`workload add` creates a workload that can sign, and running it again keeps the same private key, profile and policy', async () => {
    await succeed(add);
    const files = () =>
      ['policy.yaml', 'client/orders.pem', 'client/orders_key.pem', 'client/orders.json'].map(read);
    const first = files();
    await succeed(add);
    expect(files()).toEqual(first);
    rmSync(join(cwd, 'client/orders.pem'));
    await refuse(add, 'has no certificate');
    rmSync(join(cwd, 'client/orders.json'));
    await succeed(add);
    expect(files()).toEqual(first.with(1, expect.any(String)));
    await succeed('sign orders/jwt --as orders');
  });

  it('`workload add` gives an existing workload more keys and operations without needing the CA', async () => {
    await succeed('workload add orders --key orders/data --allow encrypt');
    await succeed('workload add orders --key orders/jwt --allow verify');
    expect(JSON.parse((await succeed('keys mine --as orders --json')).out)).toMatchObject([
      { key: 'orders/data', operations: ['encrypt'] },
      { key: 'orders/jwt', operations: ['sign', 'verify'] },
    ]);
  });

  it('`workload add --network` ties an existing workload, whose denial elsewhere names no network', async () => {
    const roaming = `workload add roaming --key orders/jwt --allow sign ${CA}`;
    const sign = 'sign orders/jwt --as roaming';
    await succeed(roaming);
    await succeed(`${roaming} --network 198.51.100.0/24 --network 2001:db8::/32`);
    const answers = [await run(`${sign} --json`), await run('whoami --as roaming')];
    expect(answers[0].code).toBe(1);
    for (const { out, err } of answers) {
      expect(out + err).toContain("the caller's address 127.0.0.1 is outside the rule's networks");
      expect(out + err).not.toMatch(/198\.51|2001:db8/);
    }
    const explain =
      'policy explain --workload spiffe://example.org/workload/roaming --operation sign --key orders/jwt';
    expect((await succeed(`${explain} --peer 198.51.100.7`)).out).toMatch(/^allow/);
    expect((await succeed(explain)).out).toMatch(/^deny.*address is not known/);
    expect((await succeed('audit access-review --key orders/jwt')).out).toContain('198.51.100.0/24');
    expect(
      (
        await succeed(
          'audit query --workload spiffe://example.org/workload/roaming --since 30d --count-by peer',
        )
      ).out,
    ).toContain('127.0.0.1');

    await succeed('workload remove roaming');
    await succeed(`${roaming} --network 127.0.0.1 --network ::1`);
    await succeed(sign);
    await succeed('workload remove roaming');
  });

  it.each([
    ['a:$(b) --key a/b --allow sign', 'Give a name'],
    ['operator --key a/b --allow sign', 'Give a name'],
    ['a --key orders/* --allow sign', '--key needs one name'],
    ['orders --key orders/jwt --allow sign --target 127.0.0.1:1', 'has another target'],
    ['a --key a/b --allow sign,mac', 'one purpose'],
    ['a --key a/b --allow sign-certificate', 'write the rule yourself'],
    ['a --key orders/jwt --allow mac', 'needs an active mac key'],
    ['a --key orders/jwt --allow sign-jwt', 'turns sign off'],
    ['a --key a/b --allow sign --github acme/app', 'gh api repos/acme/app'],
    ['a --key a/b --allow sign --kubernetes a/b', '--issuer is required'],
    ['a --key a/b --allow sign --ref refs/heads/main', '--ref'],
    ['a --key a/b --allow sign --ca-dir nowhere', 'there is no CA'],
    [
      'a --key a/b --allow sign --spiffe-id spiffe://example.org/human/operator',
      'would make the policy invalid',
    ],
    [`orders --key a/b --allow sign ${GITHUB}`, 'belongs to spiffe://example.org/workload/orders'],
  ])('rejects `workload add %s` and leaves the policy and configuration unchanged', (line, message) =>
    refuse(`workload add ${line}`, message),
  );

  it('refuses a CA that the instance does not trust', async () => {
    await createCa('other');
    await refuse(`workload add a --key a/b --allow sign ${CA} --ca-dir other`, 'does not contain this CA');
  });

  it.each([
    ['keys', 'orders/other'],
    ['workloads', 'spiffe://example.org/other'],
  ])('refuses to add an operation to a policy rule that also covers other %s', async (list, item) => {
    await editPolicyForTest((text) =>
      setYamlValue(text, ['rules', parse(text).rules.length - 1, list, 1], item),
    );
    await refuse('workload add orders --key orders/data --allow decrypt', 'other keys or workloads');
  });

  it('leaves the policy file alone if the caller may not change the policy', async () => {
    const id = 'spiffe://example.org/human/viewer';
    await succeed(`client add viewer --spiffe-id ${id}`);
    await editPolicyForTest(
      appending('roles', {
        id: 'viewer',
        members: [id],
        allow: { methods: ['Admin.GetPolicy', 'Admin.ListKeyVersions'] },
      }),
    );
    await refuse('workload add orders --key orders/data --allow decrypt --as viewer', 'ProposePolicy');
  });

  it('replaces a deleted certificate and key', async () => {
    for (const file of ['orders.pem', 'orders_key.pem']) rmSync(join(cwd, 'client', file));
    await succeed(add);
    await succeed('sign orders/jwt --as orders');
  });

  it('refuses to change a policy file that has edits which are not yet active', async () => {
    const active = read('policy.yaml');
    appendFileSync(join(cwd, 'policy.yaml'), 'unfinished:\n');
    await refuse('workload add orders --key a/b --allow sign', 'edits that are not active');
    await refuse('workload remove orders', 'edits that are not active');
    save('policy.yaml', active);
  });

  it('removal revokes access, restores the policy file and keeps the key', async () => {
    expect((await succeed('workload remove orders')).err).toBe('');
    expect(read('policy.yaml')).toBe(original);
    await refuse('sign orders/jwt --as orders', 'CREDENTIAL_FROZEN');
    await succeed('keys show orders/jwt');
    await succeed('workload remove orders');
    await refuse('workload remove typo', 'no rule or client profile');
    expect((await succeed('workload remove payments')).err).toMatch(/still grant.*treasury-reads/);
  });

  it('issues the certificate from a CSR, or with the development CA', async () => {
    const request = (key: string) =>
      execFileSync(
        'openssl',
        `req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=x -keyout ${key} -out x.csr`.split(
          ' ',
        ),
        { cwd, stdio: 'ignore' },
      );
    const line = `workload add remote --key orders/jwt --allow sign --csr x.csr ${CA}`;
    request('client/remote_key.pem');
    await succeed(line);
    await succeed(line);
    request('other.key');
    await refuse(line, 'another key');
    await succeed('workload add local --key orders/jwt --allow sign');
    for (const name of ['remote', 'local']) await succeed(`sign orders/jwt --as ${name}`);
  });
});

describe('`workload add` with a JWT identity', () => {
  async function addWithIssuer(name: 'github' | 'gitlab' | 'kubernetes', options: string) {
    const issuer = new FakeIssuer(name);
    save(`${name}.jwks`, issuer.jwks);
    const before = read('lastmile.yaml');
    const line = `workload add ${name} --key orders/jwt --allow sign --jwks-file ${name}.jwks ${options}`;
    expect((await succeed(line)).err).toContain('--target');
    expect(read('lastmile.yaml').startsWith(before)).toBe(true);
    expect(JSON.parse((await succeed(`${line} --json`)).out).configChanges).toEqual([]);
    return issuer;
  }

  it('lets GitHub Actions jobs sign only from the configured repository and branch, including with a key added later', async () => {
    const issuer = await addWithIssuer('github', GITHUB);
    await succeed('workload add github --key releases/app --allow sign');
    let claims = {};
    using runner = await startGitHubRunner((aud) => issuer.mint({ aud, ...claims }));
    await succeed('sign releases/app --as github', runner.env);
    for (claims of [{ repository_id: '75' }, { ref: 'refs/heads/x' }, { event_name: 'pull_request_target' }])
      await refuse('sign releases/app --as github', 'POLICY_DENIED', runner.env);
    await succeed('workload remove github');
    await refuse('workload add github --key releases/app --allow sign', 'repeat its identity options');
  });

  it('refuses to trust a new GitHub owner if an existing wildcard rule would give its repositories access', async () => {
    await editPolicyForTest(
      appending('rules', {
        id: 'all-ci',
        workloads: ['spiffe://example.org/github/**'],
        keys: ['releases/app'],
        operations: ['sign'],
      }),
    );
    await refuse(
      'workload add b --key orders/jwt --allow sign --github b/c --owner-id 5 --repository-id 6',
      'the rule all-ci would grant access too',
    );
  });

  it('resumes a run that was interrupted before the configuration reload, unless lastmile.yaml has other edits', async () => {
    const line = 'workload add c --key orders/jwt --allow sign --github c/d --owner-id 3 --repository-id 4';
    const { admin } = ControlClient.prototype;
    const active = Buffer.from(read('lastmile.yaml'));
    let reloads = 0;
    const spy = vi.spyOn(ControlClient.prototype, 'admin').mockImplementation(async function (
      this: ControlClient,
      method,
      request,
    ) {
      if (method === 'ReloadConfiguration' && reloads++ === 0) throw new Error('killed');
      // Answer as a broker whose file watcher has not yet seen the edit.
      if (method === 'DiffConfiguration')
        return { changes: active.equals((request as { content: Buffer }).content) ? [] : [{}] } as never;
      return admin.call(this, method, request);
    });
    onTestFinished(() => spy.mockRestore());
    await expect(run(line)).rejects.toThrow('killed');
    const written = read('lastmile.yaml');
    save('lastmile.yaml', `${written}# another edit\n`);
    await refuse(line, 'not active');
    save('lastmile.yaml', written);
    await succeed(line);
    expect(reloads).toBe(2);
  });

  it('admits a GitLab project', async () => {
    const issuer = await addWithIssuer('gitlab', '--gitlab acme/app --owner-id 72 --repository-id 20');
    await succeed('sign orders/jwt --as gitlab', { LASTMILE_ID_TOKEN: issuer.mint() });
  });

  it('admits a Kubernetes service account', async () => {
    const issuer = await addWithIssuer(
      'kubernetes',
      '--kubernetes payments/api --issuer https://kubernetes.default.svc.cluster.local',
    );
    save('token', issuer.mint());
    save('client/pod.json', read('client/kubernetes.json').replace('/var/run/lastmile/', ''));
    await succeed('sign orders/jwt --as pod');
  });
});

it('`policy reload`, `policy activate` and `client add` print the gains of their change', async () => {
  const { policyHash } = JSON.parse((await succeed('policy show --json')).out);
  const original = read('policy.yaml');
  const rule = { id: 'extra', workloads: ['spiffe://example.org/extra'], keys: ['x'], operations: ['mac'] };
  const gain = 'spiffe://example.org/extra gains mac with x, by extra';
  save('policy.yaml', appending('rules', rule)(original));
  const reloaded = JSON.parse((await succeed('policy reload --json')).out);
  expect(reloaded.gains).toEqual({ lines: [gain], isIncomplete: false });
  const activate = async (hash: string) =>
    (await succeed(`policy activate --hash ${hash} --reason test`)).out;
  expect(await activate(policyHash)).not.toContain('gains');
  expect(await activate(reloaded.policyHash)).toContain(gain);
  await activate(policyHash);
  const { out } = await succeed(`client add carol --role auditors --dry-run ${CA}`);
  expect(out).toMatch(/gains: +\S+carol joined the role auditors, and so can call/);
});

it("`tenants compose` prints the gains beside the policy, also for a tenant's first file", async () => {
  const workloads = '[spiffe://example.org/shop]';
  save(
    'platform.yaml',
    `version: 1\ntenants: [{ id: shop, owners: [spiffe://example.org/tess], workloads: ${workloads} }]\n`,
  );
  save(
    'shop.yaml',
    `version: 1\nrules: [{ id: shop.a, workloads: ${workloads}, keys: [shop/a], operations: [mac] }]\n`,
  );
  const { out, err } = await succeed('tenants compose platform.yaml shop=shop.yaml');
  expect(err).toBe('gains: spiffe://example.org/shop gains mac with shop/a, by shop.a\n');
  expect(out).not.toContain('gains');
});

describe('workload commands when policy changes need approval', () => {
  beforeAll(async () => {
    appendFileSync(join(cwd, 'policy.yaml'), 'governance: { approvals: 1, of: treasury, within: 1d }\n');
    await succeed('policy reload');
  });

  it('`workload add` proposes its rule only once, and the workload can sign after approval and activation', async () => {
    const line = 'workload add orders --key orders/jwt --allow sign';
    const { approval, policyHash } = JSON.parse((await succeed(`${line} --json`)).out).proposal;
    expect((await succeed(line)).out).toContain(approval);
    await refuse('sign orders/jwt --as orders', 'POLICY_DENIED');
    await succeed(`approvals approve ${approval} --as alice --ssh-key approvers/alice --yes`);
    await succeed(`policy activate --hash ${policyHash} --reason approved`);
    await succeed('sign orders/jwt --as orders');
    expect((await succeed('workload remove orders')).out).toContain('rules to remove');
    await refuse('sign orders/jwt --as orders', 'CREDENTIAL_FROZEN');
  });

  it("`workload remove` proposes the removal of a key's last typed rule, and no other change", async () => {
    const activate = async (line: string) => {
      const { approval, policyHash } = JSON.parse((await succeed(`${line} --json`)).out).proposal;
      await succeed(`approvals approve ${approval} --as alice --ssh-key approvers/alice --yes`);
      await succeed(`policy activate --hash ${policyHash} --reason approved`);
    };
    const before = parse(read('policy.yaml'));
    await activate('workload add minter --key minter/jwt --allow sign-jwt');
    await activate('workload remove minter');
    expect(parse(read('policy.yaml'))).toEqual(before);
  });

  it('`workload add` prints the required lastmile.yaml changes instead of applying them', async () => {
    const before = read('lastmile.yaml');
    const line =
      '--key orders/jwt --allow sign --github b/c --owner-id 9 --repository-id 8 --ref refs/tags/v*';
    const { out, err } = await succeed(`workload add tags ${line}`);
    expect(err + out).toMatch(/restart the broker.*repository_owner_id\[2\]: "9".*policy activate/s);
    expect(read('lastmile.yaml')).toBe(before);
    await refuse(
      `workload add own ${line} --issuer https://127.0.0.1 --jwks-file github.jwks`,
      'restart the broker',
    );
  });
});
