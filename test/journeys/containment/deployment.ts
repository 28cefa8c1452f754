/** Sets up two production brokers, with a bootstrap CA, that accept every kind of credential. */

import { expect } from 'vitest';
import { openCa } from '../../../broker/cli/commands/ca/authority/own-ca.ts';
import { Postgres } from '../../fakes/cluster/postgres.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { createTestPki } from '../../fakes/pki.ts';
import { createCluster } from '../harness/cluster.ts';
import { eventually, type Site, spiffeId } from '../harness/site.ts';
import { passkey, startProvider, trustIssuers } from './issuers.ts';

export const KEY = 'app/signing';
export const GATED_KEY = 'app/gated';
export const ORIGINS = [1, 2].map((n) => `prod.example/lastmile/${n}`);
const WORKLOADS = ['web', 'batch', 'portal', 'frontend', 'export'];

export type Deployment = Awaited<ReturnType<typeof deploy>>;

const operatorOf = (site: Site) => JSON.parse(site.read('.lastmile/client/operator.json').toString());

export async function deploy(opened: AsyncDisposableStack) {
  const postgres = opened.use(await Postgres.start());
  const sites = await createCluster(opened, ORIGINS, postgres);
  const [home, second] = sites as [Site, Site];

  /** Runs a command in this process, because a launch for each would cost a second. */
  async function run(line: string, expectedCode = 0): Promise<string> {
    const words = [...line.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
    const env = { ...home.env, LASTMILE_INSTANCE: home.path('.lastmile') };
    const { code, out, err } = await typeIn(home.directory, words, '', env);
    expect(code, `lastmile ${line}\n${out}${err}`).toBe(expectedCode);
    return Buffer.from(out, 'latin1').toString();
  }

  async function restart(): Promise<void> {
    await Promise.all(sites.map((site) => site.stop()));
    await Promise.all(sites.map((site) => site.start()));
    await eventually(() => run('status --all'));
  }

  await moveToBootstrapCa(sites, run);
  const provider = await startProvider(opened);
  for (const site of sites) trustIssuers(site, provider);
  const pages = await servePages(sites);
  writePolicy(home);
  second.write('.lastmile/policy.yaml', home.read('.lastmile/policy.yaml'));
  for (const name of WORKLOADS) {
    await run(`ca issue ${spiffeId(name)} --out .lastmile/client/${name}.pem`);
    const { target, brokerId, trustBundle } = operatorOf(home);
    const files = { certificate: `client/${name}.pem`, key: `client/${name}_key.pem` };
    home.write(`.lastmile/client/${name}.json`, JSON.stringify({ target, brokerId, trustBundle, ...files }));
  }
  await home.start();
  await run(home.printedStep('keys create lastmile/log').replace('lastmile ', ''));
  for (const key of [KEY, GATED_KEY]) await run(`keys create ${key} --purpose sign --algorithm ES256`);

  // In a cluster, the first run creates the people CA and asks for the setting and a restart.
  const sso = `client sso --issuer ${provider} --client-id cli --role staff=responder --role staff=operator`;
  await run(sso, 1);
  second.write('.lastmile/people-ca.pem', home.read('.lastmile/people-ca.pem'));
  for (const site of sites)
    site.editConfig((config) => {
      config.people_ca = { file: 'people-ca.pem', prefix: spiffeId('sso') };
    });
  const controls = sites.map((site) => operatorOf(site).control);
  home.write('.lastmile/client/operator.json', JSON.stringify({ ...operatorOf(home), controls }));
  await restart();
  const hash = /--hash sha256:\w+/.exec(await run(sso));
  await run(`policy activate ${hash} --at-once --reason sso`);
  return { opened, postgres, sites, home, provider, pages, run, restart };
}

/** Gives the same result as `init --own-ca`, without its long test of the token. */
async function moveToBootstrapCa(sites: readonly Site[], run: (line: string) => Promise<string>) {
  const home = sites[0]!;
  const passphrase = 'a long test passphrase';
  home.env['LASTMILE_CA_DIR'] = home.path('ca');
  home.env['LASTMILE_CA_PASSPHRASE_FILE'] = home.write('passphrase', passphrase);
  const { stdin, stdout, stderr } = process;
  const ca = await openCa(
    { stdin, stdout, stderr, env: home.env, cwd: home.directory },
    {},
    'prod.example',
    passphrase,
  );
  for (const site of sites) site.write('.lastmile/svid/svid_bundle.pem', ca.certificate);
  await run(`ca issue ${spiffeId('lastmile/broker')} --out svid.pem`);
  await run(`ca issue ${spiffeId('operator')} --out operator.pem`);
  for (const suffix of ['.pem', '_key.pem']) {
    home.write(`.lastmile/client/operator${suffix}`, home.read(`operator${suffix}`));
    for (const site of sites) site.write(`.lastmile/svid/svid${suffix}`, home.read(`svid${suffix}`));
  }
}

async function servePages(sites: readonly Site[]) {
  const pki = await createTestPki('web.example');
  const { certificatePem, keyPem } = await pki.issue({ dnsNames: ['localhost'] });
  const ports: number[] = [];
  for (const site of sites) {
    const port = await freePort();
    ports.push(port);
    site.editConfig((config) => {
      config.listen.pages = {
        address: `127.0.0.1:${port}`,
        name: 'localhost',
        public_port: ports[0],
        certificate: site.write('pages.pem', certificatePem),
        key: site.write('pages.key', keyPem),
      };
    });
  }
  return { ports, ca: pki.rootPem };
}

function writePolicy(site: Site): void {
  const signs = { keys: [KEY], operations: ['sign'] };
  const callers = [...WORKLOADS, 'github/65/74', 'google/107', 'vms/ledger', 'people/*'];
  const { credentialId, publicKey } = passkey;
  const methods = ['Admin.ListFreezes', 'Admin.Unfreeze'];
  site.editPolicy((policy) => {
    policy.rules = [
      { id: 'direct', workloads: callers.map(spiffeId), ...signs },
      { id: 'delegated', workloads: WORKLOADS.map(spiffeId), subjects: [spiffeId('people/*')], ...signs },
      {
        id: 'gated',
        workloads: [spiffeId('github/65/*')],
        ...signs,
        keys: [GATED_KEY],
        evidence: { issuer: ['github'] },
        quorum: { approvals: 1, of: 'leads', within: '1h', bind: 'none' },
      },
    ];
    policy.groups = { leads: ['ann'] };
    const alsoActsAs = [{ issuer: 'github', claim: 'actor_id', value: '10' }];
    policy.approvers = [{ id: 'ann', alsoActsAs, keys: [{ method: 'webauthn', credentialId, publicKey }] }];
    policy.roles ??= [];
    policy.roles.push({ id: 'responder', members: [spiffeId('sso/responder/*')], allow: { methods } });
  });
}
