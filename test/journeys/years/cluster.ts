/** The three-year journey's two brokers, their policy, and the true time that their clocks should show. */

import { expect, vi } from 'vitest';
import { PASSWORD, Postgres } from '../../fakes/cluster/postgres.ts';
import { eventually, spiffeId } from '../harness/site.ts';
import { softHsmToken } from '../harness/tokens.ts';
import { DAY } from './host-clock.ts';
import { DATA, Member } from './member.ts';

const POLICY = '/etc/lastmile/policy.yaml';
/** Too short for a broker to think that its replica is old or its peer silent. */
const TICK_SECONDS = 1;

export class Cluster {
  /** The leader, until it is replaced. */
  readonly east: Member;
  readonly west: Member;
  readonly members: readonly Member[];
  #passedSeconds = 0;

  private constructor(east: Member, west: Member) {
    this.east = east;
    this.west = west;
    this.members = [east, west];
  }

  /** Sets up one broker with `furnish`, and grows it into a cluster. */
  static async create(
    opened: AsyncDisposableStack,
    furnish = createKeysAndIssuer,
    database?: Postgres,
  ): Promise<Cluster> {
    const cluster = new Cluster(await Member.create(opened, 'east'), await Member.create(opened, 'west'));
    const { east, members } = cluster;
    const token = softHsmToken(east.site, 'hsm', 0);
    for (const member of members) await member.init(token, east.site);
    await east.site.start();
    await eventually(async () => expect(await east.states('lastmile/log')).toEqual(['active']));
    await furnish(east);
    await east.site.stop();
    const postgres = database ?? opened.use(await Postgres.start());
    opened.defer(async () => void (await cluster.atEach(({ site }) => site.stop())));
    await cluster.#join(postgres);
    return cluster;
  }

  /** Returns the true time, which no accident changes. */
  now(): Date {
    return new Date(Date.now() + this.#passedSeconds * 1000);
  }

  atEach<T>(action: (member: Member) => Promise<T>): Promise<T[]> {
    return Promise.all(this.members.map(action));
  }

  /** @param paused a member whose monotonic clock stands still meanwhile */
  pass(seconds: number, paused?: Member): void {
    this.#passedSeconds += seconds;
    for (const member of this.members) {
      if (member === paused) member.clock.step(seconds);
      else member.clock.pass(seconds);
    }
  }

  /** Moves to a day of the journey in one stride, and waits until the brokers have caught up. */
  async passUntilDay(day: number): Promise<void> {
    const seconds = day * DAY - this.#passedSeconds;
    expect(seconds, `day ${day} is still ahead`).toBeGreaterThan(0);
    this.pass(seconds);
    await this.ready();
  }

  /** Waits until `check` stops throwing. Time runs faster meanwhile, to shorten the brokers' polls and retries. */
  until<T>(check: () => Promise<T>): Promise<T> {
    const attempt = () =>
      check().catch((error) => {
        this.pass(TICK_SECONDS);
        throw error;
      });
    return vi.waitFor(attempt, { timeout: 120_000, interval: 150 });
  }

  async ready(): Promise<void> {
    await this.atEach((member) =>
      eventually(async () => {
        expect(await member.probe('/readyz')).toEqual([200, expect.any(String)]);
        const { brokers } = await member.json('status --all');
        expect(brokers).toMatchObject(this.members.map(() => ({ state: 'serving', obstacle: '' })));
      }),
    );
  }

  /** Replaces `east` with an empty broker under a new origin, as docs/runbooks/broker-lost.md describes. */
  async replaceEast(): Promise<void> {
    const { east, west } = this;
    await east.site.stop();
    await east.site.run(`mv ${DATA} /var/lib/replaced; rm /etc/lastmile/cluster.key`);
    east.origin += '-2';
    east.site.editConfig(({ audit }) => {
      audit.origin = east.origin;
    });
    const entry = await east.createClusterKey();
    for (const { site } of this.members)
      site.editConfig(({ cluster }) => {
        cluster.members = [...cluster.members.slice(1), entry];
      });
    await west.run('config reload');
    await east.site.start();
    await this.ready();
    await east.run('cluster final-log /var/lib/replaced/audit --reason replaced');
  }

  async #join(postgres: Postgres): Promise<void> {
    const members = await this.atEach((member) => member.createClusterKey());
    this.west.site.write(POLICY, this.east.site.read(POLICY));
    const password = { file: '/etc/lastmile/database.password' };
    const hosts = postgres.servers.map(({ port }) => `127.0.0.1:${port}`);
    const database = { hosts, password, tls: 'none', timeout: '10s' };
    for (const { site } of this.members) {
      site.write(password.file, PASSWORD);
      site.editConfig((config) => {
        config.cluster = { name: 'production', key: 'cluster.key', members, database };
      });
      await site.start();
    }
    await this.ready();
  }
}

async function createKeysAndIssuer(member: Member): Promise<void> {
  await createKeys(member);
  await createIssuer(member);
}

async function createKeys(member: Member): Promise<void> {
  const rule = (name: string, ...operations: string[]) => ({
    id: `uses-${name}`,
    workloads: [spiffeId('orders')],
    keys: [`orders/${name}`],
    operations,
  });
  const publicKey = (
    await member.site.run("ssh-keygen -q -t ed25519 -N '' -C lead -f lead; cat lead.pub")
  ).trim();
  member.site.editPolicy((policy) => {
    policy.groups = { leads: ['lead'] };
    policy.approvers = [{ id: 'lead', spiffeId: spiffeId('lead'), keys: [{ method: 'sshsig', publicKey }] }];
    policy.rules = [
      rule('jwt', 'sign-jwt'),
      rule('ca', 'verify'),
      rule('data', 'encrypt', 'decrypt'),
      rule('archive', 'encrypt', 'decrypt'),
      { ...rule('release', 'sign'), quorum: { approvals: 1, of: 'leads', within: '30d' } },
    ];
    const retire = { after: '30d', destroy: true };
    policy.keys = [
      {
        id: 'jwt',
        keys: ['orders/jwt'],
        publish: { as: 'orders' },
        rotation: { every: '50d' },
        retire,
        destroyAfter: '7d',
      },
      { id: 'data', keys: ['orders/data'], rotation: { every: '50d', keep: '1d' } },
    ];
  });
  for (const name of ['jwt', 'ca', 'release'])
    await member.run(`keys create orders/${name} --purpose sign --algorithm ES256`);
  for (const name of ['data', 'archive'])
    await member.run(`keys create orders/${name} --purpose encrypt --algorithm A256GCM`);
}

/** Leaves the CA's certificate in `ca.pem`, and a request for the certificate profile `web` in `api.csr`. */
async function createIssuer(member: Member): Promise<void> {
  const { site } = member;
  const addProfile = async (profile: object) => {
    site.editPolicy((policy) => {
      policy.certificateProfiles ??= [];
      policy.certificateProfiles.push({ subject: { CN: '*' }, ...profile });
      const certificate = { profiles: policy.certificateProfiles.map(({ id }) => id) };
      Object.assign(
        policy.rules.find(({ id }) => id === 'uses-ca'),
        { operations: ['sign-certificate'], certificate },
      );
    });
    await member.run('policy reload');
  };
  await addProfile({
    id: 'root',
    issuer: 'self',
    validity: { max: '3650d' },
    keyUsage: ['keyCertSign', 'cRLSign'],
    ca: { pathLength: 0 },
  });
  await member.run(
    'sign-certificate orders/ca --self --profile root --subject CN=orders --out ca.pem --as orders',
  );
  await addProfile({
    id: 'web',
    issuer: site.read('ca.pem').toString(),
    names: { dns: ['*.prod.example'] },
    validity: { max: '200d' },
    keyUsage: ['digitalSignature'],
    extKeyUsage: ['serverAuth'],
    crl: { validity: '1d', baseUrl: 'https://localhost' },
  });
  await site.run(
    'openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout api.key -out api.csr ' +
      '-subj /CN=api.prod.example -addext subjectAltName=DNS:api.prod.example',
  );
}
