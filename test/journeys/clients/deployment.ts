/** Two production brokers, with the identities, rules and keys that the clients' conformance suite uses. */

import { expect } from 'vitest';
import { connect } from '../../../broker/client/client.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { VendorModule } from '../../fakes/vendor-module.ts';
import { createCluster } from '../harness/cluster.ts';
import { eventually, type Site, spiffeId } from '../harness/site.ts';
import { softHsmToken, type Token } from '../harness/tokens.ts';

export const POD = spiffeId('kubernetes/ns/payments/sa/api');
export const CREDENTIAL_LIFETIME_MS = 10_000;
const APPROVER = 'alice';
const EVERY_OPERATION = [
  ...['sign', 'verify', 'sign-jwt', 'mac', 'verify-mac'],
  ...['encrypt', 'decrypt', 'generate-data-key', 're-encrypt'],
];
const SIGNING = '--purpose sign --algorithm ES256';
const KEYS = {
  'shared/sign': SIGNING,
  'shared/jwt': SIGNING,
  'shared/data': '--purpose encrypt --algorithm A256GCM',
  'shared/mac': '--purpose mac --algorithm HS256',
  'shared/ca': SIGNING,
  'shared/tokens': SIGNING,
  'shared/rows': '--purpose encrypt --algorithm A256GCM',
  budget: SIGNING,
  hourly: SIGNING,
  paced: SIGNING,
  approved: SIGNING,
};

/** Each language has the identities `app/LANGUAGE` and `renewing/LANGUAGE`. A test creates its own keys under `own/`. */
function rules() {
  const workloads = [spiffeId('app/*'), spiffeId('renewing/*'), POD, spiffeId('migrator')];
  const signing = (key: string, terms: object) => ({
    id: key,
    workloads,
    keys: [key],
    operations: ['sign'],
    ...terms,
  });
  return [
    {
      id: 'shared',
      workloads,
      keys: ['shared/sign', 'shared/data', 'shared/rows', 'shared/mac', 'own/*'],
      operations: EVERY_OPERATION.filter((operation) => operation !== 'sign-jwt'),
    },
    { id: 'jwt', workloads, keys: ['shared/jwt', 'shared/tokens'], operations: ['sign-jwt'] },
    {
      id: 'ca',
      workloads,
      keys: ['shared/ca'],
      operations: ['sign-certificate'],
      certificate: { profiles: ['root'] },
    },
    signing('budget', { limits: [{ max: 1, per: 'life', by: 'workload' }] }),
    signing('hourly', { limits: [{ max: 1, per: '1h', by: 'workload' }] }),
    signing('paced', { limits: [{ max: 1, per: '2s', by: 'workload' }] }),
    signing('approved', { quorum: { approvals: 1, of: 'approvers', within: '1h' } }),
    signing('needs-proof', { proof: 'required' }),
    signing('needs-hardware', { evidence: { has: ['nitro'] } }),
    signing('needs-subject', { subjects: [spiffeId('people/*')] }),
  ];
}

/** SoftHSM2 has no RSA-OAEP with SHA-256. */
function tokenWithOaep(site: Site, opened: AsyncDisposableStack): Token {
  const token = softHsmToken(site, 'hsm', 0);
  const device = opened.adopt(new VendorModule(token.module, { oaepSha256: true }), (each) => each.remove());
  const environment = { ...token.environment, ...device.environment };
  return { ...token, module: device.module, profile: 'generic', environment };
}

export class Deployment {
  readonly kubernetes = new FakeIssuer('kubernetes');
  readonly sites: Site[];
  readonly home: Site;
  #profiles = 0;

  private constructor(sites: Site[]) {
    this.sites = sites;
    this.home = sites[0];
  }

  static async start(opened: AsyncDisposableStack, languages: readonly string[]): Promise<Deployment> {
    const origins = ['prod.example/lastmile/1', 'prod.example/lastmile/2'];
    let shared: Token | undefined;
    const tokenOf = (site: Site) => (shared ??= tokenWithOaep(site, opened));
    const deployment = new Deployment(await createCluster(opened, origins, undefined, tokenOf));
    await deployment.#configure();
    const { home, sites, operator } = deployment;
    await home.start();
    await operator.run(home.printedStep('keys create lastmile/log').replace('lastmile ', ''));
    await sites[1].start();
    const controls = sites.map((site) => `127.0.0.1:${site.broker.controlPort}`);
    const profile = '.lastmile/client/operator.json';
    home.write(profile, JSON.stringify({ ...JSON.parse(home.read(profile).toString()), controls }));
    for (const [key, kind] of Object.entries(KEYS)) await operator.run(`keys create ${key} ${kind}`);
    for (const language of languages) await home.addIdentity(`app/${language}`);
    await home.addIdentity('migrator');
    return deployment;
  }

  get operator() {
    return this.home.as('operator');
  }

  get ports(): number[] {
    return this.sites.map((site) => site.broker.workloadsPort);
  }

  /** Writes a client profile for both brokers, and returns the options of `connect`. */
  profile(fields: object) {
    const profile = `service-${++this.#profiles}`;
    const common = {
      target: targetOf(this.ports),
      brokerId: spiffeId('lastmile/broker'),
      trustBundle: 'svid/svid_bundle.pem',
    };
    this.home.write(`.lastmile/client/${profile}.json`, JSON.stringify({ ...common, ...fields }));
    return { instance: this.home.path('.lastmile'), profile };
  }

  /** Returns the key uses in both brokers' logs. */
  async uses(filter: string) {
    return (await this.operator.json(`audit query ${filter} --kind key-use --limit 1000`)).entries;
  }

  /** Waits until both brokers use this version for new requests. */
  async untilActive(key: string, version: number): Promise<void> {
    const { instance, profile } = this.profile(certificateOf('migrator'));
    for (const port of this.ports) {
      await using client = await connect({ instance, profile, target: targetOf([port]) });
      await eventually(async () =>
        expect(await client.listKeys({ keys: [key] })).toMatchObject([{ activeVersion: version }]),
      );
    }
  }

  /** Rotates a key that has no consumers, and waits until its new `version` is active. */
  async rotate(key: string, version: number): Promise<void> {
    await this.operator.run(`keys rotate ${key} --reason scheduled`);
    await this.untilActive(key, version);
  }

  vote(verb: 'approve' | 'reject', id: string): Promise<string> {
    const how = verb === 'approve' ? `--ssh-key ${APPROVER}.key --yes` : '--reason unwanted';
    return this.home.as(APPROVER).run(`approvals ${verb} ${id} ${how}`);
  }

  async #configure(): Promise<void> {
    await this.home.addIdentity(APPROVER);
    await this.home.run(`ssh-keygen -q -t ed25519 -N '' -f ${APPROVER}.key`);
    const publicKey = this.home.read(`${APPROVER}.key.pub`).toString().trim();
    this.home.editPolicy((policy) => {
      policy.approvers = [
        { id: APPROVER, spiffeId: spiffeId(APPROVER), keys: [{ method: 'sshsig', publicKey }] },
      ];
      policy.groups = { approvers: [APPROVER] };
      policy.rules = rules();
      const root = { id: 'root', issuer: 'self', subject: { CN: '*' }, validity: { max: '1d' } };
      policy.certificateProfiles = [{ ...root, keyUsage: ['keyCertSign'], ca: { pathLength: 0 } }];
    });
    const people = new FakeIssuer('people');
    for (const site of this.sites) {
      site.write('.lastmile/policy.yaml', this.home.read('.lastmile/policy.yaml'));
      site.editConfig((config) => {
        config.attestation = {
          ...attestationOf(site.path('.lastmile'), [this.kubernetes, people]),
          credential_lifetime: `${CREDENTIAL_LIFETIME_MS}ms`,
          hardware: [{ name: 'enclaves', type: 'nitro', require: { pcr0: ['01'.repeat(48)] } }],
        };
      });
    }
  }
}

export const targetOf = (ports: readonly number[]): string =>
  ports.map((port) => `127.0.0.1:${port}`).join(',');

/** The profile fields for the files that `Site.addIdentity` writes. */
export const certificateOf = (name: string) => ({
  certificate: `client/${name}.pem`,
  key: `client/${name}_key.pem`,
});
