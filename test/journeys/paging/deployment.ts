/**
 * Three production members with a governed policy, a database with two standbys, and two tokens whose modules can fail.
 * A standalone broker stands for a second deployment, which shares only the monitoring.
 */

import { expect } from 'vitest';
import { parse } from 'yaml';
import { connect, type LastmileClient } from '../../../broker/client/client.ts';
import { PASSWORD, Postgres } from '../../fakes/cluster/postgres.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { NetworkPath } from '../../fakes/network/network-path.ts';
import { createTestPki, type IssuedSvid, type TestPki } from '../../fakes/pki.ts';
import { eventually, type Site, spiffeId } from '../harness/site.ts';
import { softHsmToken, type Token } from '../harness/tokens.ts';
import { Member } from '../years/member.ts';
import { JOB, Provider } from './provider.ts';
import { Receivers } from './receivers.ts';
import { SlowDisk } from './slow-disk.ts';

export const CONFIG = '/etc/lastmile/lastmile.yaml';
export const POLICY = '/etc/lastmile/policy.yaml';
export const DATABASE_PASSWORD = '/etc/lastmile/database.password';
const SIGNING_KEYS = ['receipts', 'refunds', 'frozen', 'distributed', 'fetched'];
/** Like a network HSM's, this profile runs calls on threads, and a login waits for the database. */
const NETWORK_HSM = {
  profile: 'generic',
  hang_limit: '3s',
  overrides: {
    key_wrap: {
      aes_kwp: 0x210a,
      oaep_hashes: ['sha1'],
      wraps: ['ec', 'hmac'],
      unwraps: ['ec', 'hmac'],
      hides_unwrapped_length: true,
    },
  },
};

const NO_RETRIES = { deadlineMs: 5000, maxAttempts: 1 };

/** A certificate's validity, in days from now. */
type Age = { readonly from: number; readonly to: number };

export const inDays = (days: number): Date => new Date(Date.now() + days * 86_400_000);

export class Deployment {
  /** `east` is the leader. */
  readonly members: Member[] = [];
  staging: Member;
  postgres: Postgres;
  /** Leads from every member to the database's primary. */
  toPrimary: NetworkPath;
  /** The audit disk of `west`. */
  disk: SlowDisk;
  receivers: Receivers;
  provider: Provider;
  /** The workloads' CA, which issues certificates with any dates. Operators and brokers have another. */
  pki: TestPki;
  readonly #modules = new Map<string, FaultyCryptoki>();

  static async start(opened: AsyncDisposableStack): Promise<Deployment> {
    const deployment = new Deployment();
    await deployment.#install(opened);
    opened.defer(async () => void (await deployment.atEach(({ site }) => site.stop())));
    await deployment.#serve();
    await deployment.#startStaging(opened);
    return deployment;
  }

  get east(): Member {
    return this.members[0];
  }

  get west(): Member {
    return this.members[1];
  }

  atEach<T>(action: (member: Member) => T | Promise<T>): Promise<T[]> {
    return Promise.all(this.members.map(action));
  }

  /** The members share each token's storage, as the clients of a network HSM do, but each has its own module. */
  module(member: Member, token: 'a' | 'b'): FaultyCryptoki {
    return this.#modules.get(`${member.name}/${token}`);
  }

  healModules(): void {
    for (const module of this.#modules.values()) module.heal();
  }

  issue(id: string, notBefore: Date, notAfter: Date): Promise<IssuedSvid> {
    return this.pki.issue({ spiffeId: id, notBefore, notAfter });
  }

  /** Connects a workload to one member, without retries. By default, its certificate is new. */
  async connect(member: Member, workload: string, age?: Age): Promise<LastmileClient> {
    return (await this.install(member, workload, age))();
  }

  /** Connects a job that has only the provider's JWT. */
  connectWithJwt({ site }: Member): Promise<LastmileClient> {
    return connect({
      target: `127.0.0.1:${site.broker.workloadsPort}`,
      brokerId: spiffeId('lastmile/broker'),
      selfSigned: { trustBundleFile: site.path('workloads/bundle.pem') },
      evidence: { from: 'callback', get: () => this.provider.mint() },
      ...NO_RETRIES,
    });
  }

  /** Gives a workload its certificate, and returns a function that connects it. */
  async install(member: Member, workload: string, age: Age = { from: -1, to: 90 }, pki = this.pki) {
    const { site } = member;
    const svid = await pki.issue({
      spiffeId: spiffeId(workload),
      notBefore: inDays(age.from),
      notAfter: inDays(age.to),
    });
    const profile = {
      target: `127.0.0.1:${site.broker.workloadsPort}`,
      brokerId: spiffeId('lastmile/broker'),
      trustBundle: site.path('workloads/bundle.pem'),
      certificate: site.write(`workloads/${workload}.pem`, svid.certificatePem),
      key: site.write(`workloads/${workload}.key`, svid.keyPem),
    };
    site.write(`workloads/client/${workload}.json`, JSON.stringify(profile));
    return () => connect({ instance: site.path('workloads'), profile: workload, ...NO_RETRIES });
  }

  async #install(opened: AsyncDisposableStack): Promise<void> {
    this.postgres = opened.use(await Postgres.start('quorum'));
    this.toPrimary = opened.use(await NetworkPath.to([this.postgres.primary.port]));
    for (const name of ['east', 'west', 'north']) this.members.push(await Member.create(opened, name));
    this.disk = await SlowDisk.install(this.west.site);
    const home = this.east.site;
    this.receivers = await Receivers.start(opened, home.directory);
    this.provider = await Provider.start(opened, home.directory);
    this.pki = await createTestPki({
      trustDomain: 'prod.example',
      notBefore: inDays(-365),
      notAfter: inDays(3650),
    });
    const tokens = [softHsmToken(home, 'a', 0), softHsmToken(home, 'b', 1)];
    // The first `init` creates the CA.
    await this.east.init(tokens[0], home);
    await Promise.all(this.members.slice(1).map((member) => member.init(tokens[0], home)));
    const members = await this.atEach((member) => member.createClusterKey());
    const approverKey = await home.run("ssh-keygen -q -t ed25519 -N '' -C lead -f lead; cat lead.pub");
    home.editPolicy((policy) => Object.assign(policy, policyWith(approverKey.trim())));
    for (const member of this.members) {
      member.site.write(POLICY, home.read(POLICY));
      this.receivers.configure(member.site);
      this.provider.configure(member.site);
      this.#addTokens(opened, member, tokens, home);
      await this.#join(member, members);
    }
  }

  #addTokens(
    opened: AsyncDisposableStack,
    { name, site }: Member,
    tokens: readonly Token[],
    home: Site,
  ): void {
    const entries = tokens.map((token) => {
      const module = opened.adopt(new FaultyCryptoki(MODULE), (one) => one.remove());
      this.#modules.set(`${name}/${token.name}`, module);
      return {
        ...token,
        ...NETWORK_HSM,
        module: module.module,
        // A broker takes a file that a variable names for the module's configuration, so FAULTY_CONTROL stays unset.
        environment: { ...token.environment, FAULTY_TARGET: MODULE },
        pin: { file: site.write(`${token.name}.pin`, home.read(`${token.name}.pin`)) },
      };
    });
    const ofEach = Object.fromEntries(tokens.map((token) => [token.name, 'it is SoftHSM2']));
    site.editConfig((config) => {
      config.tokens = entries;
      Object.assign(config.accepted_risks, {
        'token-without-usage-log': ofEach,
        'token-not-hardware': ofEach,
      });
    });
  }

  async #join(member: Member, members: readonly unknown[]): Promise<void> {
    const { site } = member;
    const bundle = inInstance(configOf(member).trust_bundle);
    site.write('workloads/bundle.pem', site.read(bundle));
    site.write(bundle, `${site.read(bundle)}\n${this.pki.rootPem}`, 0o644);
    site.write(DATABASE_PASSWORD, PASSWORD);
    const ports = [...this.toPrimary.ports, ...this.postgres.standbys.map(({ port }) => port)];
    const hosts = ports.map((port) => `127.0.0.1:${port}`);
    const database = { hosts, password: { file: DATABASE_PASSWORD }, tls: 'none' };
    // Prometheus must find a restarted member at the same port.
    const metrics = `127.0.0.1:${await freePort()}`;
    site.editConfig((config) => {
      config.listen.metrics = metrics;
      // By default, a broker refreshes its metrics every 5 seconds, which the shortened rules would take for minutes.
      config.telemetry = { ...config.telemetry, interval: '1s' };
      delete config.listen.publication;
      config.cluster = { name: 'production', key: 'cluster.key', members, database };
    });
  }

  async #serve(): Promise<void> {
    const { east } = this;
    await east.site.start();
    await eventually(async () => expect(await east.states('lastmile/log')).toEqual(['active']));
    const create = (key: string) => east.run(`keys create orders/${key} --token a --token b`);
    for (const name of SIGNING_KEYS) await create(`${name} --purpose sign --algorithm ES256`);
    await create('links --purpose mac --algorithm HS256');
    await Promise.all(this.members.slice(1).map(({ site }) => site.start()));
  }

  async #startStaging(opened: AsyncDisposableStack): Promise<void> {
    const staging = await Member.create(opened, 'staging');
    const token = softHsmToken(staging.site, 'a', 0);
    await staging.init(token, staging.site);
    this.#addTokens(opened, staging, [token], staging.site);
    staging.site.editConfig((config) => delete config.listen.publication);
    await staging.site.start();
    opened.defer(() => staging.site.stop());
    this.staging = staging;
  }
}

export const configOf = ({ site }: Member) => parse(site.read(CONFIG).toString());

/** Resolves a path of lastmile.yaml. */
export const inInstance = (path: string): string => (path.startsWith('/') ? path : `/etc/lastmile/${path}`);

function policyWith(publicKey: string): object {
  const workloads = [...['orders', 'reports', 'nightly', 'retired', 'suspect'].map(spiffeId), JOB];
  const plain = ['receipts', 'frozen', 'distributed', 'fetched'].map((name) => `orders/${name}`);
  const limits = [{ max: 6000, per: '1m', by: 'workload' }];
  return {
    approvers: [{ id: 'lead', spiffeId: spiffeId('lead'), keys: [{ method: 'sshsig', publicKey }] }],
    groups: { leads: ['lead'] },
    governance: { approvals: 1, of: 'leads', within: '1h' },
    keys: [
      { id: 'distributed', keys: ['orders/distributed'], rotation: { needs: 'distribution' } },
      { id: 'fetched', keys: ['orders/fetched'], rotation: { waitLimit: '1s' } },
    ],
    rules: [
      { id: 'plain', workloads, keys: plain, operations: ['sign'] },
      { id: 'links', workloads, keys: ['orders/links'], operations: ['mac'] },
      { id: 'refunds', workloads, keys: ['orders/refunds'], operations: ['sign'], limits },
    ],
  };
}
