// @module-tag heavy

import { generateKeyPairSync } from 'node:crypto';
import fs, { readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { afterAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';
import { defaultInstance } from '../../client/default-instance.ts';
import { fileStamp } from '../../common/fs/file-stamp.ts';
import type { BrokerFiles__Output } from '../../proto/gen/lastmile/v1/BrokerFiles.ts';
import { policyHash } from '../../server/policy/history.ts';
import { findDeployment } from '../commands/ca/authority/ca-connection.ts';
import type { CliContext } from '../shared/context.ts';
import { deploymentFromReport } from './deployment.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const at = (name: string) => cli.path(`.lastmile/${name}`);
const run = (line: string) => cli.run(line.split(' '));
const ALICE = 'spiffe://example.org/human/alice';
const POLICY = `version: 1
rules:
  - { id: workload.app.a, workloads: ["spiffe://example.org/app"], keys: [a], operations: [verify] }
`;

const EARLIER = `${POLICY}# earlier\n`;
let proposed: { content: Buffer; base: string } | undefined;

function report(files: object, active = POLICY): void {
  const paths = { config: '/host/lastmile.yaml', policy: '/host/policy.yaml' };
  cli.broker.answers.set('GetPolicy', (request) => {
    const stored = [active, EARLIER].map((text) => Buffer.from(text));
    const content = stored.find((text) => [policyHash(text), ''].includes(request.policyHash));
    if (content === undefined) throw refusal('REQUEST_INVALID', 'no');
    return { content, files: { ...paths, trustDomains: ['example.org'], administrators: [ALICE], ...files } };
  });
}

function makeOverlay(): void {
  writeFileSync(at('kustomization.yaml'), 'configMapGenerator: [{ files: [lastmile.yaml, policy.yaml] }]\n');
}

/** File modes would not stop root. */
function denyAccess(): void {
  const access = vi.spyOn(fs, 'accessSync').mockImplementation(() => {
    throw Object.assign(new Error('denied'), { code: 'EACCES' });
  });
  syncBuiltinESMExports();
  onTestFinished(() => {
    access.mockRestore();
    syncBuiltinESMExports();
  });
}

beforeEach(() => {
  rmSync(at('kustomization.yaml'), { force: true });
  writeFileSync(
    at('lastmile.yaml'),
    `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`,
  );
  writeFileSync(at('policy.yaml'), POLICY);
  report({ configStamp: 'another file' });
  cli.answers('ListKeyVersions', {});
  cli.answers('DiffConfiguration', {});
  cli.answers('ActivatePolicy', {});
  for (const method of ['ListFreezes', 'Freeze']) cli.broker.answers.set(method, () => ({}));
  proposed = undefined;
  cli.broker.answers.set('ProposePolicy', (request) => {
    proposed = request;
    return { policyHash: 'sha256:new', approved: true };
  });
});

it("edits the policy file only if the broker's stamp shows that it reads this directory", async () => {
  expect(await run('workload remove app')).toMatchObject({ code: 0 });
  expect(proposed?.base).toBe(policyHash(Buffer.from(POLICY)));
  expect(cli.seen).toMatchObject({ policyHash: 'sha256:new', reason: 'remove the workload app' });
  expect(readFileSync(at('policy.yaml'), 'utf8')).toBe(POLICY);

  report({ configStamp: await fileStamp(at('lastmile.yaml')) });
  await run('workload remove app');
  expect(readFileSync(at('policy.yaml'), 'utf8')).not.toContain('workload.app');
});

it('edits nothing if the broker does not say which files it reads', async () => {
  cli.answers('GetPolicy', { content: Buffer.from(POLICY) });
  expect(await run('workload remove app')).toMatchObject({
    code: 1,
    err: expect.stringContaining('did not say which files it reads'),
  });
  expect(readFileSync(at('policy.yaml'), 'utf8')).toBe(POLICY);
});

const context = { cwd: cli.path(''), env: {} } as CliContext;

/** The broker reads `stamped`, but knows it by another path, as in a container. */
async function locate(stamped: string, files: Partial<BrokerFiles__Output> = {}, instance = '.lastmile') {
  return deploymentFromReport(context, instance, {
    config: '/host/lastmile.yaml',
    policy: '/host/policy.yaml',
    configStamp: (await fileStamp(at(stamped))) ?? '',
    configSha256: 'of the active file',
    isCluster: false,
    trustDomains: ['example.org'],
    administrators: [ALICE],
    dnsName: '',
    ...files,
  });
}

it("recognises the broker's own file through a link, with inactive edits and beside a kustomization", async () => {
  makeOverlay();
  symlinkSync('.lastmile', cli.path('link'));
  const deployment = await locate('lastmile.yaml', { trustDomains: ['before-the-edit.example'] }, 'link');
  expect(deployment.remote).toBeUndefined();
  expect(deployment.overlay).toBeUndefined();
});

it("reports the errors of the broker's own file, but not those of an unrelated one", async () => {
  writeFileSync(at('lastmile.yaml'), 'nonsense: 1\n');
  await expect(locate('lastmile.yaml')).rejects.toThrow('lastmile.yaml');
  expect((await locate('absent')).remote).toBeDefined();
});

it('recognises a broker on this machine that reads the same policy through another configuration file', async () => {
  writeFileSync(at('other.yaml'), '');
  const files = { config: at('other.yaml'), policy: at('policy.yaml') };
  expect((await locate('other.yaml', files)).remote).toBeUndefined();
  expect((await locate('absent', files)).remote).toBeDefined();
  expect((await locate('other.yaml', { config: files.config })).remote).toBeDefined();
});

it('does not take the overlay of another trust domain for that of the broker', async () => {
  makeOverlay();
  expect((await locate('absent')).overlay).toBeDefined();
  const other = { trustDomains: ['other.example'], administrators: ['spiffe://other.example/alice'] };
  expect((await locate('absent', other)).overlay).toBeUndefined();
});

it('does not take a directory that the user may not read for a workstation', async () => {
  denyAccess();
  await expect(locate('absent', {}, 'locked')).rejects.toThrow('cannot read');
});

it('lets the CA commands use the directory if the profile is unusable', async () => {
  writeFileSync(at('client/broken.json'), '{');
  const deployment = await findDeployment(context, { instance: '.lastmile', as: 'broken', timeout: 5000 });
  expect(deployment.config.file).toBe(at('lastmile.yaml'));
});

it("does not issue a remote administrator's ID by default", async () => {
  expect((await run('client add alice --role auditors')).err).toContain('is already in use');
});

it('does not plan an issuer from a lastmile.yaml that the broker does not use', async () => {
  const { err } = await run(
    'workload add b --key b --allow sign --kubernetes a/b --issuer https://a.invalid',
  );
  expect(err).toContain('is not a current copy');
});

it('does not let a stale overlay undo the active policy', async () => {
  makeOverlay();
  writeFileSync(at('policy.yaml'), EARLIER);
  expect(await run('workload remove app')).toMatchObject({ code: 0 });
  expect(String(proposed?.content)).not.toContain('earlier');
  expect(readFileSync(at('policy.yaml'))).toEqual(proposed?.content);
});

it("continues an overlay's undeployed edits in its file", async () => {
  makeOverlay();
  writeFileSync(at('policy.yaml'), `# undeployed\n${POLICY}`);
  expect((await run('workload remove app')).out).toContain('kubectl apply');
  expect(readFileSync(at('policy.yaml'), 'utf8')).toMatch(/^# undeployed(?!.*workload.app)/s);
  expect(proposed).toBeUndefined();
});

it("does not skip a quorum's votes through an overlay's file", async () => {
  const publicKey = JSON.stringify(generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }));
  const quorum = '[sign], quorum: { approvals: 1, of: all, within: 1h }';
  const active = `${POLICY.replace('[verify]', quorum)}groups: { all: [ann] }
approvers: [{ id: ann, keys: [{ method: jws, publicKey: '${publicKey}' }] }]\n`;
  makeOverlay();
  report({}, active);
  writeFileSync(at('policy.yaml'), `# undeployed\n${active}`);
  expect((await run('workload remove app')).err).toContain('needs the votes of workload.app.a');
  expect(readFileSync(at('policy.yaml'), 'utf8')).toContain('workload.app.a');
});

it('does not copy a private key into the ConfigMap', async () => {
  makeOverlay();
  writeFileSync(cli.path('keys.json'), '{"keys":[{"kty":"EC","d":"secret"}]}');
  const flags = '--kubernetes a/b --issuer https://a.invalid --jwks-file keys.json';
  expect((await run(`workload add b --key b --allow sign ${flags}`)).err).toContain('JWK Set of public keys');
});

it('in a cluster, --at-once activates the rule and records it in the overlay', async () => {
  makeOverlay();
  report({ isCluster: true });
  cli.answers('ListKeyVersions', {
    keys: [{ key: 'b', state: 'active', purpose: 'sign', algorithms: ['ES256'] }],
  });
  const activate = vi.fn(() => ({}));
  cli.broker.answers.set('ActivatePolicy', activate);
  const add = 'workload add b --key b --allow sign --spiffe-id spiffe://example.org/b';
  expect((await run(add)).out).toContain('policy activate');
  expect(activate).not.toHaveBeenCalled();
  expect(await run(`${add} --at-once`)).toMatchObject({ code: 0 });
  expect(activate).toHaveBeenCalledOnce();
  expect(readFileSync(at('policy.yaml'), 'utf8')).toContain('workload.b.b');
});

it('says that permission is denied, instead of advising `init`', async () => {
  denyAccess();
  expect(defaultInstance({}, cli.path('elsewhere'))).toBe('/etc/lastmile');
  for (const line of ['status', 'keys mine']) {
    const { err } = await run(`${line} --instance locked`);
    expect(err).toMatch(/permission denied.*sudo/s);
    expect(err).not.toContain('lastmile init');
  }
});
