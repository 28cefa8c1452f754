/** Three production members behind HAProxy, each with a token module of its own, and the callers that use them. */

import { randomUUID } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { expect } from 'vitest';
import { connect } from '../../../broker/client/client.ts';
import { HidingCryptoki } from '../../fakes/modules/hiding-cryptoki.ts';
import { certificateOf, targetOf } from '../clients/deployment.ts';
import { type Client, Driver, hex } from '../clients/driver.ts';
import { INSTALLERS, LANGUAGES } from '../clients/set-up.ts';
import { createCluster } from '../harness/cluster.ts';
import { eventually, type Site, spiffeId } from '../harness/site.ts';
import { startBalancer } from '../service/balancer.ts';
import { StockClient } from './stock-client.ts';

export const ORIGINS = [1, 2, 3].map((n) => `prod.example/lastmile/${n}`);
/** Each kind of caller has the identity `app/KIND`. */
export const KINDS = [...LANGUAGES, 'stock'];
export const GUESSES = 3;
/** `whereabouts` serves only `Estate.locate`, and only `probe` may use `private`. */
const PLAIN_KEYS = ['whereabouts', 'receipts', 'frozen', 'suspended'];
const SIGNING_KEYS = [...PLAIN_KEYS, 'private', 'budget', 'approved'];

export type Caller = Pick<Client, 'attempt'>;

export const signing = (key: string, message = 'order 4711') => ({
  key,
  algorithm: 'ES256',
  message: hex(message),
});

function rules() {
  const workloads = [spiffeId('app/*'), spiffeId('probe')];
  const rule = (id: string, terms: object) => ({ id, workloads, keys: [id], operations: ['sign'], ...terms });
  return [
    rule('plain', { keys: PLAIN_KEYS }),
    rule('private', { workloads: [spiffeId('probe')] }),
    rule('budget', { limits: [{ max: 1, per: 'life', by: 'workload' }] }),
    rule('approved', { quorum: { approvals: 1, of: 'approvers', within: '1h' } }),
    rule('recovery', {
      operations: ['encrypt', 'decrypt'],
      limits: [{ max: 600, per: '1m', by: 'workload' }],
    }),
  ];
}

export class Estate {
  readonly sites: Site[];
  readonly home: Site;
  /** One for each member. They share one token's storage, as the clients of a network HSM do. */
  readonly modules: HidingCryptoki[];
  balancer: Awaited<ReturnType<typeof startBalancer>>;
  readonly #opened: AsyncDisposableStack;
  readonly #drivers: Record<string, Driver> = {};

  private constructor(opened: AsyncDisposableStack, sites: Site[], modules: HidingCryptoki[]) {
    this.#opened = opened;
    this.sites = sites;
    this.home = sites[0];
    this.modules = modules;
  }

  static async start(opened: AsyncDisposableStack): Promise<Estate> {
    const modules = ORIGINS.map(() => opened.use(new HidingCryptoki()));
    const estate = new Estate(opened, await createCluster(opened, ORIGINS), modules);
    await estate.#configure();
    await estate.#serve();
    for (const language of LANGUAGES) await estate.#install(language);
    return estate;
  }

  get operator() {
    return this.home.as('operator');
  }

  /** Connects the SDK to one member, without retries, so that it shows that member's own answers. */
  probe(member: number) {
    const target = targetOf([this.sites[member].broker.workloadsPort]);
    const instance = this.home.path('.lastmile');
    return connect({ instance, profile: 'probe', target, deadlineMs: 28_000, maxAttempts: 1 });
  }

  /** Returns the origin of the member that serves each caller, according to the audit logs. */
  async locate(callers: readonly Caller[]): Promise<string[]> {
    const since = new Date(Date.now() - 1000).toISOString();
    const tickets = callers.map(() => randomUUID());
    const ask = async (caller: Caller, i: number) => {
      const { error } = await caller.attempt('sign', {
        ...signing('whereabouts'),
        context: { ticket: tickets[i] },
      });
      expect(error).toBeUndefined();
    };
    await Promise.all(callers.map(ask));
    const entries = await this.uses(`--key whereabouts --since ${since}`);
    const served = entries.filter(({ entry }) => entry.output !== undefined);
    return tickets.map((ticket) => served.find((entry) => JSON.stringify(entry).includes(ticket)).origin);
  }

  /** Returns the key uses in every member's log. */
  async uses(filter: string) {
    return (await this.operator.json(`audit query ${filter} --kind key-use --limit 1000`)).entries;
  }

  /** Returns a caller of each kind that this member serves. Nothing steers a caller, so those that land elsewhere are closed. */
  async callersAt(origin: string): Promise<Caller[]> {
    const found = new Map<string, Caller>();
    while (found.size < KINDS.length) {
      const kinds = KINDS.filter((kind) => !found.has(kind)).flatMap((kind) => Array(6).fill(kind));
      const callers = await Promise.all(kinds.map((kind) => this.#connect(kind)));
      const origins = await this.locate(callers);
      for (const [i, kind] of kinds.entries()) {
        if (origins[i] === origin && !found.has(kind)) found.set(kind, callers[i]);
        else await callers[i].attempt('close');
      }
    }
    return KINDS.map((kind) => found.get(kind));
  }

  /** A library gets the members' addresses, and the stock client that of HAProxy. */
  async #connect(kind: string): Promise<Caller> {
    const identity = `app/${kind}`;
    if (kind === 'stock') {
      const client = new StockClient(this.home, identity, this.balancer.port);
      return this.#opened.adopt(client, async () => void (await client.attempt('close')));
    }
    return await this.#drivers[kind].connect({ instance: this.home.path('.lastmile'), profile: kind });
  }

  async #configure(): Promise<void> {
    const { home, sites, modules } = this;
    for (const name of ['alice', 'probe', ...KINDS.map((kind) => `app/${kind}`)])
      await home.addIdentity(name);
    await home.run("ssh-keygen -q -t ed25519 -N '' -f alice.key");
    const publicKey = home.read('alice.key.pub').toString().trim();
    home.editPolicy((policy) => {
      policy.approvers = [
        { id: 'alice', spiffeId: spiffeId('alice'), keys: [{ method: 'sshsig', publicKey }] },
      ];
      policy.groups = { approvers: ['alice'] };
      policy.keys = [{ id: 'guesses', keys: ['recovery'], maxDecryptions: GUESSES }];
      policy.rules = rules();
    });
    for (const [i, site] of sites.entries()) {
      site.write('.lastmile/policy.yaml', home.read('.lastmile/policy.yaml'));
      site.editConfig(({ tokens: [token] }) => {
        token.module = modules[i].module;
        Object.assign(token.environment, modules[i].environment);
      });
    }
    this.balancer = await startBalancer(sites);
  }

  async #serve(): Promise<void> {
    const { home, sites, operator } = this;
    await home.start();
    await operator.run(home.printedStep('keys create lastmile/log').replace('lastmile ', ''));
    for (const key of SIGNING_KEYS) await operator.run(`keys create ${key} --purpose sign --algorithm ES256`);
    await operator.run('keys create recovery --purpose encrypt --algorithm A256GCM');
    for (const site of sites.slice(1)) await site.start();
    await this.balancer.allUp();
    const controls = sites.map((site) => `127.0.0.1:${site.broker.controlPort}`);
    const profile = '.lastmile/client/operator.json';
    home.write(profile, JSON.stringify({ ...JSON.parse(home.read(profile).toString()), controls }));
  }

  async #install(language: string): Promise<void> {
    const { home, sites } = this;
    const directory = home.path(`${language}-service`);
    mkdirSync(directory);
    const { install } = await INSTALLERS[language]();
    this.#drivers[language] = this.#opened.adopt(new Driver(await install(directory)), (one) => one.kill());
    const profile = {
      target: targetOf(sites.map((site) => site.broker.workloadsPort)),
      brokerId: spiffeId('lastmile/broker'),
      trustBundle: 'svid/svid_bundle.pem',
      ...certificateOf(`app/${language}`),
    };
    home.write(`.lastmile/client/${language}.json`, JSON.stringify(profile));
    // A JVM loads its classes during the first call, which can miss its deadline on a busy machine.
    const first = await this.#connect(language);
    await eventually(() => this.locate([first]));
    await first.attempt('close');
  }
}
