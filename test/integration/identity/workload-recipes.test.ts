/**
 * Follows the recipes that add and remove a workload, in docs/guides/add-a-workload.md, workload-identity.md and
 * remove-access.md, against a real broker. GitHub, GitLab and the cluster are fakes.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { Guide } from '../../fakes/commands/guide.ts';
import { addAgentOperator } from '../../fakes/identity/agent-operator.ts';
import { startGitHubRunner } from '../../fakes/identity/github-runner.ts';
import { FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';

const github = new FakeIssuer('github');
const gitlab = new FakeIssuer('gitlab');
const cluster = new FakeIssuer('kubernetes');
let instance: RunningInstance;
let cwd: string;

beforeAll(async () => {
  instance = await startInstance();
  cwd = dirname(instance.directory);
  writeFileSync(join(cwd, 'README.md'), 'a file to sign');
  for (const { name, jwks } of [github, gitlab]) writeFileSync(join(cwd, `${name}.jwks`), jwks);
});

afterAll(() => instance?.stop());

function open(page: string): Guide {
  return new Guide(`docs/guides/${page}.md`, {
    cwd,
    env: { LASTMILE_INSTANCE: instance.directory },
    fill: {
      '/etc/lastmile': instance.directory,
      'lastmile.example.org:7443': `127.0.0.1:${instance.workloadsPort}`,
      // A development instance keeps its certificates in pki/.
      'client/orders.pem': 'pki/orders.crt',
      'svid/svid_bundle.pem': 'pki/ca.crt',
      'ci/svid': 'ci/pki',
      // The broker reads each issuer's keys from a file, and fetches nothing.
      '--github': '--jwks-file github.jwks --github',
      '--gitlab': '--jwks-file gitlab.jwks --gitlab',
      'kubectl get --raw /openid/v1/jwks': `echo '${cluster.jwks}'`,
    },
  });
}

it('a workload with a certificate signs once it is added, and is denied once it is removed', async () => {
  const guide = open('add-a-workload');
  await guide.follow();
  expect(guide.left()).toEqual([]);
  await open('remove-access').follow('A workload');
  const { printed } = await guide.run('lastmile sign orders/jwt README.md --as orders');
  expect(printed).toContain('CREDENTIAL_FROZEN');
});

describe('a workload with a JWT', () => {
  let guide: Guide;
  beforeAll(() => {
    // guide.test.ts follows the set-up by hand.
    guide = open('workload-identity').without('Configure JWT issuers');
  });

  /** Runs a job's commands with its variables, and returns their output. */
  async function runJob(commands: readonly string[], env: Record<string, string>): Promise<string> {
    for (const [name, value] of Object.entries(env)) await guide.run(`export ${name}='${value}'`);
    let all = '';
    for (const command of commands) {
      const { code, printed } = await guide.run(command);
      expect(code, `${command}\n${printed}`).toBe(0);
      all += printed;
    }
    return all;
  }

  it('signs in a GitHub job', async () => {
    using runner = await startGitHubRunner((aud) => github.mint({ aud }));
    await guide.follow('GitHub Actions');
    const { jobs } = parse(guide.take('GitHub Actions')) as { jobs: { sign: { steps: { run?: string }[] } } };
    const commands = jobs.sign.steps.flatMap(({ run }) => run ?? []);
    expect(await runJob(commands, runner.env)).toContain(github.spiffeId);
  });

  it('signs in a GitLab job of a tag', async () => {
    await guide.follow('GitLab CI');
    const { sign } = parse(guide.take('GitLab CI')) as {
      sign: { id_tokens: { LASTMILE_ID_TOKEN: { aud: string } }; script: string[] };
    };
    const jwt = gitlab.mint({ ...sign.id_tokens.LASTMILE_ID_TOKEN, ref: 'v1.0', ref_type: 'tag' });
    expect(await runJob(sign.script, { LASTMILE_ID_TOKEN: jwt })).toContain(gitlab.spiffeId);
  });

  it("attests in a pod with the volume's JWT", async () => {
    await guide.follow('Kubernetes');
    const [, path = '', aud] = /path: (\w+), audience: ([^,]+)/.exec(guide.take('Kubernetes')) ?? [];
    writeFileSync(join(cwd, path), cluster.mint({ aud: [aud] }));
    const commands = [
      `sed 's|/var/run/lastmile|${cwd}|' "$LASTMILE_INSTANCE/client/receipts.json" > ci/client/receipts.json`,
      'lastmile identity show --instance ci --as receipts',
    ];
    expect(await runJob(commands, {})).toContain(cluster.spiffeId);
  });

  it('gets the trust bundle of --trust-bundle from an operator whose own comes from a SPIFFE agent', async () => {
    await addAgentOperator(instance.directory, 'spire');
    const add = `lastmile workload add invoices --key invoices/jwt --allow sign --kubernetes shop/invoices --as spire`;

    expect((await guide.run(add)).printed).toContain('give it with --trust-bundle');
    expect((await guide.run(`${add} --trust-bundle mistyped.pem`)).printed).toContain('mistyped.pem');
    expect((await guide.run('lastmile keys show invoices/jwt')).code).not.toBe(0);

    const { code, printed } = await guide.run(`${add} --trust-bundle "$LASTMILE_INSTANCE/pki/ca.crt"`);
    expect(code, printed).toBe(0);
    const profile = readFileSync(join(instance.directory, 'client/invoices.json'), 'utf8');
    expect(JSON.parse(profile).trustBundle).toBe('pki/ca.crt');
  });

  it('appears in the audit log, and no example is left untested', async () => {
    const printed = await guide.follow('Audit and revoke');
    expect(printed).toContain('github/65/74');
    expect(printed).toContain('gitlab/72/20');
    expect(guide.left()).toEqual([]);
  });
});
