// @module-tag slow

/**
 * Connects a real broker to SPIRE as docs/guides/use-spire.md says, and runs the set-up by hand and the jobs of
 * docs/guides/workload-identity.md. SPIRE, GitHub, GitLab and the cluster are fakes.
 */

import { execFile } from 'node:child_process';
import { rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { connect } from '../../../broker/client/client.ts';
import type { WorkloadSvid } from '../../../broker/client/workload-api/messages.ts';
import { commandsOf, Guide } from '../../fakes/commands/guide.ts';
import { words } from '../../fakes/commands/shell-words.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { startGitHubRunner } from '../../fakes/identity/github-runner.ts';
import { AUDIENCE, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { FakeWorkloadApi } from '../../fakes/identity/workload-api.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { createTestPki } from '../../fakes/pki.ts';
import { writeProfiles } from '../approvals/treasury.ts';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const spireGuide = new Guide('docs/guides/use-spire.md', { cwd: ROOT }).only('Connect the broker to SPIRE');
const byHand = new Guide('docs/guides/workload-identity.md', { cwd: ROOT }).only('Configure JWT issuers');
const jobs = new Guide('docs/guides/workload-identity.md', { cwd: ROOT });
const exec = promisify(execFile);
const github = new FakeIssuer('github');
const gitlab = new FakeIssuer('gitlab');
const cluster = new FakeIssuer('kubernetes');
const people = new FakeIssuer('people');
const jwtSvids = new FakeIssuer('jwt-svid');
const spire = await createTestPki({ trustDomain: 'example.org' });
const svids: WorkloadSvid[] = [];
let instance: RunningInstance;
let agent: FakeWorkloadApi;
let cwd: string;

beforeAll(async () => {
  agent = await FakeWorkloadApi.start({
    x509Bundles: { 'example.org': spire.rootPem },
    jwtBundles: { 'example.org': jwtSvids.jwks },
    jwtSvid: (aud) => jwtSvids.mint({ aud }),
  });
  instance = await startInstance({ fixedPorts: true });
  await writeProfiles(instance);
  cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  for (const name of ['README.md', 'node_modules']) symlinkSync(join(ROOT, name), join(cwd, name));
  for (const { name, jwks } of [github, gitlab, people])
    writeFileSync(join(instance.directory, `${name}.jwks`), jwks);
});

afterAll(async () => {
  await instance?.stop();
  agent?.stop();
});

/** Returns a page's next code block under a heading, with this test's addresses substituted. */
const nextBlock = (page = byHand, heading = ''): string =>
  page
    .take(heading)
    .replace('svid/svid_bundle.pem', 'pki/ca.crt')
    .replaceAll('/etc/lastmile', '.lastmile')
    .replace(':7443', `:${instance.workloadsPort}`)
    .replace(':7444', `:${instance.controlPort}`)
    .replaceAll('unix:///tmp/spire-agent/public/api.sock', agent.address)
    .replace('/var/run/lastmile', cwd)
    .replace(/type: (github|gitlab)/, '$&\n      jwks_file: $1.jwks')
    .replace(/jwks_url: .*/, 'jwks_file: people.jwks')
    .replace(
      'spire-server bundle show',
      `echo '${spire.rootPem.replaceAll('\n', '\\n')}' | xargs -0 printf %b`,
    )
    .replace('kubectl get --raw /openid/v1/jwks', `echo '${cluster.jwks}'`);

/** Returns the YAML of a platform's job or pod, which follows the commands that this test replaces by hand. */
function yamlFor(platform: string): string {
  jobs.take(platform);
  return nextBlock(jobs, platform);
}

const type = (line: string, env = {}) => typeIn(cwd, words(line).slice(1), '', env);
const reasonOf = async (line: string, env = {}) => /^error: (\w+)/.exec((await type(line, env)).err)?.[1];

/** Runs each command, by default those of the next block that configures an issuer by hand. Returns what `lastmile` printed. */
async function follow(commands: readonly string[] = commandsOf(nextBlock()), env = {}): Promise<string> {
  let printed = '';
  for (const line of commands) {
    const [, spiffeId, dns] =
      /^spire-server entry create .* -spiffeID (\S+)(?: -dns (\S+))?$/.exec(line) ?? [];
    if (spiffeId !== undefined) {
      const { certificatePem, keyPem } = await spire.issue({ spiffeId, dnsNames: dns ? [dns] : [] });
      svids.push({ spiffeId, certificate: certificatePem, key: keyPem });
      agent.set({ svids });
    } else if (line === 'lastmile serve') {
      instance = await instance.serveAgain();
    } else if (line.startsWith('lastmile ')) {
      const { code, out, err } = await type(line, env);
      expect(code, `${line}\n${out}${err}\n${instance.output()}`).toBe(0);
      printed += out;
    } else await exec('bash', ['-ec', line], { cwd });
  }
  return printed;
}

const SIGN = 'lastmile sign releases/app README.md';

it('files: a workload authenticates with an X.509-SVID from disk', async () => {
  expect(await follow()).toMatch(/x509-svid of example.org.*payments-signs/s);
});

it('SPIRE: after the switch from SVID files, `lastmile sign` still works and the old certificates are rejected', async () => {
  const followStep = (step: string) => follow(commandsOf(nextBlock(spireGuide, step)));
  await followStep('1. Register');
  await followStep('2. Change the client profiles');
  await instance.end();
  await followStep('3. Change the broker');
  await followStep('4. Check');
  expect(spireGuide.left()).toEqual([]);
  expect(await reasonOf('lastmile identity show --as billing --trust-bundle ci/bundle.pem')).toBe(
    'SVID_UNTRUSTED',
  );
});

it('GitHub Actions: a job on the main branch can sign, but a job on another branch or of another owner cannot', async () => {
  let claims = {};
  using runner = await startGitHubRunner((aud) => github.mint({ aud, ...claims }));
  await follow();
  await follow();
  await follow();
  const workflow = parse(nextBlock(jobs, '3. Sign in the job')) as {
    jobs: { sign: { steps: { run?: string }[] } };
  };
  expect(
    await follow(
      workflow.jobs.sign.steps.flatMap(({ run }) => run ?? []),
      runner.env,
    ),
  ).toMatch(/issued for this key.*releases-from-github .* -\n/s);
  claims = { ref: 'refs/heads/feature' };
  expect(await reasonOf(`${SIGN} --instance ci`, runner.env)).toBe('POLICY_DENIED');
  claims = { repository_owner_id: '666' };
  expect(await reasonOf(`${SIGN} --instance ci`, runner.env)).toBe('EVIDENCE_UNTRUSTED');
});

it("GitLab CI: a job's commands can reuse one OIDC token, but it is rejected as a replay without the job's private key", async () => {
  await follow();
  const { sign } = parse(yamlFor('GitLab CI')) as {
    sign: { id_tokens: Record<string, { aud: string }>; script: string[] };
  };
  const env = Object.fromEntries(
    Object.entries(sign.id_tokens).map(([name, claims]) => [name, gitlab.mint(claims)]),
  );
  expect(await follow(sign.script, env)).toContain('began as a bearer token');
  rmSync(join(cwd, 'ci/publish.key'));
  expect(await reasonOf(`${SIGN} --instance ci --as publish`, env)).toBe('EVIDENCE_REPLAYED');
});

it('Kubernetes: the example signs and exits, including after a container restart', async () => {
  await follow();
  const [, path = '', aud] = /path: (\w+), audience: ([^,]+)/.exec(yamlFor('Kubernetes')) ?? [];
  writeFileSync(join(cwd, path), cluster.mint({ aud: [aud] }));
  writeFileSync(join(cwd, 'sign.mjs'), nextBlock());
  for (let start = 0; start < 2; start++)
    expect((await exec(process.execPath, ['sign.mjs'], { cwd })).stdout).toContain(
      'signed as spiffe://example.org/cluster/ns/payments/sa/api',
    );
});

it('a workload may sign on behalf of the user that the policy names, but not for itself or for another user', async () => {
  writeFileSync(join(cwd, '.lastmile/alice.jwt'), people.mint());
  expect(await follow()).toContain(`on behalf of: ${people.spiffeId}`);
  writeFileSync(join(cwd, '.lastmile/alice.jwt'), people.mint({ sub: 'bob' }));
  for (const name of ['payments', 'for-alice'])
    expect(await reasonOf(`${SIGN} --as ${name}`)).toBe('POLICY_DENIED');
});

it("the guide's last examples find the CI job in the audit log and freeze its issuer, and no example of a set-up by hand is left untested", async () => {
  expect(await follow(commandsOf(nextBlock(jobs, 'Audit and revoke')))).toContain('github/65/74');
  using runner = await startGitHubRunner((aud) => github.mint({ aud }));
  expect(await reasonOf(`${SIGN} --instance ci --as release`, runner.env)).toBe('CREDENTIAL_FROZEN');
  expect(byHand.left()).toEqual([]);
});

it('JWT-SVID: calls and streams survive credential renewals and a broker restart', async () => {
  await editYaml(instance, (yaml) => {
    yaml.setIn(['attestation', 'jwt_svid'], true);
    yaml.setIn(['attestation', 'credential_lifetime'], '1s');
  });
  await follow(['lastmile config reload']);
  await using client = await connect({
    target: `127.0.0.1:${instance.workloadsPort}`,
    brokerId: 'spiffe://example.org/lastmile/broker',
    selfSigned: { trustBundleFile: join(cwd, 'ci/bundle.pem') },
    evidence: { from: 'workload-api', address: agent.address, audience: AUDIENCE },
    deadlineMs: 60_000,
  });
  await using stream = client.signStream();
  const input = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('hello') };
  const seen = new Set<string>();
  const signUntil = async (credentials: number): Promise<void> => {
    while (seen.size < credentials) {
      const [identity] = await Promise.all([client.identity(), client.sign(input), stream.sign(input)]);
      expect(identity.evidence).toMatchObject([{ kind: 'jwt-svid', bearer: false }]);
      seen.add(identity.notAfter.toISOString());
    }
  };
  await signUntil(4);
  await instance.end();
  await Promise.all([signUntil(5), follow(['lastmile serve'])]);
});
